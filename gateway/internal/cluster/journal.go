package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Origin describes where the contents of a new database come from.
type Origin struct {
	Replaces   string         // as in Claim
	Follows    compare.Starts // as in Claim
	EmptyDisks bool           // as in State
	LostMoves  LostMoves      // as in State
}

// Bind calls fill to load an empty database, and then takes the claim on the bucket for it.
func Bind(ctx context.Context, store Store, b remote.Bucket, origin Origin, fill func() error) error {
	_, err := update(ctx, store, func(s *State) error {
		if len(s.Nodes) > 0 || s.Claim.Generation > 0 || s.record.Rev > 0 {
			return tiers.E(tiers.Conflict, "load control database", "", "the database already holds a cluster: use an empty database, or another schema with search_path=NAME in the URL")
		}
		s.Claim, s.EmptyDisks = Claim{Replaces: origin.Replaces, Follows: origin.Follows}, origin.EmptyDisks
		s.LostMoves = origin.LostMoves
		return nil
	})
	if err != nil {
		return err
	}
	if err := inheritLevel(ctx, store, b); err != nil {
		return err
	}
	if err := fill(); err != nil {
		return err
	}
	return takeClaim(ctx, store, b, 0)
}

// takeClaim claims the bucket for the database, unless that has happened. The claim then stays with
// the database, whichever node is the controller. Nodes that start together take the same claim.
func takeClaim(ctx context.Context, store Store, b remote.Bucket, node tiers.NodeID) error {
	s, err := update(ctx, store, func(s *State) error {
		s.Claim.Instance = cmp.Or(s.Claim.Instance, control.SharedInstancePrefix+uuid.NewString())
		return nil
	})
	if err != nil {
		return err
	}
	if s.Claim.Generation > 0 {
		return checkClaim(ctx, b, s.Claim)
	}
	id, err := store.Cluster(ctx)
	if err != nil {
		return err
	}
	_, rejected := control.AcquireClaim(ctx, b, control.ClaimOptions{
		Cluster: id, Node: node, Instance: s.Claim.Instance, NewLine: true, Now: time.Now,
		Known: func(holder string) bool { return holder == s.Claim.Replaces },
	})
	held, _, err := control.ReadClaim(ctx, b)
	switch {
	case err != nil:
		return err
	case held.Instance != s.Claim.Instance && rejected != nil && tiers.KindOf(rejected) != tiers.Conflict:
		return rejected
	case held.Instance != s.Claim.Instance:
		return foreignBucketError(b)
	}
	if err := control.ResumeJournal(b, store, held.Generation, 0, nil).GuardDowngrade(ctx); err != nil {
		return err
	}
	s, err = update(ctx, store, func(s *State) error {
		if s.Claim.Generation == 0 {
			s.Claim.Generation, s.Claim.Since = held.Generation, s.record.Now
			s.Claim.History = held.History().String()
			s.SnapshotsWanted++ // a generation begins with a snapshot
		}
		return nil
	})
	if err != nil {
		return err
	}
	return checkClaim(ctx, b, s.Claim)
}

func foreignBucketError(b remote.Bucket) error {
	return advice.Recover(tiers.E(tiers.Conflict, "claim bucket", b.String(),
		"the bucket holds a cluster that is not in this control database: "+
			"correct the control URL, move a single node with `strandline control import`, restore a lost database with "+
			"`strandline recover`, or choose another bucket prefix"))
}

func checkClaim(ctx context.Context, b remote.Bucket, want Claim) error {
	const op = "check bucket claim"
	switch held, ok, err := control.ReadClaim(ctx, b); {
	case err != nil:
		return tiers.E(tiers.RemoteUnavailable, op, b.String(), "%w", err)
	case !ok:
		return advice.RecoverBackup(tiers.E(tiers.StaleFence, op, b.String(),
			"the bucket has no claim from this cluster, and all nodes "+
				"must use the same bucket and prefix; unless it is the wrong one, %w: "+control.LostBucketAdvice,
			control.ErrClaimGone))
	case held.Instance != want.Instance || held.Generation != want.Generation:
		return advice.Recover(tiers.E(tiers.StaleFence, op, b.String(),
			"the bucket has belonged to another control database since %s: after a recovery, set control to the "+
				"database that it has filled; otherwise check the bucket setting, or stop all nodes and run "+
				"`strandline recover`", held.At.Format(time.RFC3339)))
	}
	return nil
}

// Check reads the bucket's claim. If the cluster has lost it, the membership ends with StaleFence.
func (m *Member) Check(ctx context.Context) error {
	if m.life.Err() != nil {
		return context.Cause(m.life)
	}
	err := checkClaim(ctx, m.o.Bucket, m.State().Claim)
	if tiers.KindOf(err) == tiers.StaleFence {
		return m.fail(err)
	}
	return err
}

// publisher holds the state of the journal task.
type publisher struct {
	*Member
	failingSince time.Time
	history      control.SnapshotHistory

	rejected   error // why the last snapshot would have been unreadable, or nil
	rejectedAt time.Time
}

// step publishes. After failing for a whole lease it passes the controller role to the next node,
// which may still reach the bucket.
func (p *publisher) step(ctx context.Context) error {
	if p.failingSince.IsZero() {
		p.failingSince = time.Now()
	}
	err := p.publish(ctx)
	if err == nil || errors.Is(err, control.ErrUnreadable) {
		p.failingSince = time.Time{}
	} else if time.Since(p.failingSince) >= p.o.Lease {
		_, _ = p.update(ctx, func(s *State) error { // repeated after the next failure
			others := without(s.rotation(slices.Index(s.rotation(0), p.o.Node)+1), p.o.Node)
			if next, ok := s.successor(others); ok && s.Controller == p.o.Node {
				s.Controller = next
			}
			return nil
		})
	}
	return err
}

// publish writes the pending changes, or a snapshot, to the bucket if this node is the controller.
// A rejected snapshot is reported, and retried only at the regular interval or when no node holds the
// format level back any more. Changes are published meanwhile, so the node keeps the controller role:
// an older node would write that snapshot.
func (p *publisher) publish(ctx context.Context) error {
	m := p.Member
	s := m.State()
	if errors.Is(p.rejected, format.ErrHeldBack) && s.checkLevel(format.SnapshotParts) == nil {
		p.rejected = nil
	}
	snapshot := s.SnapshotsDone < s.SnapshotsWanted || s.record.Now.Sub(s.SnapshotAt) >= m.o.SnapshotEvery
	if p.rejected != nil && s.SnapshotsDone > 0 { // a generation must begin with a snapshot
		snapshot = s.record.Now.Sub(p.rejectedAt) >= m.o.SnapshotEvery
	}
	if !m.IsController() || !snapshot && s.Published >= s.record.Rev {
		return nil
	}
	journal := control.ResumeJournal(m.o.Bucket, m.o.Store, s.Claim.Generation, s.Published, m.o.Log)
	journal.Format = m.format
	var err error
	if !snapshot {
		err = journal.Publish(ctx, s.record.Rev)
		snapshot = tiers.KindOf(err) == tiers.Conflict // another controller's snapshot has trimmed the changes
	}
	if snapshot {
		if s.SnapshotsDone < s.SnapshotsWanted { // a request is always written
			p.history = control.SnapshotHistory{}
		}
		if err = p.snapshot(ctx, s, journal); err == nil {
			p.rejected = nil
		} else if errors.Is(err, control.ErrUnreadable) {
			p.rejected, p.rejectedAt = err, s.record.Now
		}
	}
	if err == nil {
		err = m.Check(ctx) // a rebuild that takes the claim later finds what was written
	}
	_, unrecorded := m.update(ctx, func(now *State) error {
		if err != nil {
			now.JournalError = err.Error()
			return nil //nolint:nilerr // commits the report; the error is returned below
		}
		if now.JournalError, now.Published = "", max(now.Published, journal.Published()); snapshot {
			now.SnapshotsDone, now.SnapshotAt = max(now.SnapshotsDone, s.SnapshotsWanted), s.record.Now
		}
		if p.rejected != nil {
			now.JournalError = p.rejected.Error()
		}
		return nil
	})
	return cmp.Or(err, unrecorded)
}

// slowSnapshot is how long changes wait for a snapshot before they are published beside it.
const slowSnapshot = time.Second

// snapshot writes a snapshot, which can take any time, and keeps publishing the changes meanwhile.
func (p *publisher) snapshot(ctx context.Context, s *State, journal *control.Journal) error {
	var beside sync.WaitGroup
	defer beside.Wait()
	writing, stop := context.WithCancel(ctx)
	defer stop()
	// A rebuild can only use changes that continue a snapshot. A new generation has none, and a bucket that was
	// taken over may lack changes after its last one.
	if s.SnapshotsDone > 0 && s.SnapshotAt.After(s.BucketSince) {
		beside.Go(func() {
			for wait := slowSnapshot; pause.For(writing, wait); {
				wait = pollInterval
				if p.publishBeside(writing, journal, s.BucketSince) != nil { // the next step reports what lasts
					wait = slowSnapshot
				}
			}
		})
	}
	return journal.Refresh(ctx, &p.history)
}

// publishBeside publishes the pending changes, unless the cluster has changed its bucket after since.
func (m *Member) publishBeside(ctx context.Context, journal *control.Journal, since time.Time) error {
	s := m.State()
	if !m.IsController() || s.Published >= s.record.Rev || s.BucketSince.After(since) {
		return nil
	}
	if err := journal.Publish(ctx, s.record.Rev); err != nil {
		return err
	}
	published := journal.Published() // before the check, which must follow the writes
	if err := m.Check(ctx); err != nil {
		return err
	}
	_, err := m.update(ctx, func(now *State) error { now.Published = max(now.Published, published); return nil })
	return err
}

// maxJournalWait limits how long a request waits for a controller that fails.
const maxJournalWait = 30 * time.Second

// AwaitJournal waits until done returns true, and otherwise explains why the journal lags. The wait can include a
// snapshot of any size, so it lasts until the controller reports a failure, as it does when a transfer stalls.
func (m *Member) AwaitJournal(ctx context.Context, done func(*State) bool) error {
	for wait := maxJournalWait + m.o.Lease; ; wait = m.o.Lease {
		waiting, cancel := context.WithTimeout(ctx, wait)
		err := m.await(waiting, done)
		cancel()
		s := m.State()
		member := m.life.Err() == nil && m.lease.grant.Load().valid(m.o.Lease) // Err would also fail during Join
		writing := s.JournalError == "" && s.leased(s.Node(s.Controller)) && member
		if err == nil || ctx.Err() != nil || !writing {
			return m.explainLag(err)
		}
	}
}

func (m *Member) explainLag(err error) error {
	if s := m.State(); err != nil && m.life.Err() == nil {
		return tiers.E(tiers.RemoteUnavailable, "", "", "the controller, node %d, has not backed up the metadata change to the bucket: %s", s.Controller, cmp.Or(s.JournalError, err.Error()))
	}
	return err
}

// Publish waits until the controller has written every change up to rev to the bucket.
func (m *Member) Publish(ctx context.Context, rev control.Rev) error {
	return m.AwaitJournal(ctx, func(s *State) bool { return s.Published >= rev })
}

// Snapshot waits until the bucket has a snapshot that the controller began after the call.
func (m *Member) Snapshot(ctx context.Context) error {
	requested, err := m.update(ctx, func(s *State) error { s.SnapshotsWanted++; return nil })
	if err != nil {
		return err
	}
	return m.AwaitJournal(ctx, func(s *State) bool { return s.SnapshotsDone >= requested.SnapshotsWanted })
}
