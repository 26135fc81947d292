package partition

// An accepted loss is stored as batches without records that span the lost offsets. Once they are
// in a remote segment, the range survives a rebuild and counts as covered, and consumers skip it.

import (
	"bytes"
	"cmp"
	"context"
	"math"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// missingRanges returns the offsets of a sealed partition that are in no tier. The local log counts
// only if it is kept.
func (s *state) missingRanges(keep bool) (missing []seal.Range) {
	t, disk := s.bucketTiers(), s.onDisk()
	holes := t.Missing(t.WALStart())
	if !keep || disk.From >= disk.End {
		return holes
	}
	for _, h := range holes {
		for _, r := range []seal.Range{{From: h.From, End: min(h.End, disk.From)}, {From: max(h.From, disk.End), End: h.End}} {
			if r.From < r.End {
				missing = append(missing, r)
			}
		}
	}
	return missing
}

// fillAcceptedLoss stores the missing ranges whose loss the operator accepted.
func (s *state) fillAcceptedLoss(o opening, keep bool) error {
	for _, r := range s.missingRanges(keep) {
		if !o.deps.AcceptLoss && !s.id.Seal.Accepts(r) {
			continue
		}
		s.log.Error("giving up lost records, as the operator accepted", "from", r.From, "end", r.End)
		// A range that follows the local records extends the local log, which keeps those records.
		disk := s.onDisk()
		extend := keep && disk.From < disk.End && r.From == disk.End
		for from := r.From; from < r.End; {
			epoch := s.wal.lineage.EpochFor(from)
			_, end, _ := s.wal.lineage.EndFor(epoch, r.End)
			end = min(end, r.End, from+math.MaxInt32)
			var err error
			switch {
			case end <= from:
				err = tiers.E(tiers.StorageFailed, "", "", "offset %d has no recorded leader epoch", from)
			case extend:
				err = cmp.Or(s.appendStamped(batch.Gap(from, end, epoch)), s.local.Roll())
			default:
				err = s.uploadGap(o, from, end, epoch)
			}
			if err != nil {
				return err
			}
			from = end
		}
	}
	return nil
}

// uploadGap adds a remote segment without records for the offsets [from, end) of one leader epoch.
func (s *state) uploadGap(o opening, from, end tiers.Offset, epoch tiers.LeaderEpoch) (err error) {
	a := attempt{fence: s.fence(), lineage: s.authority().lineage.TruncateEnd(end), cluster: s.cluster, name: s.id.Name}
	a.seg = tiers.RemoteSegment{
		ID: s.newID(), Partition: s.id.ID, Gen: s.id.Gen, Base: from, End: end, Epochs: tiers.Lineage{{Epoch: epoch, Start: from}},
		State: tiers.CopyStarted, CopierEpoch: s.id.Epoch, Copier: s.id.Node, CreatedAt: s.now().UTC(), MaxTimestamp: -1,
	}
	if o.outside(func() { err = a.uploadBatch(o.ctx, o.deps, batch.Gap(from, end, epoch)) }); err != nil {
		return err
	}
	a.seg.State = tiers.CopyFinished
	s.onCopied(a.seg)
	return nil
}

func (a *attempt) uploadBatch(ctx context.Context, d Deps, b []byte) error {
	if err := d.Registry.CopyStarted(ctx, a.fence, a.seg); err != nil {
		return err
	}
	f := &local.SegmentFiles{Log: bytes.NewReader(b), Segment: local.Segment{Size: int64(len(b)), MaxTimestamp: -1}}
	if err := a.uploadFiles(ctx, d.Cache.Bucket(), f); err != nil {
		return err
	}
	return d.Registry.CopyFinished(ctx, a.fence, a.seg)
}
