package rebuild

// No checksum of a batch covers its base offset or its leader epoch. The next batch exposes a corrupt one, but the last
// batch of a segment without metadata has none. With too high an offset, the segment looks like a rewrite of the
// following ones. With too high an epoch, it seems to discard them.

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
)

// lastBatch follows the batches of a segment.
type lastBatch struct {
	batch.Header
	after, end tiers.Offset // the ends of its predecessor and of itself
}

func (l *lastBatch) add(h batch.Header) { l.Header, l.after, l.end = h, l.end, h.Next() }

// isInPlace reports whether the last batch of f has a credible epoch and offsets. Only a rewrite skips offsets. That
// needs a topic which is compacted or has been rewritten, unless it ends at another segment, and replaces none.
func (r *run) isInPlace(ctx context.Context, found *topicFinds, f *finding, last lastBatch) (bool, error) {
	if last.LeaderEpoch > f.segment.CopierEpoch {
		return false, nil
	}
	if last.BaseOffset == last.after {
		return true, nil
	}
	t := r.topic(found.id)
	compacted, err := r.compactedTopics(func(o control.Topic) bool { return o.ID == t.ID })
	if err != nil {
		return false, err
	}
	rewrites := len(compacted) > 0 || t.Configs[control.Rewritten] != ""
	var aligned, overlaps bool
	var source *finding // of the batch
	for _, o := range found.segments {
		s := o.segment
		if o == f || s.Partition != f.segment.Partition || s.Gen != f.segment.Gen {
			continue
		}
		aligned = aligned || s.Base == last.end || s.End == last.end
		// The end of a segment without metadata is unknown.
		if o.hasLog && o.rowState != tiers.DeleteStarted && s.Base < last.end && last.after < max(s.End, s.Base+1) {
			overlaps = true
			if o.valid && s.End == last.end {
				source = o
			}
		}
	}
	switch {
	case !overlaps:
		return rewrites || aligned, nil
	case rewrites && source != nil && last.Count > 0:
		return r.hasSourceOf(ctx, source.segment, last.Header)
	}
	return rewrites && aligned, nil
}

// hasSourceOf reports whether compaction can have made a batch from one of a segment.
func (r *run) hasSourceOf(ctx context.Context, seg tiers.RemoteSegment, h batch.Header) (has bool, _ error) {
	_, err := partition.ScanRecords(ctx, r.records(), seg, func(s batch.Header) {
		if s.BaseOffset == h.BaseOffset && s.Next() == h.Next() && s.ProducerID == h.ProducerID {
			has = s.CRC == h.CRC || s.Count > h.Count || h.DeleteHorizon()
		}
	})
	return has, err
}
