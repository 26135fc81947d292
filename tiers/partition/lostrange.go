package partition

// An accepted loss is stored as batches without records that span the lost offsets. Once they are
// in a remote segment, the range survives a rebuild and counts as covered, and consumers skip it.

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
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
		s.log.Error("skipping lost records because the operator accepted the loss", "from_offset", r.From, "end_offset", r.End)
		// A range that follows the local records extends the local log, which keeps those records.
		disk := s.onDisk()
		extend := keep && disk.From < disk.End && r.From == disk.End
		if s.wal.lineage.EpochFor(r.From) == tiers.NoEpoch {
			return tiers.E(tiers.StorageFailed, "", "", "cannot skip lost offset %d because no leader epoch is recorded for it", r.From)
		}
		for _, l := range splitLost(s.wal.lineage, r.From, r.End) {
			var err error
			if extend {
				err = cmp.Or(s.appendStamped(l.batch()), s.local.Roll())
			} else {
				err = s.uploadGap(o, l)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// uploadGap adds a remote segment for l while the partition opens.
func (s *state) uploadGap(o opening, l lostRange) (err error) {
	a := attempt{fence: s.fence(), lineage: s.authority().lineage.TruncateEnd(l.end), cluster: s.cluster, name: s.id.Name}
	a.seg = l.segment(tiers.RemoteSegment{
		ID: s.newID(), Partition: s.id.ID, Gen: s.id.Gen, State: tiers.CopyStarted, CopierEpoch: s.id.Epoch, Copier: s.id.Node, CreatedAt: s.now().UTC(),
	})
	if o.outside(func() { err = a.uploadNow(o.ctx, o.deps, l.files()) }); err != nil {
		return err
	}
	a.seg.State = tiers.CopyFinished
	s.onCopied(a.seg)
	return nil
}

func (a *attempt) uploadNow(ctx context.Context, d Deps, f *local.SegmentFiles) error {
	if err := d.Registry.CopyStarted(ctx, a.fence, a.seg); err != nil {
		return err
	}
	if err := a.uploadFiles(ctx, d.Cache.Bucket(), f); err != nil {
		return err
	}
	return d.Registry.CopyFinished(ctx, a.fence, a.seg)
}

// lostRange is a run of lost offsets that one batch can span.
type lostRange struct {
	from, end tiers.Offset
	epoch     tiers.LeaderEpoch
}

// splitLost splits [from, end) at epoch boundaries and at the limit of a batch.
func splitLost(l tiers.Lineage, from, end tiers.Offset) (out []lostRange) {
	for from < end {
		to := min(end, from+math.MaxInt32)
		if i := slices.IndexFunc(l, func(e tiers.EpochStart) bool { return e.Start > from }); i >= 0 {
			to = min(to, l[i].Start)
		}
		out, from = append(out, lostRange{from, to, l.EpochFor(from)}), to
	}
	return out
}

func (l lostRange) batch() []byte { return batch.Gap(l.from, l.end, l.epoch) }

func (l lostRange) files() *local.SegmentFiles {
	b := l.batch()
	return &local.SegmentFiles{Log: bytes.NewReader(b), Segment: local.Segment{Size: int64(len(b)), MaxTimestamp: -1}}
}

// segment returns seg with the offsets and the epoch of l.
func (l lostRange) segment(seg tiers.RemoteSegment) tiers.RemoteSegment {
	seg.Base, seg.End, seg.Epochs, seg.MaxTimestamp = l.from, l.end, tiers.Lineage{{Epoch: l.epoch, Start: l.from}}, -1
	return seg
}

// StoreLostRange records in the bucket that the offsets of m.Segment are given up, for a partition
// that has no owner. m provides the identity and the lineage. It returns the rows to register.
func StoreLostRange(ctx context.Context, b remote.Bucket, m remote.SegmentMeta, newID func() tiers.SegmentID) (rows []tiers.RemoteSegment, err error) {
	for _, l := range splitLost(m.Lineage, m.Segment.Base, m.Segment.End) {
		a := attempt{seg: l.segment(m.Segment), lineage: m.Lineage.TruncateEnd(l.end), cluster: m.Cluster, name: tiers.TopicPartition{Topic: m.TopicName, Partition: m.Segment.Partition.Index}}
		a.seg.ID, a.seg.State = newID(), tiers.CopyFinished
		if err := a.uploadFiles(ctx, b, l.files()); err != nil {
			return nil, err
		}
		rows = append(rows, a.seg)
	}
	return rows, nil
}
