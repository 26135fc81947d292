package trash

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Linger is how long a document outlasts its latest use. A removal must store its manifests well within that time.
const Linger = time.Hour

// deleteBatch is the number of segments whose keys fit into one request.
const deleteBatch = 400

// Discard makes all of a topic's trash expire, except what a running restore needs. Collect deletes it.
func (b *Bin) Discard(ctx context.Context, id tiers.TopicID) error {
	if b == nil {
		return nil
	}
	if t, err := b.Topic(ctx, id); err != nil || t.ID.IsZero() {
		return err
	}
	ranges, err := b.Ranges(ctx, id)
	if err != nil {
		return err
	}
	return b.Edit(ctx, id, func(t *Topic) {
		for _, r := range ranges { // a rebuilt document can be older than the manifests
			t.Last = max(t.Last, r.At)
		}
		t.Emptied, t.Freed, t.Revision = t.Last, nil, t.Revision+1
	})
}

// FreeHistory is Discard and Collect for the records that have left the start of a live history. It returns the
// size of the segments that it has deleted, which are those without a row.
func (b *Bin) FreeHistory(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (bytes int64, _ error) {
	ranges, _, err := b.rangesIfAny(ctx, id)
	ranges = slices.DeleteFunc(ranges, func(r Range) bool { return r.Gen != gen || !r.Cause.MovesStart() })
	if err != nil || len(ranges) == 0 {
		return 0, err
	}
	err = b.Edit(ctx, id.Topic, func(t *Topic) {
		for _, r := range ranges {
			t.Last = max(t.Last, r.At)
		}
		if t.Freed == nil {
			t.Freed = map[string]int64{}
		}
		t.Freed[historyKey(id, gen)], t.Revision = t.Last, t.Revision+1
	})
	if err != nil {
		return 0, err
	}
	v, err := b.ViewOf(ctx, Topic{ID: id.Topic})
	if err != nil {
		return 0, err
	}
	deleted := map[tiers.SegmentID]int64{} // several manifests can name a segment
	_, err = b.collectExpired(ctx, v, ranges, func(s tiers.RemoteSegment) { deleted[s.ID] = s.Size })
	for _, size := range deleted {
		bytes += size
	}
	return bytes, err
}

// Collect deletes what has expired of a topic's trash (TRASH-4).
func (b *Bin) Collect(ctx context.Context, of *View) error {
	id := of.ID
	t, err := b.Topic(ctx, id)
	if err != nil || t.ID.IsZero() {
		return err
	}
	ranges, err := b.Ranges(ctx, id)
	if err != nil {
		return err
	}
	v := b.View(t)
	v.stored, v.Held = of.stored, v.Held || of.Held
	left, err := b.collectExpired(ctx, v, ranges, func(tiers.RemoteSegment) {})
	if err != nil {
		return err
	}
	old := v.Now.Add(-Linger).UnixMilli()
	return b.Edit(ctx, id, func(now *Topic) {
		now.Restores = slices.DeleteFunc(now.Restores, func(r Restore) bool { return r.Ended != 0 && r.Ended < old })
		if left+len(now.Restores) == 0 && max(now.Last, now.ShortenedUntil) < old {
			*now = Topic{}
		}
	})
}

// collectExpired returns how many of the manifests remain. It calls deleted for each segment that it deletes.
func (b *Bin) collectExpired(
	ctx context.Context, v *View, ranges []Range, deleted func(tiers.RemoteSegment),
) (left int, err error) {
	for _, r := range ranges {
		gone := false
		if v.Expired(r) && !v.Held {
			gone, err = b.collect(ctx, v, r, deleted)
		}
		if err != nil {
			return 0, err
		}
		if !gone {
			left++
		}
	}
	return left, nil
}

// collect deletes an expired manifest with the objects that only it needed. It leaves those of a corrupt one to
// the sweep.
func (b *Bin) collect(ctx context.Context, v *View, r Range, visit func(tiers.RemoteSegment)) (gone bool, _ error) {
	// Emptying is the remedy for a full bucket, so it cannot wait for unrelated changes to be published. The
	// removal itself is, because rows and catalog entries outlast that.
	allowed := b.host.MayDelete
	if v.emptied(r) {
		allowed = b.host.CheckClaim
	}
	m, err := b.Read(ctx, r)
	if err != nil && tiers.KindOf(err) != tiers.CorruptMessage {
		return false, err
	}
	rows, err := b.o.Store.Segments(ctx, r.Partition, r.Gen)
	deleted := tiers.KindOf(err) == tiers.UnknownTopicOrPartition
	if err != nil && !deleted {
		return false, err
	}
	start := tiers.NoOffset
	if v.Current(r) {
		if deleted { // the bucket does not have the deletion yet
			return false, nil
		}
		start = v.logStart(r)
	}
	segments, pending := m.abandoned(rows, start)
	if segments, err = b.Unkept(ctx, segments); err != nil {
		return false, err
	}
	for some := range slices.Chunk(segments, deleteBatch) {
		var keys []string
		for _, s := range some {
			keys = append(keys, remote.SegmentKey(s), remote.MetaKey(s))
		}
		if err := b.delete(ctx, allowed, keys...); err != nil {
			return false, err
		}
		for _, s := range some {
			visit(s)
		}
		b.o.Log.Debug("deleted segments from the trash", "topic", v.Name, "cause", r.Cause, "segments", len(some))
	}
	if pending {
		return false, nil
	}
	return true, b.delete(ctx, allowed, r.key())
}

// abandoned returns the segments that a log with the given rows and start has given up. start is NoOffset if the
// log no longer exists. pending means that the log is still deleting another one, whose objects it may have spared.
func (m *Manifest) abandoned(rows []tiers.RemoteSegment, start tiers.Offset) (out []tiers.RemoteSegment, pending bool) {
	states := map[tiers.SegmentID]tiers.SegmentState{}
	for _, row := range rows {
		states[row.ID] = row.State
	}
	for _, p := range m.Pieces {
		replaces := func(row tiers.RemoteSegment) bool {
			return row.State == tiers.CopyFinished && row.Base <= max(p.Base, start) && row.End >= p.SegmentEnd
		}
		switch state, hasRow := states[p.ID]; {
		case hasRow:
			pending = pending || state == tiers.DeleteStarted
		case start == tiers.NoOffset || p.SegmentEnd <= start || slices.ContainsFunc(rows, replaces):
			out = append(out, m.Segment(p))
		}
	}
	return out, pending
}

func (b *Bin) delete(ctx context.Context, allowed func(context.Context) error, keys ...string) error {
	if err := allowed(ctx); err != nil {
		return err
	}
	return unavailable(b.o.Bucket.Delete(ctx, keys...))
}
