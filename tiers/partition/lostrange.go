package partition

// An accepted loss is stored as batches without records that span the lost offsets. Once they are
// in a remote segment, the range survives a rebuild and counts as covered, and consumers skip it.

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// fillAcceptedLoss stores the missing ranges whose loss the operator accepted.
func (s *state) fillAcceptedLoss(o opening, keep bool) error {
	for _, r := range replication.Missing(s.bucketTiers(), s.onDisk(), keep) {
		if !o.deps.AcceptLoss && !s.id.Seal.Accepts(r) {
			continue
		}
		s.log.Error("skipping lost records because the operator accepted the loss", "from_offset", r.From, "end_offset", r.End)
		lost := local.Range{From: r.From, To: r.End}
		// A range that follows the local records extends the local log, which keeps those records.
		disk := s.onDisk()
		extend := keep && disk.From < disk.End && r.From == disk.End
		if s.wal.lineage.EpochFor(r.From) == tiers.NoEpoch {
			return tiers.E(tiers.StorageFailed, "", "", "cannot skip lost offset %d because no leader epoch is recorded for it", r.From)
		}
		if extend {
			if err := s.endLostTransactions(r.End); err != nil {
				return err
			}
			r.From = s.local.LogEnd()
		}
		for _, l := range upload.SplitGap(s.wal.lineage, r.From, r.End) {
			var err error
			if extend {
				err = s.appendGap(l)
			} else {
				err = s.uploadGap(o, l)
			}
			if err != nil {
				return err
			}
		}
		if err := s.local.Sync(); err != nil {
			return err
		}
		if err := s.recordLoss(o, s.wal.lineage, lost); err != nil {
			return err
		}
	}
	return nil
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

// uploadGap adds a remote segment for a gap while the partition opens. If it fails, so does Open.
func (s *state) uploadGap(o opening, gap upload.Gap) (err error) {
	seg, fence := s.newSegment(gap.Row(tiers.RemoteSegment{}), s.authority().Lineage), s.fence()
	o.outside(func() {
		if err = o.deps.Registry.CopyStarted(o.ctx, fence, seg.Row); err == nil {
			err = seg.Put(o.ctx, o.deps.Cache.Bucket(), gap.Files())
		}
		if err == nil {
			err = o.deps.Registry.CopyFinished(o.ctx, fence, seg.Row)
		}
	})
	if err != nil {
		return err
	}
	return s.catalog.Add(seg.Row)
}

// StoreLostRange records in the bucket that the offsets of m.Segment are given up, for a partition
// that has no owner. m provides the identity and the lineage. It returns the rows to register.
func StoreLostRange(ctx context.Context, b remote.Bucket, m remote.SegmentMeta, newID func() tiers.SegmentID) (rows []tiers.RemoteSegment, err error) {
	return upload.StoreGap(ctx, b, m, newID)
}
