package controltest

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// segmentsVersion reads the version as a partition does, through its registry.
func (b *bench) segmentsVersion(p tiers.PartitionID, gen tiers.HistoryGen) string {
	b.t.Helper()
	registry := control.RegistryOf(b.Store, b.ses, nil).(interface {
		SegmentsVersion(context.Context, tiers.PartitionID, tiers.HistoryGen) (string, error)
	})
	version, err := registry.SegmentsVersion(b.ctx, p, gen)
	b.must(err)
	return version
}

func testSegmentsVersion(b *bench) {
	topic := b.topic("t", 2)
	p := tiers.PartitionID{Topic: topic.ID}
	f := b.fence(p)
	if b.segmentsVersion(p, 1) == "" {
		b.t.Skip("the store has no SegmentsVersion method")
	}
	seen := map[string]string{}
	observe := func(b *bench, after string, err error) {
		b.t.Helper()
		b.must(err)
		for _, gen := range []tiers.HistoryGen{1, 2} {
			version := b.segmentsVersion(p, gen)
			rows, err := b.Segments(b.ctx, p, gen)
			b.must(err)
			if old, ok := seen[version]; version == "" || ok && old != show(rows) {
				b.t.Fatalf("after %s, version %q stands for %s and for %s", after, version, show(rows), old)
			}
			seen[version] = show(rows)
		}
	}
	observe(b, "CreateTopic", nil)
	s := b.segment(f, 0)
	observe(b, "CopyStarted", b.CopyStarted(b.ctx, f, s))
	backup := b.dump()
	observe(b, "CopyFinished", b.CopyFinished(b.ctx, f, finished(s)))

	idle := b.segmentsVersion(p, 1)
	b.copied(b.fence(tiers.PartitionID{Topic: topic.ID, Index: 1}), 0)
	_, err := b.RaiseLogStart(b.ctx, f, 1)
	b.must(err)
	equal(b.t, "the version after unrelated changes", b.segmentsVersion(p, 1), idle)

	if rewrites, ok := b.Store.(control.RewriteStore); ok {
		merged, rival := b.segment(f, 0), b.segment(f, 0)
		merged.Generation, rival.Generation = 1, 2
		observe(b, "CopyStarted", b.CopyStarted(b.ctx, f, merged))
		observe(b, "CopyStarted", b.CopyStarted(b.ctx, f, rival))
		observe(b, "ReplaceSegments", rewrites.ReplaceSegments(b.ctx, f, finished(merged), []tiers.SegmentID{s.ID}))
		observe(b, "AbortRewrites", rewrites.AbortRewrites(b.ctx, f))
		s = merged
	}
	observe(b, "DeleteStarted", b.DeleteStarted(b.ctx, f, s.ID))
	observe(b, "DeleteFinished", b.DeleteFinished(b.ctx, f, s.ID))
	purged := b.copied(f, 10)
	observe(b, "an upload", nil)
	_, err = b.Purge(b.ctx, b.ses, topic.ID, map[int32]tiers.HistoryGen{0: 2})
	observe(b, "Purge", err)
	observe(b, "Buried", b.Buried(b.ctx, b.ses, purged.ID))
	_, err = b.DeleteTopic(b.ctx, b.ses, topic.ID)
	b.must(err)
	equal(b.t, "the version of a deleted partition", b.segmentsVersion(p, 1), "")

	rebuilt := open(b.t, b.e)
	observe(rebuilt, "Load", rebuilt.Load(b.ctx, backup))
	for rebuilt.n = b.n; rebuilt.n < b.n+8; {
		observe(rebuilt, "an upload after Load", rebuilt.CopyStarted(b.ctx, f, rebuilt.segment(f, 10)))
	}
}
