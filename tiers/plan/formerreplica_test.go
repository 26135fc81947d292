package plan

import (
	"testing"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

func TestFormerReplicaSharesItsCommittedRecords(t *testing.T) {
	same := tiers.Lineage{{Epoch: 1, Start: 0}}
	partsAt := func(o tiers.Offset) tiers.Lineage { return tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 2, Start: o}} }
	former := FormerReplica{Offsets: Range{From: 2, End: 10}, Committed: 8, Lineage: same}
	for name, c := range map[string]struct {
		lineage    tiers.Lineage
		start, end tiers.Offset
		lost       []Range
		shared     Range
		ok         bool
	}{
		"a longer log":            {same, 0, 20, nil, Range{2, 10}, true},
		"a later start":           {same, 5, 20, nil, Range{5, 10}, true},
		"all expired":             {same, 15, 20, nil, Range{15, 15}, true},
		"another tail":            {partsAt(8), 0, 20, nil, Range{2, 8}, true},
		"other committed records": {partsAt(7), 0, 20, nil, Range{2, 7}, false},
		"a shorter log":           {same, 0, 7, nil, Range{2, 7}, false},
		"a loss among them":       {same, 0, 20, []Range{{9, 12}}, Range{2, 10}, false},
		"losses beside them":      {same, 0, 20, []Range{{0, 2}, {10, 12}}, Range{2, 10}, true},
	} {
		shared, ok := former.SharedWith(remoteindex.Truth{Lineage: c.lineage, Start: c.start, Bound: c.end}, c.lost)
		if shared != c.shared || ok != c.ok {
			t.Errorf("%s: got %v, %v; want %v, %v", name, shared, ok, c.shared, c.ok)
		}
	}
}
