package partition

// Each replica of an untiered partition removes superseded records by itself. The last record of a
// key, which is an expired tombstone or a survivor that a policy drops, is removed by an excision
// that the leader runs on all replicas (CMP-K8):
//
//  1. Prepare: every replica removes the other records of those keys. A copy of the log then
//     cannot get an old value from one replica and miss its tombstone on another.
//  2. Commit: every replica stores the excision and removes its records. The leader stores it first
//     and removes them last.
//  3. Finish: every replica discards the stored excision.
//
// Before its first excision, a leader repeats those that any replica still has stored. This file has
// the leader's part, and excisionstep.go the part of each replica.

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
)

// Erasure is an excision: a set of records, each the last one of its key, that all replicas remove
// together. It is unrelated to erase requests. The exported and stored names predate those.
type Erasure struct {
	Number    int64             `json:"number"`     // increases with every attempt
	End       tiers.Offset      `json:"end"`        // the end of the compacted range
	LastEpoch tiers.LeaderEpoch `json:"last_epoch"` // the leader epoch of offset End-1
	Offsets   []tiers.Offset    `json:"offsets"`    // sorted, and below End
}

// ErasureStep is one step of an excision. Every step can be repeated.
type ErasureStep string

// The steps, in order.
const (
	ErasureQuery   ErasureStep = "query"   // return the stored excision, if any
	ErasurePrepare ErasureStep = "prepare" // remove the other records of the keys
	ErasureCommit  ErasureStep = "commit"  // store the excision and remove its records
	ErasureFinish  ErasureStep = "finish"  // discard the stored excision; Offsets is not used
)

// ErasureRequest is a leader's request to a follower.
type ErasureRequest struct {
	Partition tiers.PartitionID `json:"partition"`
	Epoch     tiers.LeaderEpoch `json:"epoch"`
	Step      ErasureStep       `json:"step"`
	Erasure
}

// mapBytesPerExcised limits the records of one excision by the size of the key map. A follower maps
// their keys while its own cleaner may be using a key map.
const mapBytesPerExcised = 128

var errLeftISR = errors.New("compaction cannot remove expired tombstones or policy-dropped keys, because a replica left the ISR during the pass")

// canExcise reports whether this replica leads an untiered partition whose replicas are all in sync.
// Each follower must have fetched, or an excision would raise its level above one that it missed.
func (s *state) canExcise() bool {
	n := len(s.id.Replicas)
	return !s.tiered() && s.id.Leads() && s.isr.InSync() == n && s.isr.Known() && (n == 1 || s.cleaner.deps.Erase != nil)
}

// rankedExcisionStart returns the offset that a pass must reach before it may excise. With a timestamp
// or header survivor, an earlier leader may have removed records that follow a tombstone. The
// excision has to remove them from the other replicas too.
func (s *state) rankedExcisionStart() tiers.Offset {
	if c := s.config.Compaction; c.On && (c.ByTimestamp || c.ByHeader != "") && s.canExcise() {
		return s.isr.epochStart()
	}
	return 0
}

// maxExcisable returns the size limit of a round's excision, or 0 if its records must be deferred.
func (p *cleanPass) maxExcisable(s *state, units []cleaner.Unit) int {
	if !p.mayExcise || !s.canExcise() || len(units) == 0 || units[len(units)-1].End < s.rankedExcisionStart() {
		return 0
	}
	return int(max(p.owner.mapBytes()/mapBytesPerExcised, 1))
}

// resumeExcisions repeats the excisions that a failure or a leader change interrupted, and then sets
// p.mayExcise. It returns the number of their records that may remain on a replica.
func (p *cleanPass) resumeExcisions(ctx context.Context) (remaining int64, err error) {
	var pending []*Erasure
	var possible, queried bool
	err = p.ifValid(ctx, func(s *state) error {
		possible, queried = s.canExcise(), s.cleaner.queried
		if s.id.Leads() {
			pending = append(pending, s.pendingExcision())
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
			err = p.excise(ctx, *e)
		}
		if !possible || err != nil {
			remaining += int64(len(e.Offsets))
		}
	}
	if !possible || err != nil {
		return remaining, err
	}
	return 0, p.ifValid(ctx, func(s *state) error { s.cleaner.queried, p.mayExcise = true, true; return nil })
}

// Excise implements cleaner.Host. After a failure the pass starts no other excision.
func (p *cleanPass) Excise(ctx context.Context, offsets []tiers.Offset, end tiers.Offset) error {
	err := p.excise(ctx, Erasure{End: end, LastEpoch: p.owner.View().Lineage.EpochFor(end - 1), Offsets: offsets})
	p.mayExcise = p.mayExcise && err == nil
	return err
}

func (p *cleanPass) excise(ctx context.Context, e Erasure) error {
	var applies bool
	err := p.ifValid(ctx, func(s *state) error {
		// The epoch keeps the number above those of earlier leaders that this replica never received.
		e.Number, applies = max(s.excisions.Reached+2, int64(s.id.Epoch)<<32), s.holds(e)
		return nil
	})
	if err != nil || !applies {
		return err
	}
	if err := p.runStep(ctx, ErasurePrepare, e); err != nil {
		return err
	}
	if err := p.ifValid(ctx, func(s *state) error { return s.onExcisionStep(ErasureCommit, e) }); err != nil {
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
	return p.excisionStep(ctx, step, e)
}

// callFollowers runs a step on all followers. It has no timeout, because a step rewrites segments,
// but it stops waiting when a follower leaves the ISR.
func (p *cleanPass) callFollowers(ctx context.Context, step ErasureStep, e Erasure) ([]*Erasure, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := p.ifValid(ctx, func(s *state) error { s.cleaner.cancelExcision = cancel; return nil }); err != nil {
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
