package broker

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Backoff for reopening a partition. It also grows if the partition fails again soon after it
// opened.
const (
	firstReopen = 500 * time.Millisecond
	lastReopen  = 30 * time.Second // for transient errors
	firstSlow   = 30 * time.Second
	lastSlow    = 5 * time.Minute // for errors that need an operator
	stableAfter = 10 * time.Minute
)

// closeBroken limits the wait for a failed owner's workers to stop before the partition is
// reopened.
const closeBroken = 30 * time.Second

// slot manages one partition on this node for one leader epoch.
type slot struct {
	prefix  atomic.Pointer[prefixCheck]    // only in phase 1 of a switch
	remains atomic.Pointer[cluster.LogEnd] // only with diskLost; see readRemains

	identity partition.Identity
	diskLost bool                      // see control.Placement
	newStart bool                      // no owner on this node has seen the identity's log start
	onDisk   atomic.Bool               // the node has a replica, or has not deleted a former one yet
	state    atomic.Pointer[slotState] // the state that lookups see

	epochUsed atomic.Bool // an earlier or current owner on this node has served the epoch; see checkEpoch
	continued atomic.Bool // checkContinued has passed

	life  context.Context    //nolint:containedctx // of the attempts to open it: ends with close
	stop  context.CancelFunc // ends life
	tried chan struct{}      // closed after the first attempt
	once  sync.Once          // closes tried
	nudge chan struct{}      // ends the pause before the next attempt

	mu       sync.Mutex
	config   partition.Config // the settings for the owner
	closed   bool
	attempts chan struct{} // closed when the attempts in progress have ended; nil if there are none
	waiting  []chan error  // requests that wait for the result of the next attempt
	acked    tiers.Offset  // end of the records that this process has acknowledged
	durable  tiers.Offset  // see partition.Deps.DurableEnd
	started  tiers.Offset  // the log start that the last owner served
	closedAt time.Time     // when the last owner closed; zero if there was none
	openedAt time.Time     // when the partition last opened
	relapse  time.Duration // backoff before reopening a partition that failed again
	logged   string        // why the last attempt to open it has failed

	// shown has the losses of all failures since the partition was last open. An attempt that accepts one can fail for
	// the next before it has changed anything, and the node's own attempts then show the first again.
	shown    partition.ShownLosses
	accepted *acceptance // applies to the next attempt only

	// before is the previous slot, which owns the partition's directory until it has closed.
	before  *slot
	purged  atomic.Pointer[tiers.Error] // set while a purge replaces this slot
	deleted atomic.Pointer[tiers.Error] // set once the control database no longer has the topic
}

// slotState is either an owner or the reason why there is none.
type slotState struct {
	owner    *partition.Owner
	leaving  *partition.Owner // is closing; lookups return err
	previous *partition.Owner // hands its log over during a switch; lookups return it until then
	err      error
	remote   bool // the cause is the bucket or the control database, so other replicas would fail too
	offline  bool // opening failed, as opposed to being in progress or stopped
}

// fence fences the slot's owners. It takes no lock, because the holder may be blocked on the disk.
func (st *slotState) fence(reason error) {
	for _, o := range []*partition.Owner{st.owner, st.leaving, st.previous} {
		if o != nil {
			o.Fence(reason)
		}
	}
}

// reopenPause returns the backoff after the given number of consecutive failures.
func reopenPause(err error, failures int) time.Duration {
	first, last := firstSlow, lastSlow
	if transient(err) {
		first, last = firstReopen, lastReopen
	}
	return pause.Doubled(first, last, failures)
}

// transient reports whether err is transient, such as an unavailable bucket or a full disk.
func transient(err error) bool {
	if remoteCause(err) {
		return true
	}
	_, isErrno := errors.AsType[syscall.Errno](err)
	return isErrno || errors.Is(err, local.ErrGone) || errors.Is(err, remote.ErrChecksum) // the transfer may have been corrupted
}

// remoteCause reports whether err comes from the bucket or the control database, and not from the replica.
func remoteCause(err error) bool {
	kind := tiers.KindOf(err)
	return kind == tiers.RemoteUnavailable || kind == tiers.TimedOut
}

// rest waits for d or a request to retry. It returns false if the slot was closed.
func (s *slot) rest(d time.Duration) bool {
	return pause.Unless(s.life, d, s.nudge)
}

// end allows a new series of attempts.
func (s *slot) end() {
	s.once.Do(func() { close(s.tried) })
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.attempts)
	s.attempts = nil
}

// notify delivers a result to all waiting requests.
func (s *slot) notify(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	deliver(s.waiting, err)
	s.waiting = nil
}

func deliver(waiting []chan error, err error) {
	for _, c := range waiting {
		c <- err // the channel is buffered
	}
}

// closing returns the error for requests that wait on a closed slot.
func (s *slot) closing() error {
	return tiers.E(tiers.Closed, "open partition", s.identity.Name.String(), "the partition is being closed on this node")
}

// opening holds one of the tokens that limit concurrent recoveries. It is released while waiting
// for the bucket.
type opening struct {
	places chan struct{}
	inside bool
}

func (o *opening) enter(ctx context.Context) error {
	select {
	case o.places <- struct{}{}:
		o.inside = true
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (o *opening) leave() {
	if o.inside {
		<-o.places
		o.inside = false
	}
}

// outside runs call without the token.
func (o *opening) outside(ctx context.Context, call func()) {
	o.leave()
	call()
	_ = o.enter(ctx) // the caller checks ctx
}

// configure changes the settings of the slot's partition, now or once it opens.
func (s *slot) configure(ctx context.Context, c partition.Config) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.config == c {
		return nil
	}
	s.config = c
	if o := s.state.Load().owner; o != nil {
		return o.Configure(ctx, c)
	}
	return nil
}

// awaitConfigured returns nil once the partition has applied all of its settings.
func (s *slot) awaitConfigured(ctx context.Context) error {
	awaitTried(ctx, []*slot{s})
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.state.Load()
	why := st.err
	if st.owner != nil {
		if why = st.owner.View().Err; why == nil {
			return st.owner.Configure(ctx, s.config)
		}
	}
	return tiers.E(tiers.KindOf(why), "configure", s.identity.Name.String(),
		"the topic is on legal hold, but partition %d is offline, and a deletion that began earlier may still complete: %w", s.identity.ID.Index, why)
}

// giveUp stops the attempts to open the partition and fails the waiting requests.
func (s *slot) giveUp() {
	s.stop()
	s.mu.Lock()
	s.closed = true
	attempts := s.attempts
	s.mu.Unlock()
	if attempts != nil {
		<-attempts
	}
	s.notify(s.closing())
}

// close ends the attempts to open the partition and closes its owner.
func (s *slot) close(ctx context.Context) error {
	s.giveUp()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.before != nil { // the slot never opened
		_ = s.before.close(ctx) // its records were purged
		s.before = nil
	}
	o := s.state.Load().owner
	s.state.Store(&slotState{leaving: o, err: tiers.E(tiers.NotLeader, "find partition", s.identity.Name.String(), "the partition is closed")})
	if o == nil {
		return nil
	}
	return o.Close(ctx)
}

// awaitTried waits until each slot has had one attempt to open, or ctx ends.
func awaitTried(ctx context.Context, slots []*slot) {
	for _, s := range slots {
		select {
		case <-s.tried:
		case <-ctx.Done():
			return
		}
	}
}
