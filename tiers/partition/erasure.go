package partition

// Each replica of an untiered partition removes superseded records by itself. The last record of a
// key, which is an expired tombstone or a survivor that a policy drops, is removed by an erasure
// that the leader runs on all replicas (CMP-K8):
//
//  1. Prepare: every replica removes the other records of those keys. A copy of the log then
//     cannot get an old value from one replica and miss its tombstone on another.
//  2. Commit: every replica stores the erasure and removes its records. The leader stores it first
//     and removes them last, so a record that it has stopped serving is on no replica.
//  3. Finish: every replica discards the stored offsets. Until then, a new leader repeats the commit.
//
// Erasures are numbered. A replica that missed one, because it was unassigned at the time, copies
// the log again.

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
)

// Erasure is a set of records, each the last one of its key, that all replicas remove together.
type Erasure struct {
	Number    int64             `json:"number"`
	End       tiers.Offset      `json:"end"`        // the end of the compacted range
	LastEpoch tiers.LeaderEpoch `json:"last_epoch"` // the leader epoch of offset End-1
	Offsets   []tiers.Offset    `json:"offsets"`    // sorted, and below End
}

// ErasureStep is one step of an Erasure. Every step can be repeated.
type ErasureStep string

// The steps, in order.
const (
	ErasurePrepare ErasureStep = "prepare" // remove the other records of the keys
	ErasureCommit  ErasureStep = "commit"  // store the erasure and remove its records
	ErasureFinish  ErasureStep = "finish"  // discard the stored erasure; Offsets is not used
)

// ErasureRequest is a leader's request to a follower.
type ErasureRequest struct {
	Partition tiers.PartitionID `json:"partition"`
	Epoch     tiers.LeaderEpoch `json:"epoch"`
	Step      ErasureStep       `json:"step"`
	Erasure
}

// erasureState is the content of a replica's erasure-checkpoint file.
type erasureState struct {
	erasureNumbers
	Pending *Erasure `json:"pending,omitempty"` // committed, but not known to be finished
}

type erasureNumbers struct {
	Committed int64 `json:"committed"` // the last erasure that this replica stored
	Finished  int64 `json:"finished"`  // the last erasure that all replicas applied
}

// mapBytesPerErased limits the records of one erasure by the size of the key map. Followers map
// their keys while their own cleaner may be using a key map.
const mapBytesPerErased = 512

var errLeftISR = errors.New("a replica left the ISR")

func (s *state) loadErasures() {
	if s.id.alone() {
		return
	}
	if err := s.local.ErasureCheckpoint(&s.cleaner.erasures); err != nil {
		s.cleaner.erasures = erasureState{}
		s.log.Warn("ignoring the unreadable erasure-checkpoint file; this replica may copy the leader's log again", "err", err)
	}
}

func (s *state) storeErasures(e erasureState) error {
	if err := s.local.SetErasureCheckpoint(e); err != nil {
		return s.diskFailed("store erasure checkpoint", err)
	}
	s.cleaner.erasures = e
	return nil
}

// canErase reports whether this replica can run an erasure now.
func (s *state) canErase() bool {
	n := len(s.id.Replicas)
	return !s.tiered() && s.id.Leads() && s.isr.inSync() == n && (n == 1 || s.cleaner.deps.Erase != nil)
}

// holds reports whether the local log has the history for which e was decided. An unclean election
// can reuse its offsets.
func (s *state) holds(e Erasure) bool {
	return s.local.LogStart() < e.End && e.End <= s.local.LogEnd() && s.local.Lineage().EpochFor(e.End-1) == e.LastEpoch
}

// pendingErasure returns the erasure that this leader has to finish, or nil.
func (s *state) pendingErasure() *Erasure {
	if e := s.cleaner.erasures.Pending; e != nil && !s.tiered() && s.id.Leads() && s.holds(*e) {
		return e
	}
	return nil
}

// missedErasure reports whether a follower must discard its log. An in-sync replica never does,
// because it can be elected at any time.
func (id Identity) missedErasure(follower tiers.NodeID, committed, finished int64) bool {
	return committed < finished && !slices.Contains(id.InSync, follower) && !id.Seal.Sealed()
}

// maxErasable returns the size limit of the round's erasure, or 0 if its records must be deferred.
func (p *cleanPass) maxErasable(s *state) int {
	if p.erasureErr != nil || !s.canErase() || s.pendingErasure() != nil {
		return 0
	}
	return int(max(cmp.Or(s.cleaner.deps.MapBytes, DefaultCleanerMapBytes)/mapBytesPerErased, 1))
}

// resumeErasure finishes an erasure that a failure or a leader change interrupted. It returns the
// number of its records that may remain on a replica.
func (p *cleanPass) resumeErasure(ctx context.Context) (remaining int64) {
	var e *Erasure
	var possible bool
	p.erasureErr = p.ifValid(ctx, func(s *state) error { e, possible = s.pendingErasure(), s.canErase(); return nil })
	if e == nil {
		return 0
	}
	if possible {
		if p.erasureErr = p.commitErasure(ctx, *e); p.erasureErr == nil {
			return 0
		}
	}
	return int64(len(e.Offsets))
}

// erase removes the records of round.Erasable from all replicas. The round must have been applied,
// which prepares the leader.
func (p *cleanPass) erase(ctx context.Context, round *cleaner.Round) error {
	e := Erasure{End: round.End, Offsets: slices.Sorted(slices.Values(round.Erasable))}
	err := p.ifValid(ctx, func(s *state) error {
		// The epoch keeps the number above those of earlier leaders that this replica never received.
		e.Number = max(s.cleaner.erasures.Committed+1, int64(s.id.Epoch)<<32)
		e.LastEpoch = s.local.Lineage().EpochFor(e.End - 1)
		return nil
	})
	if err != nil {
		return err
	}
	if err := p.callFollowers(ctx, ErasurePrepare, e); err != nil {
		return err
	}
	if err := p.ifValid(ctx, func(s *state) error { return s.onErasureCommitted(e) }); err != nil {
		return err
	}
	return p.commitErasure(ctx, e)
}

func (p *cleanPass) commitErasure(ctx context.Context, e Erasure) error {
	if err := p.callFollowers(ctx, ErasureCommit, e); err != nil {
		return err
	}
	if err := p.erasureStep(ctx, ErasureCommit, e); err != nil {
		return err
	}
	e.Offsets = nil
	if err := p.callFollowers(ctx, ErasureFinish, e); err != nil {
		return err
	}
	return p.erasureStep(ctx, ErasureFinish, e)
}

// callFollowers runs a step on all followers. It has no timeout, because a step rewrites segments, but
// it stops waiting when a follower leaves the ISR.
func (p *cleanPass) callFollowers(ctx context.Context, step ErasureStep, e Erasure) error {
	p.progress.phase.Store("rewriting")
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := p.ifValid(ctx, func(s *state) error { s.cleaner.cancelErasure = cancel; return nil }); err != nil {
		return err
	}
	o := p.owner
	var g errgroup.Group
	for _, node := range o.id.Replicas {
		if node == o.id.Node {
			continue
		}
		g.Go(func() error {
			if err := o.deps.Cleaner.Erase(ctx, node, ErasureRequest{o.id.ID, o.id.Epoch, step, e}); err != nil {
				return tiers.E(tiers.NotEnoughReplicas, "compact", o.place,
					"deleted keys remain until the pass is retried, because follower %d failed to remove them: %w", node, cmp.Or(context.Cause(ctx), err))
			}
			return nil
		})
	}
	return g.Wait()
}

// Erase runs a step of the leader's erasure on this follower. It first waits for the follower's own
// compaction pass. It does not use the cleaner's worker, which may be waiting for the caller's node.
func (o *Owner) Erase(ctx context.Context, r ErasureRequest) error {
	if r.Epoch != o.id.Epoch || o.id.Leads() {
		return tiers.E(tiers.FencedLeaderEpoch, "compact", o.place, "this node is not a follower in leader epoch %d", r.Epoch)
	}
	if err := o.cleaning.Acquire(ctx, 1); err != nil {
		return err
	}
	defer o.cleaning.Release(1)
	p := &cleanPass{owner: o, progress: &cleanProgress{}}
	if err := p.callLoop(ctx, p.begin); err != nil {
		return err
	}
	return p.erasureStep(ctx, r.Step, r.Erasure)
}

func (s *state) onErasureCommitted(e Erasure) error {
	next := s.cleaner.erasures
	next.Committed, next.Pending = max(next.Committed, e.Number), &e
	return s.storeErasures(next)
}

// erasureStep runs a step on this replica.
func (p *cleanPass) erasureStep(ctx context.Context, step ErasureStep, e Erasure) error {
	switch {
	case step == ErasureFinish:
		return p.ifValid(ctx, func(s *state) error {
			n := s.cleaner.erasures
			return s.storeErasures(erasureState{erasureNumbers: erasureNumbers{max(n.Committed, e.Number), max(n.Finished, e.Number)}})
		})
	case step != ErasurePrepare && step != ErasureCommit, len(e.Offsets) == 0, !slices.IsSorted(e.Offsets):
		return tiers.E(tiers.InvalidRequest, "compact", p.owner.place, "invalid erasure step %q with %d offsets: run the same release on all nodes", step, len(e.Offsets))
	}
	end, err := p.closeSegments(ctx, e)
	if err != nil {
		return err
	}
	from := tiers.Offset(0)
	if step == ErasureCommit {
		from = e.Offsets[0]
		if err := p.ifValid(ctx, func(s *state) error { return s.onErasureCommitted(e) }); err != nil {
			return err
		}
	}
	log, err := p.open(ctx, func(s *state) []cleanUnit {
		return slices.DeleteFunc(s.closedUnits(end), func(u cleanUnit) bool { return u.End <= from })
	})
	var round *cleaner.Round
	switch {
	case err != nil || log.Start >= e.End:
		return err
	case len(log.Segments) == 0 || log.End() < e.End:
		return tiers.E(tiers.CorruptMessage, "compact", p.owner.place, "a local segment below offset %d is corrupt or missing", e.End)
	case step == ErasurePrepare:
		round, err = log.Superseded(e.Offsets, e.End)
	default:
		round, err = log.Erase(e.Offsets)
	}
	if err != nil {
		return err
	}
	return p.rewrite(ctx, round)
}

// closeSegments waits until the offsets below e.End are in closed segments that hold only committed
// records, and returns the end of those segments. Replicas roll at different offsets.
func (p *cleanPass) closeSegments(ctx context.Context, e Erasure) (end tiers.Offset, _ error) {
	o := p.owner
	ctx, cancel := context.WithTimeout(ctx, 2*cmp.Or(o.deps.ReplicaLag, replicaLag))
	defer cancel()
	changed := make(chan struct{}, 1)
	defer o.Subscribe(changed)()
	for {
		var ready bool
		err := p.ifValid(ctx, func(s *state) (err error) {
			end, err = s.rollFor(e)
			ready = end <= s.view.LastStable
			return err
		})
		if err != nil || ready {
			return end, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return end, tiers.E(tiers.TimedOut, "compact", o.place, "the replica's high watermark did not reach offset %d: %w", end, context.Cause(ctx))
		}
	}
}

// rollFor closes the segment of offset e.End-1 once that offset is committed. It returns the offset
// that the last stable offset has to reach next.
func (s *state) rollFor(e Erasure) (tiers.Offset, error) {
	switch {
	case e.End <= s.local.LogStart() || e.End > s.view.LastStable:
		return e.End, nil
	case !s.holds(e):
		return 0, tiers.E(tiers.Conflict, "compact", s.place, "the replica's log differs from the leader's at offset %d", e.End-1)
	}
	for _, seg := range s.local.Segments() {
		if !seg.Active && seg.Next >= e.End {
			return seg.Next, nil
		}
	}
	return s.local.LogEnd(), s.onRoll()
}
