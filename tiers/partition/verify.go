package partition

import (
	"cmp"
	"context"
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// This file connects package repair to the loop. A pass runs on the caller's goroutine.

const opVerify = "verify"

type (
	// Damage is a range of offsets that cannot be read from a tier that should have it.
	Damage = repair.Damage
	// Verified is the result of one call of Verify.
	Verified = repair.Verified
)

// Damage returns the ranges that are known to be unreadable, in offset order. Consumers stop at
// such a range unless another tier has it. A range leaves out what an overlapping remote segment serves,
// so it need not match a segment. It does not wait for the loop.
func (o *Owner) Damage() []Damage { return o.withWALDamage(o.damage.Unreadable(o.latest())) }

// wholeDamage is Damage with all offsets of each damaged segment.
func (o *Owner) wholeDamage() []Damage { return o.withWALDamage(o.damage.Current(o.latest())) }

// Verify checks segments against the index, starting at an offset, and makes the repairs that lose
// no records. With deep, it reads every record in both tiers. Damage lists the remaining faults.
func (o *Owner) Verify(ctx context.Context, from tiers.Offset, deep bool) (out Verified, err error) {
	err = o.withRepairPass(func(p *repair.Pass) error {
		out, err = p.Verify(ctx, from, deep)
		if err == nil && out.Next == tiers.NoOffset && o.wal != nil {
			err = o.verifyWAL(ctx, deep, &out)
		}
		return err
	})
	return out, err
}

// VerifyDisk checks the local segments that begin in [from, end), and returns their damage. Unlike
// Verify, it runs on a follower too, and repairs nothing.
//
// Deprecated: Use Verify on the leader, which also checks the followers.
func (o *Owner) VerifyDisk(
	ctx context.Context, from, end tiers.Offset, deep bool,
) (out Verified, damage []Damage, err error) {
	err = o.withRepairPass(func(p *repair.Pass) error {
		out, damage, err = p.ScanDisk(ctx, from, end, deep)
		return err
	})
	return out, damage, err
}

// Uploaded reports whether the bucket has the offsets in [from, end) that are still part of the log.
func (o *Owner) Uploaded(from, end tiers.Offset) bool {
	v := o.latest()
	return v.Err == nil && v.Uploaded(max(from, v.LogStart), end)
}

// AcceptLoss repairs the ranges that Damage lists and gives up the offsets that no tier can
// restore. Consumers skip them from then on. An object that exists but cannot be read, such as an
// archived one, is never given up. Without such damage, it gives up the batch that the last
// compaction pass could not decode, if there is one.
func (o *Owner) AcceptLoss(ctx context.Context) error {
	if len(o.Damage()) == 0 {
		return o.dropUndecodable(ctx)
	}
	if o.config.Load().Retention.LegalHold {
		return tiers.E(tiers.PolicyViolation, opAcceptLoss, o.place,
			"the topic is on legal hold (strandline.legal.hold), so corrupt segments are kept unchanged")
	}
	var replicated bool
	if err := o.do(ctx, opAcceptLoss, func(s *state) { replicated = s.replicaMayRestore() }); err != nil {
		return err
	}
	o.accepting.Add(1)
	defer o.accepting.Add(-1)
	return o.withRepairPass(func(p *repair.Pass) error {
		if err := p.AcceptLoss(ctx, replicated); err != nil {
			return err
		}
		return o.acceptWALLoss(ctx, p)
	})
}

// dropUndecodable runs a pass that removes the batch at which the last one failed.
func (o *Owner) dropUndecodable(ctx context.Context) error {
	status, err := o.CompactionStatus(ctx)
	bad, ok := errors.AsType[*cleaner.UndecodableError](status.Last.Err)
	if err != nil || !ok {
		return err
	}
	if !status.ProbationEnd.IsZero() { // the pass would end it
		return tiers.E(tiers.Conflict, opAcceptLoss, o.place, "the compaction policy is on probation: try again afterwards")
	}
	o.losses.Accept(bad, o.reader.Log)
	_, err = o.Compact(ctx)
	return err
}

func (o *Owner) withRepairPass(f func(*repair.Pass) error) error {
	if !o.verifying.CompareAndSwap(false, true) {
		return tiers.E(tiers.Conflict, opVerify, o.place, "the partition is already being verified or repaired; try again")
	}
	defer o.verifying.Store(false)
	retention := o.config.Load().Retention
	return f(&repair.Pass{
		Host: repairHost{o}, Uploader: repairHost{o}, Latest: o.latest, Damage: o.damage, Cache: o.deps.Cache,
		NewID: o.deps.NewID, Replicas: o.repairDeps().otherDisks(o.id), Held: retention.LegalHold || retention.Suspended,
		Recovering: o.deps.restoresCompacted(o.latest().Tiered) && o.id.Leads(),
	})
}

// restoresCompacted reports whether a disk that may be outdated fills the holes of a compacted log.
func (d Deps) restoresCompacted(tiered bool) bool {
	return d.recovering() || d.Rollbacks.onlyRolledBack() && tiered
}

// repairHost implements repair.Host and repair.Uploader.
type repairHost struct{ *Owner }

func (o repairHost) Admit(v *view.View) error { return o.admit(opVerify, v, tiers.NoEpoch) }

func (o repairHost) RecordLoss(ctx context.Context, v *view.View, lost ...local.Range) error {
	return o.repairDeps().recordLoss(ctx, o.id, v.Lineage, v.Compacted, lost...)
}

func (o repairHost) Removals(ctx context.Context, v *view.View) (out repair.Removals, err error) {
	var losses []AcceptedLoss
	var continuations []Continuation
	if o.deps.Losses != nil {
		losses, err = o.deps.Losses.AcceptedLosses(ctx, o.id)
	}
	if err == nil && o.deps.Continuations != nil {
		continuations, err = o.deps.Continuations.Continuations(ctx, o.id)
	}
	for _, l := range losses {
		if v.Lineage.EpochFor(l.Offsets.To-1) == l.Epoch {
			out.GivenUp = append(out.GivenUp, l.Offsets)
		}
	}
	for _, c := range continuations {
		out.Reassigned = append(out.Reassigned, tiers.EpochStart{Epoch: c.Epoch, Start: c.At})
	}
	return out, err
}

func (o repairHost) CloseActive(ctx context.Context, v *view.View) error {
	return o.step(ctx, v, (*state).onRoll)
}

func (o repairHost) Reconsolidate(ctx context.Context, v *view.View, from tiers.Offset) error {
	return o.step(ctx, v, func(s *state) error { return s.truncateDamaged(from, "wal") })
}

func (o repairHost) Swap(ctx context.Context, v *view.View, base tiers.Offset, c *local.Cleaned) error {
	_, old := v.Files.Holding(base)
	return o.step(ctx, v, func(s *state) error {
		// A swap must not undo compaction, or get ahead of an earlier segment that missed it.
		if _, current := s.view.log.Files.Holding(base); current != old || s.outdatedEnd(base) > 0 {
			return errLogChanged(s.place)
		}
		s.incarnation++ // invalidates the jobs that read the old file
		return s.swap(c)
	})
}

func (o repairHost) Prepend(ctx context.Context, v *view.View, c *local.Cleaned) error {
	return o.step(ctx, v, func(s *state) error {
		s.incarnation++
		return s.swapResult(s.local.Prepend(c))
	})
}

// Upload stores f as a new remote segment. Reads prefer it to an older segment with the same
// range, which the deleter then removes as a duplicate.
func (o repairHost) Upload(ctx context.Context, v *view.View, like tiers.RemoteSegment, f *local.SegmentFiles) error {
	r := &repairUpload{v.Tokens, like, v.Lineage.TruncateEnd(like.End), f, errLogChanged(o.place), make(chan error, 1)}
	if err := o.tools().mayDelete(ctx); err != nil { // a rebuild would prefer the new objects too
		return err
	}
	err := o.step(ctx, v, func(s *state) error {
		if err := s.checkLeader(opVerify); err != nil {
			return err
		}
		s.uploader.queueRepair(s, r)
		return nil
	})
	if err != nil {
		return err
	}
	select {
	case err := <-r.done:
		return cmp.Or(err, o.do(ctx, opVerify, func(*state) {})) // waits for the View
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, opVerify, o.place, "%w", context.Cause(ctx))
	}
}

func errLogChanged(place string) error {
	return tiers.E(tiers.Conflict, opVerify, place, "the log was truncated or rewritten during the repair; try again")
}

// step runs f on the loop, unless the log was truncated or replaced since v.
func (o repairHost) step(ctx context.Context, v *view.View, f func(*state) error) error {
	return o.try(context.WithoutCancel(ctx), opVerify, func(s *state) error { // f may use the caller's files
		if err := s.checkOpen(); err != nil {
			return err
		}
		if s.tokens() != v.Tokens {
			return errLogChanged(s.place)
		}
		return f(s)
	})
}
