package partition

// This file has the part of an excision that every replica runs. excision.go describes the protocol.

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
)

// excisionState is the content of a replica's erasure-checkpoint file.
type excisionState struct {
	excisionLevels
	Pending *Erasure `json:"pending,omitempty"` // committed, but not known to be finished
}

// excisionLevels detect a replica that missed a step, because it was unassigned at the time or was
// restored from an older copy. Such a replica may hold deleted keys, and must copy the log again.
// The level after the prepare step is the excision's number, and the level after the commit step is
// one more. A level becomes required once all replicas are known to have reached it, except in
// remotedisablereplicas.go.
type excisionLevels struct {
	Reached  int64 `json:"reached"`  // by this replica
	Required int64 `json:"required"` // all replicas that were assigned at the time have reached it
}

func (s *state) loadExcisions() {
	if s.id.alone() {
		return
	}
	if err := s.local.ErasureCheckpoint(&s.excisions); err != nil {
		s.excisions = excisionState{}
		s.log.Warn("ignoring the unreadable erasure-checkpoint file, which tracks compaction's removal of deleted keys; this replica may copy the leader's log again", "err", err)
	}
}

func (s *state) storeExcisions(e excisionState) error {
	if e == s.excisions {
		return nil
	}
	if err := s.local.SetErasureCheckpoint(e); err != nil {
		return s.diskFailed("store excision checkpoint", err)
	}
	s.excisions = e
	return nil
}

// onExcisionStep stores the replica's state at the start of the commit or the finish step.
func (s *state) onExcisionStep(step ErasureStep, e Erasure) error {
	next := s.excisions
	next.Reached = max(next.Reached, e.Number)
	switch {
	case step == ErasureFinish:
		next = excisionState{excisionLevels: excisionLevels{max(next.Reached, e.Number+1), max(next.Required, e.Number+1)}}
	case step == ErasureCommit && (next.Pending == nil || next.Pending.Number != e.Number):
		next.Required, next.Pending = max(next.Required, e.Number), &e
	}
	return s.storeExcisions(next)
}

// onExcised stores the level that the replica has reached by removing the records of a step.
func (s *state) onExcised(step ErasureStep, e Erasure) error {
	next, level := s.excisions, e.Number
	if step == ErasureCommit {
		level++
		if s.id.Leads() { // the leader commits last, and a new copy of its log gets the required level
			next.Required = max(next.Required, level)
		}
	}
	next.Reached = max(next.Reached, level)
	return s.storeExcisions(next)
}

// holds reports whether the local log has the history for which e was decided. An unclean election
// can reuse its offsets.
func (s *state) holds(e Erasure) bool {
	return s.local.LogStart() < e.End && e.End <= s.local.LogEnd() && s.local.Lineage().EpochFor(e.End-1) == e.LastEpoch
}

// pendingExcision returns the stored excision if it still applies, or nil.
func (s *state) pendingExcision() *Erasure {
	if e := s.excisions.Pending; e != nil && !s.tiered() && s.holds(*e) {
		return e
	}
	return nil
}

// missedExcision reports whether a follower may hold deleted keys. Its fetches then do not count as
// progress, so it leaves the ISR and cannot rejoin until it has discarded its log.
//
// A follower whose progress has counted is not checked again until it restarts or the leader epoch
// ends: it takes part in every later excision, and the leader may be adding it to the ISR.
func (o *Owner) missedExcision(v *View, r ReplicaRequest) bool {
	if r.Erasure >= v.excisions.Required || o.id.Seal.Sealed() {
		return false
	}
	last, ok := o.progress.Latest(r.Node)
	counted := ok && last.Member == r.Member
	awaitsTurn := v.recopying && slices.Contains(v.electable, r.Node) // remoteDisabler revokes its progress
	return last.Revoked() || !counted && !awaitsTurn
}

// mayDiscard reports whether a follower whose progress is revoked may discard its log now. It keeps
// the log for as long as it can be elected. Followers take turns if the leader would otherwise be
// left with the only copy of acknowledged records.
func (o *Owner) mayDiscard(r ReplicaRequest) bool {
	v := o.View() // an earlier View may predate the follower's return to the ISR
	if slices.Contains(v.electable, r.Node) {
		return false
	}
	resets := r.From < v.LocalLogStart // the follower cannot continue its log in any case
	return resets || o.progress.ClaimDiscard(r.Node, v.InSync > 1, o.deps.Now(), o.ReplicaLag())
}

// Erase runs a step of the leader's excision on this follower. ErasureQuery returns the stored
// excision, if any. The other steps first wait for the follower's own compaction pass. They do not
// enter the node's cleaner, whose jobs may be waiting for the caller's node.
func (o *Owner) Erase(ctx context.Context, r ErasureRequest) (pending *Erasure, _ error) {
	if r.Epoch != o.id.Epoch || o.id.Leads() {
		return nil, tiers.E(tiers.FencedLeaderEpoch, "compact", o.place, "this node is not a follower in leader epoch %d", r.Epoch)
	}
	p := newCleanPass(o, &cleaner.Progress{})
	if r.Step == ErasureQuery {
		err := p.callLoop(ctx, func(s *state) error {
			if s.offline() == nil {
				pending = s.pendingExcision()
			}
			return s.offline()
		})
		return pending, err
	}
	if err := o.cleaning.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer o.cleaning.Release(1)
	if err := p.callLoop(ctx, p.begin); err != nil {
		return nil, err
	}
	return nil, p.excisionStep(ctx, r.Step, r.Erasure)
}

// excisionStep runs a step on this replica.
func (p *cleanPass) excisionStep(ctx context.Context, step ErasureStep, e Erasure) error {
	store := func() error { return p.ifValid(ctx, func(s *state) error { return s.onExcisionStep(step, e) }) }
	switch {
	case step == ErasureFinish:
		return store()
	case step != ErasurePrepare && step != ErasureCommit, !slices.IsSorted(e.Offsets):
		return tiers.E(tiers.InvalidRequest, "compact", p.owner.place, "the leader's %q request is invalid: run the same release on all nodes", step)
	}
	end, err := p.closeSegments(ctx, e)
	if err == nil && step == ErasureCommit {
		err = store()
	}
	if err == nil {
		err = p.RemoveExcised(ctx, e.Offsets, e.End, end, step == ErasurePrepare)
	}
	if err != nil {
		return err
	}
	return p.ifValid(ctx, func(s *state) error { return s.onExcised(step, e) })
}

// closeSegments waits until the offsets below e.End are in closed segments that hold only committed
// records, and returns the end of those segments. Replicas roll at different offsets.
func (p *cleanPass) closeSegments(ctx context.Context, e Erasure) (end tiers.Offset, _ error) {
	o := p.owner
	ctx, cancel := context.WithTimeout(ctx, 2*o.ReplicaLag())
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
