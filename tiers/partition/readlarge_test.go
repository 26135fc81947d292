package partition

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestRemoteReadDoesNotDownloadThePreviousBatch(t *testing.T) {
	w := newWorld(t)
	w.config.Local.SegmentBytes = 8 << 20
	d := w.drive()
	defer d.end()
	const size = 300_000
	large := strings.Repeat("x", size)
	d.must(many("a", large), many("b", large), many("c", "d"), many("e", large), many("f", large))
	d.roll()
	d.runAll()
	d.dropLocal(10)
	read := func(from tiers.Offset) {
		t.Helper()
		req := ReadRequest{From: from, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1, MinOne: true}
		res, err := d.Read(t.Context(), req)
		if h, _ := batch.Parse(res.Records); err != nil || !res.Remote || h.BaseOffset != from-from%2 {
			t.Fatalf("offset %d: got the batch at %d, %v", from, h.BaseOffset, err)
		}
	}
	read(8)
	if gets := w.bucket.Calls(memory.OpGet, ""); len(gets) == 0 || gets[0].Off < 2*size {
		t.Errorf("downloads for the last batch: %+v", gets)
	}
	for from := range tiers.Offset(10) {
		read(from)
	}
}
