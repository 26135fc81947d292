package rebuild

// A disk that is newer than the bucket may have evicted records which that bucket has only in its WAL. A replica reads
// nothing from the WAL below the start of its local log, so a rebuild in place uploads those records as segments.
// Any rebuild does so for the records of a lost segment whose WAL objects are released, but not deleted yet.

import (
	"context"
	"math"
	"slices"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// salvageBytes is the size at which a segment of salvaged records ends. It is held in memory.
const salvageBytes = 64 << 20

// salvage is a range that only a WAL has, and that may be below the start of a local log.
type salvage struct {
	seal.Range
	id     tiers.PartitionID
	gen    tiers.HistoryGen
	source *wal.Recovery
}

// planSalvage returns the parts of the wanted ranges that source has, and plans their upload.
func (r *run) planSalvage(
	source *wal.Recovery, id tiers.PartitionID, gen tiers.HistoryGen, wanted []seal.Range,
) []seal.Range {
	found := within(wanted, source.Readable(id, gen))
	for _, part := range found {
		r.salvages = append(r.salvages, salvage{part, id, gen, source})
	}
	return found
}

// planReleased returns the parts of the missing offsets that released WAL objects still have, and plans their upload.
// Those objects have the records as they were produced, so they never supply a topic with erasures (CMP-K14),
// or offsets that were given up.
func (r *run) planReleased(
	ctx context.Context, t *control.Topic, p *control.Partition, missing []seal.Range,
) (found []seal.Range, err error) {
	missing = without(missing, []seal.Range{{End: p.Seal.Offset}})
	if len(missing) == 0 || r.reader != nil || t.Configs[control.Rewritten] != "" {
		return nil, nil
	}
	id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
	givenUp := r.givenUp(id, p.Gen)
	if r.released == nil {
		r.released, err = wal.FindReleased(ctx, r.bucket)
	}
	if err != nil {
		return nil, err
	}
	for _, wanted := range without(missing, givenUp) {
		runs, err := r.released.Runs(ctx, id, p.Gen, p.Seal, wanted)
		if err != nil {
			return nil, err
		}
		for _, run := range runs {
			found = append(found, r.planSalvage(run.Source, id, p.Gen, []seal.Range{run.Range})...)
			r.report.Note("offsets %v of %s-%d are restored from WAL objects that were about to be deleted",
				run.Range, t.Name, p.Index)
		}
	}
	return found, nil
}

// evictedBelow returns the offset below which a surviving disk may have evicted the records from the given offset on.
func (r *run) evictedBelow(id tiers.PartitionID, gen tiers.HistoryGen, from tiers.Offset) (end tiers.Offset) {
	switch s := r.opts.Survivor; {
	case r.opts.Held != nil:
		if held := r.opts.Held(id, gen, from); len(held) > 0 {
			end = held[0].From
		}
	case s != nil && s.Err == nil: // without a view of the disks, any record that was uploaded may have left them
		if r.survivingUploads == nil {
			r.survivingUploads = finishedUploads(s.State)
		}
		for _, row := range r.survivingUploads[id] {
			if row.Gen == gen {
				end = max(end, row.End)
			}
		}
	case r.opts.Backup != nil || r.opts.RolledBack != "": // nothing shows how far the later uploads went
		end = math.MaxInt64
	}
	return end
}

// finishedUploads returns the finished rows of the current histories.
func finishedUploads(st control.State) map[tiers.PartitionID][]tiers.RemoteSegment {
	uploads, histories := map[tiers.PartitionID][]tiers.RemoteSegment{}, st.Histories()
	for _, row := range st.Segments {
		if row.State == tiers.CopyFinished && !histories.Doomed(row) {
			uploads[row.Partition] = append(uploads[row.Partition], row)
		}
	}
	return uploads
}

// storeSalvages uploads the salvaged records as segments.
func (r *run) storeSalvages(ctx context.Context) error {
	live := func(s salvage) bool { return s.source == r.wal }
	if r.kept == nil && slices.ContainsFunc(r.salvages, live) { // a corrupt object must not stop the rebuild
		if err := r.wal.Verify(ctx, r.bucket); err != nil {
			return err
		}
	}
	for _, s := range r.salvages {
		for _, s.Range = range within([]seal.Range{s.Range}, s.source.Readable(s.id, s.gen)) {
			if err := r.storeSalvage(ctx, s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *run) storeSalvage(ctx context.Context, s salvage) error {
	for s.From < s.End {
		var records []byte
		for s.From < s.End && len(records) < salvageBytes {
			more, next, err := s.source.ReadLog(ctx, r.bucket, s.id, s.Range)
			if err != nil {
				return err
			}
			records, s.From = append(records, more...), next
		}
		row, err := r.storeSegment(ctx, s, records)
		if err != nil {
			return err
		}
		r.state.Segments = append(r.state.Segments, row)
	}
	return nil
}

// segmentBefore returns a finished segment of a salvage's log that ends at an offset, or nil.
func (r *run) segmentBefore(s salvage, o tiers.Offset) *tiers.RemoteSegment {
	epoch := r.topic(s.id.Topic).Partitions[s.id.Index].Seal.FullLineage().EpochFor(o - 1)
	i := slices.IndexFunc(r.state.Segments, func(row tiers.RemoteSegment) bool {
		return row.End == o && row.Partition == s.id && row.Gen == s.gen && row.State == tiers.CopyFinished &&
			row.Epochs.Last() == epoch
	})
	if i < 0 {
		return nil
	}
	return &r.state.Segments[i]
}

// storeSegment uploads the next records of a salvage, and returns their row.
func (r *run) storeSegment(ctx context.Context, s salvage, records []byte) (row tiers.RemoteSegment, _ error) {
	t := r.topic(s.id.Topic)
	p := t.Partitions[s.id.Index]
	first, err := batch.Parse(records)
	if err != nil {
		return row, err
	}
	producers, err := r.producersAfter(ctx, t.Name, r.segmentBefore(s, first.BaseOffset))
	if err != nil {
		return row, err
	}
	row = tiers.RemoteSegment{
		ID: tiers.SegmentID(uuid.New()), Partition: s.id, Gen: p.Gen, Base: first.BaseOffset, Size: int64(len(records)),
		State: tiers.CopyFinished, CopierEpoch: p.Epoch, Copier: p.Leader, CreatedAt: control.Instant(r.opts.Now()),
	}
	if err := r.put(ctx, remote.SegmentKey(row), records); err != nil {
		return row, err
	}
	m, err := partition.ReplayRecords(ctx, r.bucket, row, producers, func(batch.Header) {})
	if err != nil {
		return row, err
	}
	// A gap may hide the markers. The leader aborts what no WAL decides, once it gives up that gap.
	producers.Decide(s.source.Outcomes(s.id, s.gen, m.Segment.End))
	producers.Decide(r.released.Outcomes(s.id, s.gen, p.Seal, m.Segment.End))
	producers.Decide(r.wal.Outcomes(s.id, s.gen, m.Segment.End))
	m.Cluster, m.TopicName, m.Producers = r.state.Cluster, t.Name, producers.Snapshot()
	m.Lineage = p.Seal.Truth(p.LogStart, m.Segment.End).Lineage
	encoded, err := remote.EncodeMeta(m)
	if err != nil {
		return row, err
	}
	m.Segment.MetaSize = int64(len(encoded))
	return m.Segment, r.put(ctx, remote.MetaKey(row), encoded)
}

func (r *run) put(ctx context.Context, key string, content []byte) error {
	body := remote.WithCRC(remote.BytesBody(content), remote.CRC32C(content))
	_, err := r.bucket.Put(ctx, key, body, remote.PutOptions{})
	return err
}
