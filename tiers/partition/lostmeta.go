package partition

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// ScanRecords derives segment metadata from the records object of seg, whose Size must be set, and
// calls each for every batch. End and Epochs are those of the batches. The caller adds the names,
// the lineage and the producers. An unusable object is an error of kind CorruptMessage.
func ScanRecords(ctx context.Context, b remote.Bucket, seg tiers.RemoteSegment, each func(batch.Header)) (*remote.SegmentMeta, error) {
	producers, _ := local.LoadProducers("", nil, time.Time{}) // an empty snapshot is valid
	return ReplayRecords(ctx, b, seg, producers, each)
}

// ReplayRecords is ScanRecords that also applies the batches to producers, the state before seg.
func ReplayRecords(
	ctx context.Context, b remote.Bucket, seg tiers.RemoteSegment, producers *local.Producers, each func(batch.Header),
) (*remote.SegmentMeta, error) {
	return upload.Scan(ctx, b, seg, producers, each)
}

// resumeMeta is tailMeta for a local log that is empty or behind. If the metadata object is lost, the log still
// resumes after tail, so that the loss costs only that segment. Its records then show which transactions are open.
func (s *state) resumeMeta(
	o opening, bucket *uploads, tail tiers.RemoteSegment, why string,
) (*remote.SegmentMeta, error) {
	meta, err := s.tailMeta(o, tail, why)
	if !s.id.Leads() || len(s.id.InSync) > 1 {
		return meta, err
	}
	cause := o.gone(tail, err)
	if cause == nil {
		return meta, err
	}
	if s.damage.AddRemote(tail, tiers.NoOffset, cause); err == nil {
		return meta, nil
	}
	log := remoteindex.Truth{Lineage: bucket.LineageBelow(tail), Start: s.id.LogStart, Bound: tail.End}
	if bucket.err != nil {
		return nil, bucket.err
	}
	producers, err := s.producersBefore(o, log, tail.End)
	if err != nil {
		return nil, err
	}
	return &remote.SegmentMeta{Lineage: log.Lineage, Producers: producers.Snapshot()}, nil
}
