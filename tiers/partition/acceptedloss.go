package partition

// The empty batches of an accepted loss keep the leader epochs of the lost records, so a replica that was
// stopped at the time and still has them never diverges from its leader. The leader therefore records each
// range in the control database, and every replica drops those records before it takes a role in a later
// leader epoch (T11). It keeps the rest of its log, which may be the last intact copy of damage that the leader
// has not noticed yet. A range is recorded only after it was given up, and only if no running replica has it,
// so every doubt leaves a copy.

import (
	"context"
	"math"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// AcceptedLoss is a range of offsets that a leader has given up.
type AcceptedLoss struct {
	Offsets local.Range
	Epoch   tiers.LeaderEpoch // of the lost records; after an unclean election, others can have their offsets
}

// LossRecord stores the accepted losses of a cluster's partitions.
type LossRecord interface {
	// AcceptedLosses returns at least the losses that were accepted before the leader epoch of id.
	AcceptedLosses(ctx context.Context, id Identity) ([]AcceptedLoss, error)
	// RecordLosses stores what the leader of id has given up.
	RecordLosses(ctx context.Context, id Identity, losses []AcceptedLoss) error
}

// recordLoss must follow each step in which a leader replaces records by empty batches. The copies of a
// compacted log do not count, because they may have records that were removed since.
func (d Deps) recordLoss(
	ctx context.Context, id Identity, lineage tiers.Lineage, compacted bool, lost ...local.Range,
) error {
	if d.Losses == nil || len(lost) == 0 {
		return nil
	}
	failed := func(err error) error {
		return tiers.E(tiers.Other, "accept loss", id.Name.String(), "offsets in [%d,%d) were given up, but the other "+
			"replicas may keep their copies; delete the partition's directory on those that are out of sync: %w",
			lost[0].From, lost[len(lost)-1].To, err)
	}
	var running []repair.Source
	if !compacted {
		running = d.otherDisks(id)
	}
	var losses []AcceptedLoss
	for _, r := range lost {
		for _, gap := range upload.SplitGap(lineage, r.From, r.To) {
			copies := repair.WALCopies{Replicas: running, Epoch: gap.Epoch}
			lacking, err := copies.Lacking(ctx, local.Range{From: gap.From, To: gap.End})
			if err != nil {
				return failed(err)
			}
			for _, offsets := range lacking {
				losses = append(losses, AcceptedLoss{offsets, gap.Epoch})
			}
		}
	}
	if err := d.Losses.RecordLosses(ctx, id, losses); err != nil {
		return failed(err)
	}
	return nil
}

// recordLoss is Deps.recordLoss for a partition that is opening.
func (s *state) recordLoss(o opening, lineage tiers.Lineage, lost local.Range) (err error) {
	o.outside(func() { err = o.deps.recordLoss(o.ctx, s.id, lineage, s.compacted(), lost) })
	return err
}

// dropAcceptedLosses removes the records that a leader has given up from the local log.
func (s *state) dropAcceptedLosses(o opening) error {
	if o.deps.Losses == nil || s.config.Retention.LegalHold {
		return nil
	}
	losses, err := o.deps.Losses.AcceptedLosses(o.ctx, s.id)
	if err != nil {
		return tiers.E(tiers.Other, "open", s.place, "read the accepted losses: %w", err)
	}
	var ranges []local.Range
	for _, loss := range losses {
		for _, own := range upload.SplitGap(s.local.Lineage(), loss.Offsets.From, min(loss.Offsets.To, s.local.LogEnd())) {
			if own.Epoch == loss.Epoch {
				ranges = append(ranges, local.Range{From: own.From, To: own.End})
			}
		}
	}
	for _, r := range ranges {
		for r.From < min(r.To, s.local.LogEnd()) {
			// A closed partition would run no retention, so it could never free the space for a rewrite.
			if r.From, err = s.dropFirstGivenUp(o, r, ranges); err != nil {
				s.log.Error("failed to remove this replica's copy of records whose loss was accepted; "+
					"the next leader epoch retries", "end_offset", r.To, "err", err)
				break
			}
		}
	}
	return o.ctx.Err()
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
	// A truncation also forgets the transactions that began in the range, whose markers may never arrive.
	if intact && r.To == s.local.LogEnd() && !s.id.inSync() && !s.sealed() {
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
	damage, err := repair.DropGivenUp(o.ctx, v, at, ranges, s.newID(), func(c *local.Cleaned) error {
		announce()
		return s.local.Swap(c)
	})
	if err == nil {
		s.damage.SetLocal(seg.Base, seg.Next, damage) // a follower then fetches the segment again
	}
	return max(seg.Next, at+1), err
}

// copyLostTail appends the batches below end that the log has lost and a running replica has. A compacted
// log takes none, because they may have been removed since.
func (s *state) copyLostTail(o opening, end tiers.Offset) error {
	if s.compacted() {
		return nil
	}
	for _, node := range s.id.Replicas {
		for node != s.id.Node && o.deps.ReadReplica != nil && s.local.LogEnd() < min(end, o.deps.ReplicaEnd) {
			want := local.Range{From: s.local.LogEnd(), To: end}
			var page DiskPage
			var err error
			o.outside(func() { page, err = o.deps.ReadReplica(o.ctx, node, s.id, want) })
			if err != nil {
				return tiers.E(tiers.Other, "open", s.place, "%w", err)
			}
			headers := continuing(page.Records, want, o.lineage)
			if len(headers) == 0 {
				break
			}
			if err := s.appendFollowed(page.Records, headers); err != nil {
				return tiers.E(tiers.StorageFailed, "open", s.place, "append the records of node %d: %w", node, err)
			}
			s.log.Warn("restored lost records from another replica", "node", node,
				"from_offset", want.From, "end_offset", s.local.LogEnd())
		}
	}
	if err := s.local.Sync(); err != nil {
		return tiers.E(tiers.StorageFailed, "open", s.place, "%w", err)
	}
	return nil
}

// continuing returns the leading batches of records that fill want without a gap and belong to a lineage. A
// replica that missed an election can have other records at those offsets, but not in the same leader epoch.
func continuing(records []byte, want local.Range, lineage tiers.Lineage) []batch.Header {
	headers, _ := replication.Check(records, want.From, 0, math.MaxInt32, "") // a corrupt page has none
	end := slices.IndexFunc(headers, func(h batch.Header) bool {
		fits := h.BaseOffset == want.From && h.Next() <= want.To && h.LeaderEpoch == lineage.EpochFor(h.Last())
		want.From = h.Next()
		return !fits
	})
	if end >= 0 {
		return headers[:end]
	}
	return headers
}
