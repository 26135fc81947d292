package partition

// An accepted loss is stored as batches without records that span the lost offsets. Once they are
// in a remote segment, the range survives a rebuild and counts as covered, and consumers skip it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/remote"
)

// copyBytes limits what an opening leader takes from another replica at once.
const copyBytes = 4 << 20

// giveUpTail continues a classic log up to end, although it has lost the records below.
func (s *state) giveUpTail(o opening, end tiers.Offset) (err error) {
	if err := s.salvageUpload(o); err != nil {
		return err
	}
	lost := local.Range{From: s.local.LogEnd(), To: end}
	if lost.From >= lost.To {
		return s.local.Sync()
	}
	if known := s.lostLineage(o); known != nil {
		return s.extendOverLoss(o, known, end, func(gap upload.Gap, resumes tiers.Offset) error {
			if gap.End == end { // the transactions that are open may still continue
				return s.appendGap(gap)
			}
			if resumes == end { // no marker follows that could end the wrong transaction
				resumes = noLimit
			}
			return s.appendGapWithMarkers(gap, resumes)
		})
	}
	lineage := s.local.Lineage()
	o.outside(func() { err = o.deps.recordLoss(o.ctx, s.id, lineage, s.compacted(), lost) })
	if err != nil {
		return err
	}
	s.logGivenUp(lost)
	if len(s.id.Replicas) < 2 || lineage.EpochFor(lost.From) == tiers.NoEpoch {
		return s.local.SkipTo(end)
	}
	// Followers need batches for the lost offsets, or they would not reach the log end and rejoin the ISR.
	for _, gap := range upload.SplitGap(lineage, lost.From, end) {
		if err := s.appendGap(gap); err != nil {
			return err
		}
	}
	return s.local.Sync()
}

// lostLineage returns the leader epochs of the lost tail, or nil. If the checkpoint was lost with it, the best of the
// other replicas supplies them, provided that its log continues this one.
func (s *state) lostLineage(o opening) tiers.Lineage {
	end, own, other := s.local.LogEnd(), s.local.Lineage(), o.deps.ReplicaLineage
	if o.lineage.EpochFor(end) != tiers.NoEpoch {
		return o.lineage
	}
	if o.deps.ReplicaEnd <= end || other.EpochFor(end) < max(own.Last(), 0) {
		return nil
	}
	if end > s.local.LogStart() && end > other[0].Start && other.EpochFor(end-1) != own.EpochFor(end-1) {
		return nil
	}
	return other
}

// fillAcceptedLoss stores the missing ranges of a sealed partition whose loss the operator accepted.
func (s *state) fillAcceptedLoss(o opening, keep bool) error {
	for _, r := range replication.Missing(s.bucketTiers(), s.onDisk(), keep) {
		if !o.deps.accepts(lostRecords(r.From, r.End)) && !s.id.Seal.Accepts(r) {
			continue
		}
		if s.wal.lineage.EpochFor(r.From) == tiers.NoEpoch {
			return tiers.E(tiers.StorageFailed, "", "", "cannot skip lost offset %d because no leader epoch is recorded for it", r.From)
		}
		// A range that follows the local records extends the local log, which keeps those records.
		if disk := s.onDisk(); keep && disk.From < disk.End && r.From == disk.End {
			err := s.extendOverLoss(o, s.wal.lineage, r.End, s.appendGapWithMarkers)
			if err == nil {
				continue
			}
			if !errors.Is(err, errTooFewOffsets) { // only a gap in the bucket can do without markers
				return err
			}
			r.From = s.local.LogEnd()
		}
		if err := s.uploadLoss(o, local.Range{From: r.From, To: r.End}); err != nil {
			return err
		}
	}
	return nil
}

// acceptLacking records the loss of those parts of r that no running replica can supply, and returns them.
func (s *state) acceptLacking(o opening, lineage tiers.Lineage, r local.Range) (gaps []upload.Gap, err error) {
	var losses []AcceptedLoss
	o.outside(func() {
		if losses, err = o.deps.irreparable(o.ctx, s.id, lineage, s.compacted(), r); err == nil {
			err = o.deps.storeLosses(o.ctx, s.id, losses)
		}
	})
	if err != nil {
		return nil, tiers.E(tiers.Other, "", "", "%w", err)
	}
	for _, l := range losses {
		s.logGivenUp(l.Offsets)
		gaps = append(gaps, upload.Gap{From: l.Offsets.From, End: l.Offsets.To, Epoch: l.Epoch})
	}
	return gaps, nil
}

func (s *state) logGivenUp(r local.Range) {
	s.log.Error("skipping lost records because the operator accepted the loss", "from_offset", r.From, "end_offset", r.To)
}

// extendOverLoss continues the local log up to end with the batches of the running replicas, and calls skip for
// the offsets that they lack. A loss has one gap for each epoch, and the records resume after the last.
func (s *state) extendOverLoss(
	o opening, lineage tiers.Lineage, end tiers.Offset, skip func(gap upload.Gap, resumes tiers.Offset) error,
) error {
	gaps, err := s.acceptLacking(o, lineage, local.Range{From: s.local.LogEnd(), To: end})
	if err != nil {
		return err
	}
	for i, gap := range gaps {
		if err := s.copyFromReplicas(o, lineage, gap.From); err != nil {
			return err
		}
		resumes := gap.End
		for _, next := range gaps[i+1:] {
			if next.From == resumes {
				resumes = next.End
			}
		}
		if err := skip(gap, resumes); err != nil {
			return err
		}
	}
	if err := s.copyFromReplicas(o, lineage, end); err != nil {
		return err
	}
	return s.local.Sync()
}

// copyFromReplicas appends the batches below end, all of which the running replicas had a moment ago.
func (s *state) copyFromReplicas(o opening, lineage tiers.Lineage, end tiers.Offset) error {
	for _, span := range upload.SplitGap(lineage, s.local.LogEnd(), end) {
		copies := repair.ReplicaCopies{Replicas: o.deps.otherDisks(s.id), Epoch: span.Epoch}
		for s.local.LogEnd() < span.End {
			want := local.Range{From: s.local.LogEnd(), To: span.End}
			var records []byte
			var err error
			o.outside(func() { records, _, err = copies.Read(o.ctx, want, copyBytes) })
			if len(records) == 0 {
				return tiers.E(tiers.Other, "", "", "copy offset %d from another replica: %w; repeat this command",
					want.From, cmp.Or(err, errors.New("it is no longer available")))
			}
			if first, _ := batch.Parse(records); first.BaseOffset < want.From && want.From == s.local.LogStart() {
				if err := s.local.BeginAt(first.BaseOffset); err != nil { // the log starts inside this batch
					return err
				}
			}
			if err := s.appendStamped(records); err != nil {
				return err
			}
		}
		s.log.Warn("restored lost records from another replica", "from_offset", span.From, "end_offset", span.End)
	}
	return nil
}

var errTooFewOffsets = errors.New("the lost offsets are too few for the markers of the open transactions")

// appendGapWithMarkers begins a gap with the markers that may have been in it. A producer's next marker would
// otherwise decide about its earlier transaction too, so all of them must fit before the records resume.
func (s *state) appendGapWithMarkers(gap upload.Gap, resumes tiers.Offset) error {
	if tiers.Offset(len(s.local.Producers().Open())) > resumes-gap.From {
		return fmt.Errorf("give up offsets [%d,%d): %w; stop the other replicas and repeat this command, which gives up "+
			"their later records too", gap.From, resumes, errTooFewOffsets)
	}
	if err := s.endLostTransactions(gap.End, gap.Epoch); err != nil {
		return err
	}
	if gap.From = s.local.LogEnd(); gap.From == gap.End {
		return nil
	}
	return s.appendGap(gap)
}

// uploadLoss fills r in the bucket with the batches of the running replicas, and gives up the offsets that they lack.
func (s *state) uploadLoss(o opening, r local.Range) error {
	gaps, err := s.acceptLacking(o, s.wal.lineage, r)
	if err != nil {
		return err
	}
	for _, gap := range gaps {
		if err := s.uploadFromReplicas(o, local.Range{From: r.From, To: gap.From}); err != nil {
			return err
		}
		if err := s.uploadGap(o, gap); err != nil {
			return err
		}
		r.From = gap.End
	}
	return s.uploadFromReplicas(o, r)
}

// uploadGap stores the empty batch of a gap, after the abort markers of the transactions that are open before it.
func (s *state) uploadGap(o opening, gap upload.Gap) error {
	before, err := s.producersBefore(o, s.authority().Whole(), gap.From)
	if err != nil {
		return err
	}
	store := func(row tiers.RemoteSegment, f *local.SegmentFiles) error {
		return s.uploadWhileOpening(o, s.authority().Lineage, row, f)
	}
	return gap.Store(before, store)
}

// uploadFromReplicas uploads the offsets of r, all of which the running replicas had a moment ago.
func (s *state) uploadFromReplicas(o opening, r local.Range) error {
	v := &view.View{Files: view.NewFiles(s.local.Snapshot()), Authority: s.authority()}
	defer v.Files.Drop()
	store := func(row tiers.RemoteSegment, f *local.SegmentFiles) error {
		return s.uploadWhileOpening(o, s.authority().Lineage, row, f)
	}
	return repair.CopyFromReplicas(o.ctx, v, r, o.deps.otherDisks(s.id), s.newID, store)
}

// appendGap gives a gap a segment of its own, by which view.IsGap recognizes it.
func (s *state) appendGap(gap upload.Gap) error {
	if err := s.local.Roll(); err != nil {
		return err
	}
	if err := s.appendStamped(gap.Batch()); err != nil {
		return err
	}
	return s.local.Roll()
}

// uploadWhileOpening adds a remote segment with the offsets and epochs of like. If like is a row of the index, the new
// segment replaces it. If the upload fails, so does Open.
func (s *state) uploadWhileOpening(
	o opening, lineage tiers.Lineage, like tiers.RemoteSegment, f *local.SegmentFiles,
) (err error) {
	a := attempt{Segment: s.newSegment(like, lineage), fence: s.fence()}
	a.Row = upload.Replacing(a.Row, like)
	if old, ok := s.index().Get(like.ID); ok && old.End > like.End { // it ends with discarded records
		a.replaces = []tiers.SegmentID{old.ID}
	}
	o.outside(func() {
		if err = o.deps.Registry.CopyStarted(o.ctx, a.fence, a.Row); err == nil {
			err = a.Put(o.ctx, o.deps.Cache.Bucket(), f)
		}
		if err == nil {
			err = a.finishRows(o.ctx, o.deps.Registry)
		}
	})
	if err != nil {
		return err
	}
	return s.catalog.Add(a.Row, a.replaces...)
}

// StoreLostRange records in the bucket that the offsets of m.Segment are given up, for a partition
// that has no owner. m provides the identity and the lineage. It returns the rows to register.
//
// Deprecated: Use StoreLoss, which also ends the transactions that are open before the offsets.
func StoreLostRange(ctx context.Context, b remote.Bucket, m remote.SegmentMeta, newID func() tiers.SegmentID) (rows []tiers.RemoteSegment, err error) {
	log := opentxn.Cached(nil, nil, remoteindex.Truth{})
	log.Bucket = b
	return StoreLoss(ctx, log, m, newID)
}

// StoreLoss records in the bucket of a log that the offsets of m.Segment are given up, for a partition that has no
// owner. m provides the identity and the lineage. It returns the rows to register.
func StoreLoss(
	ctx context.Context, log opentxn.Log, m remote.SegmentMeta, newID func() tiers.SegmentID,
) ([]tiers.RemoteSegment, error) {
	before, err := log.ProducersAt(ctx, m.Segment.Base)
	if err != nil {
		return nil, err
	}
	return upload.StoreGap(ctx, log.Bucket, m, before, newID)
}
