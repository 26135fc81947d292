package controltest

import (
	"errors"
	"iter"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

type segmentRows = iter.Seq2[tiers.RemoteSegment, error]

// testScanState checks that a scan is one consistent view, and that writes do not wait for it.
func testScanState(b *bench) {
	topic := b.topic("t", 2)
	first, second := b.fence(tiers.PartitionID{Topic: topic.ID}), b.fence(tiers.PartitionID{Topic: topic.ID, Index: 1})
	late := b.copied(second, 0)
	b.copied(first, 10)
	b.copied(first, 0)
	want := b.dump()
	var got control.State
	b.must(control.ScanState(b.ctx, b.Store, func(st control.State, segments segmentRows) error {
		got = st
		b.must(b.DeleteStarted(b.ctx, second, late.ID))
		b.copied(b.fence(tiers.PartitionID{Topic: b.topic("u", 1).ID}), 0)
		for s, err := range segments {
			b.must(err)
			got.Segments = append(got.Segments, s)
		}
		return nil
	}))
	equal(b.t, "the scanned state", got, want)

	enough := errors.New("enough")
	err := control.ScanState(b.ctx, b.Store, func(_ control.State, segments segmentRows) error {
		for _, err := range segments {
			b.must(err)
			break
		}
		return enough
	})
	if !errors.Is(err, enough) {
		b.t.Fatalf("ScanState returned %v, want the visitor's error", err)
	}
	equal(b.t, "segments after a scan that ended early", len(b.dump().Segments), 4)
}
