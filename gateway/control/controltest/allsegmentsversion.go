package controltest

import (
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

func testAllSegmentsVersion(b *bench) {
	version := func(b *bench) string {
		v, err := control.AllSegmentsVersion(b.ctx, control.Forwarder{Store: b.Store})
		b.must(err)
		return v
	}
	if _, ok := b.Store.(control.AllSegmentsVersionStore); !ok {
		equal(b.t, "the version of a store without the method", version(b), "")
		return
	}
	seen := map[string]string{}
	observe := func(after string, err error) {
		b.t.Helper()
		b.must(err)
		v, rows := version(b), show(b.dump().Segments)
		if old, ok := seen[v]; v == "" || ok && old != rows {
			b.t.Fatalf("after %s, version %q stands for %s and for %s", after, v, rows, old)
		}
		seen[v] = rows
		b.must(b.BeginSnapshot(b.ctx))
		_, err = b.Doomed(b.ctx, 1)
		b.must(err)
		equal(b.t, "the version after reads and an unrelated write", version(b), v)
	}
	topic := b.topic("t", 2)
	f, other := b.fence(tiers.PartitionID{Topic: topic.ID}), b.fence(tiers.PartitionID{Topic: topic.ID, Index: 1})
	observe("CreateTopic", nil)
	s := b.segment(f, 0)
	observe("CopyStarted", b.CopyStarted(b.ctx, f, s))
	observe("CopyFinished", b.CopyFinished(b.ctx, f, finished(s)))
	if rewrites, ok := b.Store.(control.RewriteStore); ok {
		merged, rival := b.segment(f, 0), b.segment(f, 0)
		merged.Generation, rival.Generation = 1, 2
		observe("CopyStarted", b.CopyStarted(b.ctx, f, merged))
		observe("CopyStarted", b.CopyStarted(b.ctx, f, rival))
		observe("ReplaceSegments", rewrites.ReplaceSegments(b.ctx, f, finished(merged), []tiers.SegmentID{s.ID}))
		observe("AbortRewrites", rewrites.AbortRewrites(b.ctx, f))
		s = merged
	}
	observe("DeleteStarted", b.DeleteStarted(b.ctx, f, s.ID))
	observe("DeleteFinished", b.DeleteFinished(b.ctx, f, s.ID))
	purged, deleted := b.copied(f, 10), b.copied(other, 0)
	observe("uploads", nil)
	_, err := b.Purge(b.ctx, b.ses, topic.ID, map[int32]tiers.HistoryGen{0: 2})
	observe("Purge", err)
	observe("Buried after Purge", b.Buried(b.ctx, b.ses, purged.ID))
	_, err = b.DeleteTopic(b.ctx, b.ses, topic.ID)
	observe("DeleteTopic", err)
	backup := b.dump()
	observe("Buried after DeleteTopic", b.Buried(b.ctx, b.ses, deleted.ID))
	b = open(b.t, b.e)
	observe("Load", b.Load(b.ctx, backup))
}
