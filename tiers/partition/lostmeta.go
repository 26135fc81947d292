package partition

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// ScanRecords derives segment metadata from the records object of seg, whose Size must be set, and
// calls each for every batch. End and Epochs are those of the batches. The caller adds the names,
// the lineage and the producers. An unusable object is an error of kind CorruptMessage.
func ScanRecords(ctx context.Context, b remote.Bucket, seg tiers.RemoteSegment, each func(batch.Header)) (*remote.SegmentMeta, error) {
	transactional := false
	seg.Epochs = nil
	f, err := local.IndexRecords(objectReader(ctx, b, seg), seg.Size, seg.Base, func(h batch.Header) {
		if len(seg.Epochs) == 0 || h.LeaderEpoch != seg.Epochs.Last() {
			seg.Epochs = append(seg.Epochs, tiers.EpochStart{Epoch: h.LeaderEpoch, Start: h.BaseOffset})
		}
		transactional = transactional || h.Transactional()
		each(h)
	})
	if err != nil {
		return nil, err
	}
	switch {
	case transactional:
		return nil, tiers.E(tiers.CorruptMessage, "scan records", remote.SegmentKey(seg), "cannot rebuild the segment metadata: the segment object has transactional batches")
	case len(seg.Epochs) == 0:
		return nil, tiers.E(tiers.CorruptMessage, "scan records", remote.SegmentKey(seg), "cannot rebuild the segment metadata: the segment object has no batch with a leader epoch")
	case seg.Epochs.Valid() != nil:
		return nil, tiers.E(tiers.CorruptMessage, "scan records", remote.SegmentKey(seg), "cannot rebuild the segment metadata: the leader epochs of its batches are negative or out of order")
	}
	seg.Epochs[0].Start, seg.End, seg.MaxTimestamp = seg.Base, f.Segment.Next, f.Segment.MaxTimestamp
	sums, err := sumRecords(f.Log, seg.Size, batchWalk{next: seg.Base, end: seg.End, lineage: seg.Epochs})
	if err != nil {
		return nil, err
	}
	seg.CRC32C = sums.whole
	return &remote.SegmentMeta{Segment: seg, ChunkCRC: sums.chunks, ChunkTimes: sums.times, OffsetIndex: f.OffsetIndex, TimeIndex: f.TimeIndex}, nil
}

// resumeMeta is tailMeta for an empty local log. If the metadata object is lost, the log still
// resumes after tail, without producer state, so that the loss costs only that segment.
func (s *state) resumeMeta(o opening, tail tiers.RemoteSegment) (*remote.SegmentMeta, error) {
	meta, err := s.tailMeta(o, tail, "cannot determine the next offset of an empty local log")
	if o.deps.Cache == nil || !s.id.Leads() || len(s.id.InSync) > 1 || err != nil && !objectFault(err) {
		return meta, err
	}
	var cause error
	if o.outside(func() { cause = verifyCopy(o.ctx, o.deps.Cache.Bucket(), tail) }); !errors.Is(cause, errGone) {
		return meta, err
	}
	if s.damage.addRemote(tail, tiers.NoOffset, cause); err == nil {
		return meta, nil
	}
	return &remote.SegmentMeta{Lineage: plan.LineageOf(s.rowList(), s.id.LogStart).TruncateEnd(tail.End)}, nil
}
