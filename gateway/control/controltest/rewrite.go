package controltest

import (
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

func testRewrites(b *bench) {
	store, ok := b.Store.(control.RewriteStore)
	if !ok {
		b.t.Skip("the store does not implement control.RewriteStore")
	}
	f := b.fence(tiers.PartitionID{Topic: b.topic("t", 1).ID})
	first, second, outside := b.copied(f, 0), b.copied(f, 1000), b.copied(f, 2000)
	start := func(generation int64) tiers.RemoteSegment {
		s := b.segment(f, 0)
		s.End, s.Generation = second.End, generation
		b.must(b.CopyStarted(b.ctx, f, s))
		return finished(s)
	}
	merged, rival, upload := start(1), start(2), start(0)
	sources, stale := []tiers.SegmentID{first.ID, second.ID}, f
	stale.Epoch++
	b.unchanged("rejected replacements", func() {
		b.rejected(store.ReplaceSegments(b.ctx, stale, merged, sources), tiers.StaleFence)
		b.rejected(store.AbortRewrites(b.ctx, stale), tiers.StaleFence)
		b.rejected(store.ReplaceSegments(b.ctx, f, merged, []tiers.SegmentID{first.ID, outside.ID}), tiers.Conflict)
		b.rejected(store.ReplaceSegments(b.ctx, f, merged, []tiers.SegmentID{first.ID, {0xff}}), tiers.Conflict)
		b.rejected(store.ReplaceSegments(b.ctx, f, upload, sources), tiers.Conflict)
	})
	b.must(store.ReplaceSegments(b.ctx, f, merged, sources))
	b.unchanged("repeated replacements", func() {
		b.must(store.ReplaceSegments(b.ctx, f, merged, sources))
		b.rejected(store.ReplaceSegments(b.ctx, f, rival, sources), tiers.Conflict)
	})
	b.must(store.AbortRewrites(b.ctx, f))
	b.rejected(store.ReplaceSegments(b.ctx, f, rival, []tiers.SegmentID{merged.ID}), tiers.Conflict)
	states := map[tiers.SegmentID]tiers.SegmentState{}
	for _, s := range b.segments(f.Partition) {
		if states[s.ID] = s.State; s.ID == merged.ID {
			equal(b.t, "the rewritten segment", s, merged)
		}
	}
	equal(b.t, "states", states, map[tiers.SegmentID]tiers.SegmentState{
		first.ID: tiers.DeleteStarted, second.ID: tiers.DeleteStarted, rival.ID: tiers.DeleteStarted,
		merged.ID: tiers.CopyFinished, outside.ID: tiers.CopyFinished, upload.ID: tiers.CopyStarted,
	})
}
