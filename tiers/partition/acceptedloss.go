package partition

// The empty batches of an accepted loss keep the leader epochs of the lost records, so a replica that was
// stopped at the time and still has them never diverges from its leader. The leader therefore records each
// range in the control database, and every replica drops those records before it takes a role in a later
// leader epoch (T11). It keeps the rest of its log, which may be the last intact copy of damage that the leader
// has not noticed yet.
//
// The record comes before the empty batches, so that no crash can leave a gap of which the other replicas do not
// know. It is the step with which the loss is accepted, and spares what the leader can take from running replicas.

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

const opAcceptLoss = "accept loss"

// AcceptedLoss is a range of offsets that a leader has given up.
type AcceptedLoss struct {
	Offsets local.Range
	Epoch   tiers.LeaderEpoch // of the lost records; after an unclean election, others can have their offsets
	// SetAside means that the replicas keep a copy outside of their logs, because no operator has weighed the stopped
	// ones, or because the leader could not take or read the records of a running one.
	SetAside bool
}

// LossRecord stores accepted losses, for the other replicas and for repairs from a backup.
type LossRecord interface {
	// AcceptedLosses returns at least the losses that were accepted before the leader epoch of id.
	AcceptedLosses(ctx context.Context, id Identity) ([]AcceptedLoss, error)
	// RecordLosses stores what the leader of id is about to give up.
	RecordLosses(ctx context.Context, id Identity, losses []AcceptedLoss) error
}

// irreparable returns the parts of the ranges that a leader cannot take from the running replicas. In a compacted log
// that is all, because their copies may have records that were removed since. Such a copy may be the last, and is kept,
// as is one that the leader cannot read.
func (d Deps) irreparable(
	ctx context.Context, id Identity, lineage tiers.Lineage, compacted bool, ranges ...local.Range,
) (losses []AcceptedLoss, err error) {
	for _, r := range ranges {
		for _, span := range upload.SplitGap(lineage, r.From, r.To) {
			parts, held := []local.Range{{From: span.From, To: span.End}}, false
			disks, withheld := repair.WatchWithheld(d.otherDisks(id)...)
			copies := repair.ReplicaCopies{Replicas: disks, Epoch: span.Epoch}
			if compacted {
				held, err = copies.HasAny(ctx, parts[0])
			} else {
				parts, err = copies.Lacking(ctx, parts[0])
			}
			if err != nil {
				return nil, err
			}
			for _, offsets := range parts {
				losses = append(losses, AcceptedLoss{Offsets: offsets, Epoch: span.Epoch, SetAside: held || withheld()})
			}
		}
	}
	return losses, nil
}

// recordLoss must precede each step in which a leader replaces all records of some ranges by empty batches. It
// refuses if the leader could take one of them from a running replica.
func (d Deps) recordLoss(
	ctx context.Context, id Identity, lineage tiers.Lineage, compacted bool, lost ...local.Range,
) error {
	if d.Losses == nil || len(lost) == 0 {
		return nil
	}
	losses, err := d.irreparable(ctx, id, lineage, compacted, lost...)
	if err != nil {
		return tiers.E(tiers.Other, opAcceptLoss, id.Name.String(), "%w", err)
	}
	var held tiers.Offset
	for _, r := range lost {
		held += r.To - r.From
	}
	for _, l := range losses {
		held -= l.Offsets.To - l.Offsets.From
	}
	if held > 0 {
		return tiers.E(tiers.Conflict, opAcceptLoss, id.Name.String(), "offsets in [%d,%d) were not given up, because "+
			"a running replica has %d of them; repeat this command, or stop the other replicas if you must give up "+
			"their records", lost[0].From, lost[len(lost)-1].To, held)
	}
	return d.storeLosses(ctx, id, losses)
}

func (d Deps) storeLosses(ctx context.Context, id Identity, losses []AcceptedLoss) error {
	if d.Losses == nil {
		return nil
	}
	if err := d.Losses.RecordLosses(ctx, id, losses); err != nil {
		return tiers.E(tiers.Other, opAcceptLoss, id.Name.String(), "record the loss: %w", err)
	}
	return nil
}

// dropAcceptedLosses removes the records that a leader has given up from the local log. If that fails, the replica
// must not open, because it could serve them, and an erase request would miss them.
func (s *state) dropAcceptedLosses(o opening) error {
	if o.deps.Losses == nil || s.id.alone() {
		return nil
	}
	losses, err := o.deps.Losses.AcceptedLosses(o.ctx, s.id)
	if err != nil {
		return tiers.E(tiers.Other, "open", s.place, "read the accepted losses: %w", err)
	}
	if err := s.yieldEpochs(losses); err != nil {
		return err
	}
	var ranges, kept []local.Range
	for _, loss := range losses {
		s.startsAfterLoss = s.startsAfterLoss || loss.Offsets.To == s.local.LogStart()
		for _, own := range upload.SplitGap(s.local.Lineage(), loss.Offsets.From, min(loss.Offsets.To, s.local.LogEnd())) {
			if own.Epoch < loss.Epoch && loss.SetAside { // the leader's epoch there may be a guess
				s.contestedEnd = max(s.contestedEnd, own.End)
			}
			if own.Epoch != loss.Epoch {
				continue
			}
			r := local.Range{From: own.From, To: own.End}
			if loss.SetAside {
				kept = append(kept, r)
			}
			ranges = append(ranges, r)
		}
	}
	if err := s.saveGivenUp(kept); err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "set aside records whose loss was accepted: %w", err)
	}
	s.givenUp = ranges
	for _, r := range ranges {
		for r.From < min(r.To, s.local.LogEnd()) {
			if r.From, err = s.dropFirstGivenUp(o, r, ranges); err != nil {
				return tiers.E(cmp.Or(tiers.KindOf(err), tiers.StorageFailed), "open", s.place,
					"remove this replica's copy of records below offset %d, whose loss was accepted: %w", r.To, err)
			}
		}
	}
	return nil
}

// saveGivenUp sets aside one copy of the segments that still have records of the ranges.
func (s *state) saveGivenUp(ranges []local.Range) error {
	var left []local.Range
	for _, r := range ranges {
		files := view.NewFiles(s.local.Snapshot())
		r.From, _ = repair.FirstGivenUp(files, r)
		files.Drop()
		if r.From != tiers.NoOffset {
			left = append(left, r)
		}
	}
	return s.saveRanges(left)
}

// saveRanges sets aside one copy of the segments of some ranges.
func (s *state) saveRanges(ranges []local.Range) error {
	switch {
	case len(ranges) == 0:
		return nil
	case s.setAside == nil:
		return s.local.SaveFrom(0)
	}
	return s.setAside(func(dir string) error { return s.local.SaveRangesIn(dir, ranges) })
}

// dropFirstGivenUp removes the ranges from the first segment that has records of r, and returns the offset at
// which to continue.
func (s *state) dropFirstGivenUp(o opening, r local.Range, ranges []local.Range) (next tiers.Offset, err error) {
	files := view.NewFiles(s.local.Snapshot())
	at, intact := repair.FirstGivenUp(files, r)
	files.Drop()
	if at == tiers.NoOffset {
		return r.To, nil
	}
	announce := func() {
		s.log.Warn("removing this replica's copy of records whose loss was accepted", "from_offset", at, "end_offset", r.To)
		s.history = newHistory(s.newID())
	}
	held := s.config.Retention.LegalHold
	// A truncation also forgets the transactions that began in the range, whose markers may never arrive.
	if intact && r.To == s.local.LogEnd() && !s.id.inSync() && !s.sealed() && !held {
		announce()
		return r.To, s.local.TruncateTo(at)
	}
	if s.local.Active().Base < r.To {
		if err := s.local.Roll(); err != nil {
			return 0, err
		}
	}
	v := &view.View{Files: view.NewFiles(s.local.Snapshot()), LocalLineage: s.local.Lineage()}
	defer v.Files.Drop()
	seg, _ := v.Files.Holding(at)
	damage, err := repair.DropGivenUp(o.ctx, v, at, ranges, s.newID(), func(c *local.Cleaned, damaged bool) error {
		if held || damaged { // the old file has bytes that nobody has given up
			if err := s.local.SaveSegment(seg.Base); err != nil {
				return err
			}
		}
		announce()
		return s.local.Swap(c)
	})
	if err == nil {
		s.damage.SetLocal(seg.Base, seg.Next, damage) // a follower then fetches the segment again
	}
	return max(seg.Next, at+1), err
}
