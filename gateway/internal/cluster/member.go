package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/notify"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// pollInterval is how often a node reads the cluster record if no notification arrives.
const pollInterval = 250 * time.Millisecond

// Store is a control database that a cluster can share.
type Store interface {
	control.Store
	control.SealStore
	control.ClusterStore
}

// Options configures a Member.
type Options struct {
	Node    tiers.NodeID
	Rack    string
	Version string
	Store   Store
	Bucket  remote.Bucket
	Log     hclog.Logger

	Lease         time.Duration
	BalanceDelay  time.Duration // before leadership returns to a node that came online; 0: never
	SnapshotEvery time.Duration
	Defaults      map[string]string // default topic settings

	ReplicationFactor int16 // of new topics; 0: defaultFactor, or all nodes of a smaller cluster

	// FirstLevel is the format level of a new cluster, which has no earlier release to return to.
	FirstLevel format.Level
	// TakeOver accepts a bucket that lacks some of the cluster's writes, unless another node uses another bucket.
	TakeOver bool
	// RepeatPurges allows the node to repeat the purges that a rolled-back database lacks.
	RepeatPurges bool
	// Awaited has the nodes that have not started since a recovery, so that their lost disks are no further loss.
	Awaited []tiers.NodeID
	// Unchecked joins without using the bucket (see Inspection.Vouchers). Bucket must then fail until
	// CheckBucket has passed.
	Unchecked bool
	// AskPublished calls AnswerPublished on one of the nodes of s. Only Unchecked needs it.
	AskPublished func(ctx context.Context, s *State, peer tiers.NodeID) (Published, error)
}

// Member is one process's membership in a cluster. All methods are safe for concurrent use.
type Member struct {
	o       Options
	process string
	session control.Session
	format  *format.Gate
	ask     AskFunc      // see AskWith
	resume  ContinueFunc // see ContinueWith; may be nil

	mayLeave atomic.Pointer[LeaveFunc] // see LeaveWith
	left     atomic.Pointer[LeftFunc]  // see LeftWith
	joined   Claim                     // as of the end of Join

	state   atomic.Pointer[State]
	view    atomic.Pointer[View]
	applied atomic.Pointer[Progress]
	lease   lease
	health  health
	flushed atomic.Bool   // see LogsClosed
	changed notify.Signal // signals a change of any field above
	updates chan struct{} // its holder may update the record and replace state
	isr     chan *isrChange

	stamp stamper
	found Witness // at this start; only Join writes it

	uncompared string // see Uncompared; only Join writes it

	policyLock chan struct{} // full while a request holds or awaits State.PolicyLock

	life   context.Context //nolint:containedctx // ends with Leave or a fatal error
	stop   context.CancelCauseFunc
	failed chan error
	tasks  sync.WaitGroup
}

// Session returns the node's session in the store.
func (m *Member) Session() control.Session { return m.session }

// State returns the cluster record as it was last read.
func (m *Member) State() *State { return m.state.Load() }

// Changed returns a channel that is closed when State or View may have changed.
func (m *Member) Changed() <-chan struct{} { return m.changed.Next() }

// Failed delivers an error if the process can never serve again.
func (m *Member) Failed() <-chan error { return m.failed }

// Fail ends the membership because of err.
func (m *Member) Fail(err error) { _ = m.fail(err) }

// fail ends the membership, and returns err.
func (m *Member) fail(err error) error {
	if m.life.Err() == nil {
		m.o.Log.Error("this node ended its cluster membership after an error and stops serving", "err", err)
		m.stop(err)
		select {
		case m.failed <- err:
		default:
		}
	}
	return err
}

// update changes the cluster record, unless this process may no longer use it.
func (m *Member) update(ctx context.Context, edit func(*State) error) (*State, error) {
	select {
	case m.updates <- struct{}{}:
		defer func() { <-m.updates }()
	case <-ctx.Done():
		return nil, tiers.E(tiers.TimedOut, "update cluster record", "", "%w", context.Cause(ctx))
	}
	ctx, cancel := context.WithTimeout(ctx, m.o.Lease/2) // a connection that hangs must not cost the lease
	defer cancel()
	s, err := update(ctx, m.o.Store, func(s *State) error {
		if err := m.checkRecord(s); err != nil {
			return m.fail(err)
		}
		return edit(s)
	})
	if err != nil {
		return nil, err
	}
	m.state.Store(s)
	m.changed.Broadcast()
	return s, nil
}

// Read returns the current cluster record.
func (m *Member) Read(ctx context.Context) (*State, error) {
	return m.update(ctx, func(*State) error { return nil })
}

// self returns this process's entry in s, or nil.
func (m *Member) self(s *State) *Node {
	if n := s.Node(m.o.Node); n != nil && n.Process == m.process {
		return n
	}
	return nil
}

// checkRecord returns why the process must stop, if it must.
func (m *Member) checkRecord(s *State) error {
	switch last := m.State(); {
	case s.Halted != "":
		return haltedError(s.Halted)
	case m.self(last) != nil && m.self(s) == nil && s.record.Incarnation == s.Verified:
		return tiers.E(tiers.StaleFence, "renew lease", "", "node %d was removed from the cluster, or another process has joined with its ID", m.o.Node)
	}
	return nil
}

// await waits until done returns true.
func (m *Member) await(ctx context.Context, done func(*State) bool) error {
	for {
		changed := m.Changed()
		if done(m.State()) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-m.life.Done():
			return context.Cause(m.life)
		}
	}
}

// loop calls step after every signal and at least every pollInterval, until the membership ends.
func (m *Member) loop(what string, signal func() <-chan struct{}, step func(context.Context) error) {
	m.tasks.Go(func() {
		for failing := false; ; {
			wake := signal()
			err := step(m.life)
			switch {
			case m.life.Err() != nil:
			case err != nil && !failing:
				m.o.Log.Warn("cluster task failed and will be retried", "task", what, "err", err)
			case err == nil && failing:
				m.o.Log.Info("cluster task succeeded after earlier failures", "task", what)
			}
			if failing = err != nil; failing {
				wake = nil
			}
			if !pause.Unless(m.life, min(pollInterval, m.o.Lease/renewalsPerLease), wake) {
				return
			}
		}
	})
}

// insist repeats an update until the database is reachable or ctx ends.
func (m *Member) insist(ctx context.Context, edit func(*State) error) (*State, error) {
	for {
		s, err := m.update(ctx, edit)
		if tiers.KindOf(err) != tiers.TimedOut || !pause.For(ctx, pollInterval) {
			return s, err
		}
	}
}

// updateSelf changes this process's entry.
func (m *Member) updateSelf(ctx context.Context, edit func(*State, *Node)) error {
	_, err := m.insist(ctx, func(s *State) error {
		if n := m.self(s); n != nil {
			edit(s, n)
		}
		return nil
	})
	return err
}
