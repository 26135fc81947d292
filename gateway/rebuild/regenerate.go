package rebuild

// Lost segment metadata is regenerated from the records object. A row, if there is one, supplies
// the range, the checksum and the compaction generation. Without a row the generation is unknown,
// so the object may only fill offsets that no other segment has, or replace segments with a subset
// of their records. Neither can bring back a record that compaction removed from them. The uploads
// of two leaders overlap, so one that fills offsets may also repeat the batches of others.

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/scanner"
)

func (r *run) regenerateMetadata(ctx context.Context, finds []*topicFinds) error {
	r.metadata, r.parts = map[string][]byte{}, map[string]part{}
	for _, found := range finds {
		t := r.topic(found.id)
		if t == nil {
			continue
		}
		bare := slices.DeleteFunc(slices.Clone(found.segments), func(f *finding) bool {
			return f.bare == 0 || !f.inHistoryOf(t)
		})
		// A segment needs its predecessor's producers, and a rewrite is smaller than its source.
		slices.SortFunc(bare, func(a, b *finding) int { return cmp.Or(byBase(a, b), cmp.Compare(b.bare, a.bare)) })
		var again []*finding
		for i, f := range bare {
			if err := r.regenerateWhole(ctx, found, f); err != nil {
				return err
			}
			// It can be compared only with the overlapping segments that have their metadata back.
			if f.scanned && !f.valid && i+1 < len(bare) {
				again = append(again, f)
			}
		}
		for _, f := range again {
			if err := r.regenerateWhole(ctx, found, f); err != nil {
				return err
			}
		}
		if err := r.keepIntactBatches(ctx, t, found); err != nil {
			return err
		}
	}
	return nil
}

// regenerateWhole leaves f unchanged if its records are damaged.
func (r *run) regenerateWhole(ctx context.Context, found *topicFinds, f *finding) error {
	g := regeneration{run: r, topic: r.topic(found.id), found: found, target: f, others: found.finishedBeside(f)}
	if err := g.regenerate(ctx); !scanner.IsDamage(err) {
		return err
	}
	return nil
}

// regeneration restores the metadata of one segment.
type regeneration struct {
	*run
	topic   *control.Topic
	found   *topicFinds
	target  *finding
	others  []*finding                 // the finished segments of the same log
	batches map[tiers.Offset]batchSize // of target, by last offset
	crcs    map[tiers.Offset]uint32    // likewise

	sourceLineage tiers.Lineage // of the damaged segment, if target is a part of one
}

func (g *regeneration) isPart() bool { return g.sourceLineage != nil }

type batchSize struct{ records, bytes int64 }

// regenerate leaves the finding unchanged if its records cannot be placed in the log.
func (g *regeneration) regenerate(ctx context.Context) error {
	f, seg := g.target, g.target.segment
	var before *tiers.RemoteSegment
	if i := slices.IndexFunc(g.others, func(o *finding) bool { return o.valid && o.segment.End == seg.Base }); i >= 0 {
		before = &g.others[i].segment
	}
	producers, err := g.producersAfter(ctx, g.topic.Name, before)
	if err != nil {
		return err
	}
	overlapping, err := g.overlappingProducers(ctx)
	if err != nil {
		return err
	}
	seg.Size, g.batches, g.crcs = f.bare, map[tiers.Offset]batchSize{}, map[tiers.Offset]uint32{}
	last := lastBatch{end: seg.Base}
	m, err := partition.ReplayRecords(ctx, g.records(), seg, producers, func(h batch.Header) {
		last.add(h)
		g.batches[h.Last()], g.crcs[h.Last()] = batchSize{int64(h.Count), h.Size()}, h.CRC
		if known := overlapping[logPosition{h.Next(), h.LeaderEpoch}]; known != nil {
			*producers = *known
		}
	})
	if err == nil && f.rowState != tiers.CopyFinished && !g.isPart() {
		if ok, err := g.isInPlace(ctx, g.found, f, last); !ok {
			return err
		}
	}
	f.scanned = err == nil && f.rowState != tiers.CopyFinished
	if err != nil || m.Segment.End <= g.topic.Partitions[seg.Partition.Index].LogStart {
		return err
	}
	if f.rowState == tiers.CopyFinished {
		if m.Segment.CRC32C != seg.CRC32C || f.bare != f.segment.Size {
			return nil
		}
		m.Segment = seg
	} else if ok, err := g.place(ctx, &m.Segment); !ok {
		return err
	}
	m.Cluster, m.TopicName, m.Producers, m.Lineage = g.state.Cluster, g.topic.Name, producers.Snapshot(), g.lineage(m.Segment)
	encoded, err := remote.EncodeMeta(m)
	if err != nil {
		return tiers.E(tiers.CorruptMessage, "regenerate metadata", remote.MetaKey(seg), "%w", err)
	}
	if g.claimed && g.isPart() {
		if err := g.storePart(ctx, m.Segment); err != nil {
			return err
		}
	}
	if g.claimed {
		if err := g.put(ctx, remote.MetaKey(seg), encoded); err != nil {
			return err
		}
	}
	if g.reader != nil {
		g.metadata[remote.MetaKey(seg)] = encoded
	}
	if !g.isPart() {
		g.report.Note("the metadata of segment [%d,%d) of %s-%d is regenerated from its records: %s",
			seg.Base, m.Segment.End, g.topic.Name, seg.Partition.Index, f.problem)
	} else {
		g.report.Note("offsets [%d,%d) of %s-%d are restored from the intact batches of a damaged segment",
			seg.Base, m.Segment.End, g.topic.Name, seg.Partition.Index)
	}
	if len(producers.Undecided()) > 0 {
		g.report.Note("the transactions that are open at offset %d of %s-%d, from offset %d on, have no "+
			"recorded outcomes: accepting the loss of a gap before its marker aborts one, even if it was committed",
			m.Segment.End, g.topic.Name, seg.Partition.Index, producers.FirstUndecided(m.Segment.End))
	}
	m.Segment.State, m.Segment.MetaSize = tiers.CopyFinished, int64(len(encoded))
	f.segment, f.valid, f.corrupt, f.problem, f.lineage, f.name = m.Segment, true, false, "", m.Lineage, m.TopicName
	return nil
}

// logPosition is the end of a batch in one history.
type logPosition struct {
	end   tiers.Offset
	epoch tiers.LeaderEpoch
}

// overlappingProducers returns the producer state at the end of each segment that holds the target's first offset. It
// has what a replay of the target cannot find: earlier producers, and the outcomes whose markers were never uploaded.
func (g *regeneration) overlappingProducers(ctx context.Context) (map[logPosition]*local.Producers, error) {
	states, base := map[logPosition]*local.Producers{}, g.target.segment.Base
	for _, o := range g.others {
		if !o.valid || o.segment.Base > base || o.segment.End <= base {
			continue
		}
		producers, err := g.producersAfter(ctx, g.topic.Name, &o.segment)
		if err != nil {
			return nil, err
		}
		if producers.Len() > 0 {
			states[logPosition{o.segment.End, o.segment.Epochs.Last()}] = producers
		}
	}
	return states, nil
}

// withRegenerated adds the regenerated metadata to the bucket of a Reading, which may not store it.
type withRegenerated struct {
	remote.Bucket
	metadata map[string][]byte
}

func (b withRegenerated) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	content, ok := b.metadata[key]
	if !ok || r != (remote.Range{}) {
		return b.Bucket.Get(ctx, key, r)
	}
	return io.NopCloser(bytes.NewReader(content)), remote.Object{Key: key, Size: int64(len(content))}, nil
}

// producersAfter returns the producer state at the end of a segment, or an empty one if seg is nil.
func (r *run) producersAfter(ctx context.Context, topic string, seg *tiers.RemoteSegment) (*local.Producers, error) {
	var snapshot []byte
	if seg != nil {
		bucket, key := withRegenerated{r.bucket, r.metadata}, remote.MetaKey(*seg)
		_, _, err := remote.ReadSound(ctx, bucket, key, remote.MaxMetaSize, func(raw []byte) error {
			m, err := remote.DecodeMeta(raw)
			if err == nil {
				snapshot = m.Producers
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	if p, err := local.LoadProducers(topic, snapshot, r.opts.Now()); err == nil {
		return p, nil
	}
	return local.LoadProducers(topic, nil, r.opts.Now())
}

// place completes a segment that has no finished row, and reports whether it belongs to the log.
func (g *regeneration) place(ctx context.Context, seg *tiers.RemoteSegment) (ok bool, err error) {
	seg.CreatedAt = control.Instant(g.opts.Now())
	var sources []*finding
	var later int64 // the highest generation at higher offsets
	for _, o := range g.others {
		if s := o.segment; s.Base >= seg.End {
			later = max(later, s.Generation)
		} else if s.End > seg.Base {
			sources = append(sources, o)
		}
		// Compaction may have removed the batch with which an epoch began.
		if o.valid && o.segment.End >= seg.End && g.agrees(*seg, o.lineage) {
			seg.Epochs = plan.SegmentLineage(o.lineage, seg.Base, seg.End)
		}
	}
	if g.isPart() {
		seg.Epochs = plan.SegmentLineage(g.sourceLineage, seg.Base, seg.End)
	}
	if ok, err := g.extends(ctx, *seg, sources); ok || err != nil || g.isPart() { // a part replaces nothing
		return ok, err
	}
	if len(sources) > 0 && g.topic.Configs[control.Rewritten] != "" {
		return false, nil // its batches do not show whether it has replaced or erased records (CMP-K14)
	}
	// A copy of intact sources is a repeated upload, unless a later rewrite shows that it is a merge.
	needed := len(sources) == 0
	for _, o := range sources {
		s := o.segment
		if !plan.MayRewrite(*seg, s) {
			return false, nil
		}
		subset, smaller, err := g.compare(ctx, o)
		if !subset {
			return false, err
		}
		needed = needed || smaller || !o.valid || s.Generation < later
		seg.Generation = max(seg.Generation, s.Generation+1)
	}
	return needed, nil
}

// extends reports whether seg is an ordinary upload that fills some offsets. Its other batches must be exactly those
// of the sources, unless they are from another leader epoch, about which the judge decides.
func (g *regeneration) extends(ctx context.Context, seg tiers.RemoteSegment, sources []*finding) (bool, error) {
	start, fills := g.topic.Partitions[seg.Partition.Index].LogStart, false
	for last := range g.batches {
		fills = fills || last >= start && !slices.ContainsFunc(sources, func(o *finding) bool {
			return o.segment.Base <= last && last < o.segment.End
		})
	}
	if !fills || slices.ContainsFunc(sources, func(o *finding) bool { return !o.valid }) {
		return false, nil
	}
	for _, o := range sources {
		s, own, theirs := o.segment, maps.Clone(g.crcs), map[tiers.Offset]uint32{}
		_, err := partition.ScanRecords(ctx, g.records(), s, func(h batch.Header) { theirs[h.Last()] = h.CRC })
		unshared := func(last tiers.Offset, _ uint32) bool {
			return last < max(s.Base, seg.Base) || last >= min(s.End, seg.End) ||
				s.Epochs.EpochFor(last) != seg.Epochs.EpochFor(last)
		}
		maps.DeleteFunc(own, unshared)
		maps.DeleteFunc(theirs, unshared)
		if err != nil || !maps.Equal(own, theirs) {
			return false, err
		}
	}
	return true, nil
}

// agrees reports whether l covers seg and has the epoch of each of its batches.
func (g *regeneration) agrees(seg tiers.RemoteSegment, l tiers.Lineage) bool {
	for last := range g.batches {
		if e := l.EpochFor(last); e != tiers.NoEpoch && e != seg.Epochs.EpochFor(last) {
			return false
		}
	}
	return l.EpochFor(seg.End-1) != tiers.NoEpoch
}

// compare reports whether the target has a subset of the records of source, and whether it has fewer.
func (g *regeneration) compare(ctx context.Context, source *finding) (subset, smaller bool, err error) {
	s, counts, total := source.segment, map[tiers.Offset]int64{}, int64(0)
	if source.valid {
		_, err := partition.ScanRecords(ctx, g.bucket, s, func(h batch.Header) { counts[h.Last()], total = int64(h.Count), total+int64(h.Count) })
		if err != nil {
			return false, false, err
		}
	}
	var own batchSize
	for last, b := range g.batches {
		if last < s.Base || last >= s.End {
			continue
		}
		if source.valid && b.records > counts[last] {
			return false, false, nil
		}
		own.records, own.bytes = own.records+b.records, own.bytes+b.bytes
	}
	// Only the row of a deleted source remains. The snapshot with that row marks the source's own
	// sources as deleted, so the target is newer. The size rules out a stray older upload.
	return source.valid || s.Generation == 0 || own.bytes <= s.Size, own.records < total, nil
}

// lineage returns the epochs of the log below the end of seg. It always begins at the log start,
// because a rebuild treats the offsets below a lineage as deleted.
func (g *regeneration) lineage(seg tiers.RemoteSegment) tiers.Lineage {
	if g.isPart() {
		return g.sourceLineage.TruncateEnd(seg.End)
	}
	rows, lineages := make([]tiers.RemoteSegment, len(g.others)), map[tiers.SegmentID]tiers.Lineage{}
	for i, o := range g.others {
		rows[i], lineages[o.segment.ID] = o.segment, o.lineage
	}
	return plan.Uploads{
		Rows: slices.Values(rows), LogStart: g.topic.Partitions[seg.Partition.Index].LogStart,
		Lineage: func(s tiers.RemoteSegment) tiers.Lineage { return lineages[s.ID] },
	}.LineageBelow(seg)
}
