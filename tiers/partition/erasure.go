package partition

// Each replica of an untiered partition removes superseded records by itself. The last record of a
// key, which is an expired tombstone or a survivor that a policy drops, is removed by an erasure
// that the leader runs on all replicas (CMP-K8):
//
//  1. Prepare: every replica removes the other records of those keys. A copy of the log then
//     cannot get an old value from one replica and miss its tombstone on another.
//  2. Commit: every replica stores the erasure and removes its records. The leader stores it first
//     and removes them last.
//  3. Finish: every replica discards the stored erasure.
//
// Before its first erasure, a leader repeats those that any replica still has stored. This file has
// the leader's part, and erasurestep.go the part of each replica.

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
)

// Erasure is a set of records, each the last one of its key, that all replicas remove together.
type Erasure struct {
	Number    int64             `json:"number"`     // increases with every attempt
	End       tiers.Offset      `json:"end"`        // the end of the compacted range
	LastEpoch tiers.LeaderEpoch `json:"last_epoch"` // the leader epoch of offset End-1
	Offsets   []tiers.Offset    `json:"offsets"`    // sorted, and below End
}

// ErasureStep is one step of an Erasure. Every step can be repeated.
type ErasureStep string

// The steps, in order.
const (
	ErasureQuery   ErasureStep = "query"   // return the stored erasure, if any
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

// mapBytesPerErased limits the records of one erasure by the size of the key map. A follower maps
// their keys while its own cleaner may be using a key map.
const mapBytesPerErased = 128

var errLeftISR = errors.New("compaction cannot remove expired tombstones or policy-dropped keys, because a replica left the ISR during the pass")

// canErase reports whether this replica leads an untiered partition whose replicas are all in sync.
// Each follower must have fetched, or an erasure would raise its level above one that it missed.
func (s *state) canErase() bool {
	n := len(s.id.Replicas)
	return !s.tiered() && s.id.Leads() && s.isr.inSync() == n && s.isr.known() && (n == 1 || s.cleaner.deps.Erase != nil)
}

// rankedErasureStart returns the offset that a pass must reach before it may erase. With a timestamp
// or header survivor, an earlier leader may have removed records that follow a tombstone. The
// erasure has to remove them from the other replicas too.
func (s *state) rankedErasureStart() tiers.Offset {
	if c := s.config.Compaction; c.On && (c.ByTimestamp || c.ByHeader != "") && s.canErase() {
		return s.isr.epochStart()
	}
	return 0
}

// maxErasable returns the size limit of a round's erasure, or 0 if its records must be deferred.
func (p *cleanPass) maxErasable(s *state, units []cleaner.Unit) int {
	if !p.mayErase || !s.canErase() || len(units) == 0 || units[len(units)-1].End < s.rankedErasureStart() {
		return 0
	}
	return int(max(p.owner.mapBytes()/mapBytesPerErased, 1))
}

// resumeErasures repeats the erasures that a failure or a leader change interrupted, and then sets
// p.mayErase. It returns the number of their records that may remain on a replica.
func (p *cleanPass) resumeErasures(ctx context.Context) (remaining int64, err error) {
	var pending []*Erasure
	var possible, queried bool
	err = p.ifValid(ctx, func(s *state) error {
		if possible, queried = s.canErase(), s.cleaner.queried; s.id.Leads() {
			pending = append(pending, s.pendingErasure())
		}
		return nil
	})
	if possible && !queried {
		var others []*Erasure
		others, err = p.callFollowers(ctx, ErasureQuery, Erasure{})
		pending = append(pending, others...)
	}
	seen := map[int64]bool{}
	for _, e := range pending {
		if e == nil || seen[e.Number] {
			continue
		}
		if seen[e.Number] = true; possible && err == nil {
			err = p.erase(ctx, *e)
		}
		if !possible || err != nil {
			remaining += int64(len(e.Offsets))
		}
	}
	if !possible || err != nil {
		return remaining, err
	}
	return 0, p.ifValid(ctx, func(s *state) error { s.cleaner.queried, p.mayErase = true, true; return nil })
}

// Erase implements cleaner.Host. After a failure the pass starts no other erasure.
func (p *cleanPass) Erase(ctx context.Context, offsets []tiers.Offset, end tiers.Offset) error {
	err := p.erase(ctx, Erasure{End: end, LastEpoch: p.owner.View().Lineage.EpochFor(end - 1), Offsets: offsets})
	p.mayErase = p.mayErase && err == nil
	return err
}

func (p *cleanPass) erase(ctx context.Context, e Erasure) error {
	var applies bool
	err := p.ifValid(ctx, func(s *state) error {
		// The epoch keeps the number above those of earlier leaders that this replica never received.
		e.Number, applies = max(s.erasures.Reached+2, int64(s.id.Epoch)<<32), s.holds(e)
		return nil
	})
	if err != nil || !applies {
		return err
	}
	if err := p.runStep(ctx, ErasurePrepare, e); err != nil {
		return err
	}
	if err := p.ifValid(ctx, func(s *state) error { return s.onErasureStep(ErasureCommit, e) }); err != nil {
		return err
	}
	if err := p.runStep(ctx, ErasureCommit, e); err != nil {
		return err
	}
	return p.runStep(ctx, ErasureFinish, Erasure{Number: e.Number})
}

// runStep runs a step on the followers, and then on the leader.
func (p *cleanPass) runStep(ctx context.Context, step ErasureStep, e Erasure) error {
	p.Progress.Phase.Store("rewriting")
	if _, err := p.callFollowers(ctx, step, e); err != nil {
		return err
	}
	return p.erasureStep(ctx, step, e)
}

// callFollowers runs a step on all followers. It has no timeout, because a step rewrites segments,
// but it stops waiting when a follower leaves the ISR.
func (p *cleanPass) callFollowers(ctx context.Context, step ErasureStep, e Erasure) ([]*Erasure, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := p.ifValid(ctx, func(s *state) error { s.cleaner.cancelErasure = cancel; return nil }); err != nil {
		return nil, err
	}
	o := p.owner
	results := make([]*Erasure, len(o.id.Replicas))
	var g errgroup.Group
	for i, node := range o.id.Replicas {
		if node == o.id.Node {
			continue
		}
		g.Go(func() (err error) {
			if results[i], err = o.deps.Cleaner.Erase(ctx, node, ErasureRequest{o.id.ID, o.id.Epoch, step, e}); err != nil {
				return tiers.E(tiers.NotEnoughReplicas, "compact", o.place,
					"expired tombstones and policy-dropped keys may remain until the pass is retried, because follower %d failed to remove them: %w", node, cmp.Or(context.Cause(ctx), err))
			}
			return nil
		})
	}
	return results, g.Wait()
}
