package trash

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Emptying is the remedy for a full bucket, so none of it depends on a write there.

// publishTimeout limits the attempt to record in the bucket that trash was emptied.
const publishTimeout = 5 * time.Second

// Discard makes a topic's removals expire, up to the newest of the ranges. Collect deletes their objects, except
// those that a running restore needs.
func (b *Bin) Discard(ctx context.Context, ranges []Range) error {
	return b.discard(ctx, ranges, func(t *Topic, at int64) { t.Emptied = max(t.Emptied, at) })
}

// DiscardAll is Discard for a deleted topic. It includes the manifests that are still being stored.
func (b *Bin) DiscardAll(ctx context.Context, pending Range) error {
	return b.discard(ctx, []Range{pending}, func(t *Topic, _ int64) { t.Emptied = t.Last })
}

func (b *Bin) discard(ctx context.Context, ranges []Range, mark func(t *Topic, at int64)) error {
	if len(ranges) == 0 {
		return nil
	}
	newest := slices.MaxFunc(ranges, func(a, b Range) int { return cmp.Compare(a.At, b.At) })
	return b.Edit(ctx, newest.Partition.Topic, func(t *Topic) {
		t.Last, t.Revision = max(t.Last, newest.At), t.Revision+1 // a rebuilt document can be older than the manifests
		mark(t, newest.At)
	})
}

// TryPublish is Publish after a Discard, whose deletions a backup would otherwise report as losses.
func (b *Bin) TryPublish(ctx context.Context, id tiers.TopicID) {
	if b != nil {
		ctx, cancel := context.WithTimeout(ctx, publishTimeout)
		defer cancel()
		_ = b.Publish(ctx, id) // any later snapshot has the document too
	}
}

// FreeTopic discards all of a topic's trash, and returns its segments for the caller to delete.
func (b *Bin) FreeTopic(ctx context.Context, id tiers.TopicID) ([]tiers.RemoteSegment, error) {
	ranges, _, err := b.listIfAny(ctx, id, topicPrefix(id))
	if err = cmp.Or(err, b.Discard(ctx, ranges)); err != nil {
		return nil, err
	}
	return b.segments(ctx, ranges)
}

// FreeHistory is FreeTopic for the records that have left the start of a live history. The segments include
// those of failed removals, so the caller must spare the ones above the log start.
func (b *Bin) FreeHistory(
	ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen,
) ([]tiers.RemoteSegment, error) {
	ranges, _, err := b.listIfAny(ctx, id.Topic, PartitionPrefix(id))
	if err != nil {
		return nil, err
	}
	ranges = slices.DeleteFunc(ranges, func(r Range) bool { return r.Gen != gen })
	err = b.discard(ctx, ranges, func(t *Topic, at int64) {
		if t.Freed == nil {
			t.Freed = map[string]int64{}
		}
		t.Freed[historyKey(id, gen)] = at
	})
	if err != nil {
		return nil, err
	}
	return b.segments(ctx, ranges)
}

// Pinned returns the segments of a topic that running restores need.
func (b *Bin) Pinned(ctx context.Context, id tiers.TopicID) ([]tiers.RemoteSegment, error) {
	if b == nil {
		return nil, nil
	}
	t, err := b.Topic(ctx, id)
	if err != nil || !slices.ContainsFunc(t.Restores, func(r Restore) bool { return r.Ended == 0 }) {
		return nil, err
	}
	ranges, err := b.Ranges(ctx, id)
	if err != nil {
		return nil, err
	}
	v := b.View(t)
	return b.segments(ctx, slices.DeleteFunc(ranges, func(r Range) bool { return r.Cause != Restoring || v.Expired(r) }))
}
