package recovery

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestOnlyLackingRecordsOfTheHistoryCallForARebuild(t *testing.T) {
	segment := func(base, end tiers.Offset, lineage tiers.Lineage) *remote.SegmentMeta {
		row := tiers.RemoteSegment{Base: base, End: end, Epochs: lineage.Slice(base, end)}
		return &remote.SegmentMeta{Segment: row, Lineage: lineage}
	}
	replaced, current := tiers.Lineage{{Epoch: 1}}, tiers.Lineage{{Epoch: 1}, {Epoch: 2, Start: 15}}
	l := shortfall{start: 10, gaps: []seal.Range{{From: 10, End: 20}}, tail: promotion.Tail{End: 40, Epoch: 2}}
	for name, c := range map[string]struct {
		segment *remote.SegmentMeta
		want    bool
	}{
		"in the gap":                 {segment(15, 20, current), true},
		"across the log start":       {segment(5, 12, replaced), true},
		"in the trash":               {segment(5, 10, replaced), false},
		"a duplicate":                {segment(20, 30, current), false},
		"discarded":                  {segment(15, 20, replaced), false},
		"partly discarded":           {segment(12, 20, replaced), true},
		"the lost tail":              {segment(30, 40, current), true},
		"discarded by the lost tail": {segment(30, 40, replaced), false},
	} {
		if got := l.suppliedBy(c.segment, segment(20, 30, current)); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
