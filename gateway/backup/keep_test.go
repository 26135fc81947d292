package backup

import (
	"testing"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
)

func TestOnlyALaterVersionReplacesADamagedSegment(t *testing.T) {
	segment := func(base, end tiers.Offset, epoch, copier tiers.LeaderEpoch, generation int64) *rebuild.SegmentFacts {
		f := &rebuild.SegmentFacts{Segment: tiers.RemoteSegment{
			ID: tiers.SegmentID(uuid.New()), Gen: 1, Base: base, End: end, Size: 1,
			Epochs: tiers.Lineage{{Epoch: epoch, Start: base}}, CopierEpoch: copier, Generation: generation,
		}}
		f.Lineage = tiers.Lineage{{Epoch: 1, Start: 0}}.Assign(epoch, base)
		return f
	}
	damaged := segment(10, 20, 2, 2, 1)
	for name, c := range map[string]struct {
		other *rebuild.SegmentFacts
		want  bool
	}{
		"its repair":                        {segment(10, 20, 2, 3, 1), true},
		"a rewrite of it":                   {segment(10, 30, 2, 2, 2), true},
		"its source":                        {segment(10, 20, 2, 2, 0), false},
		"a part of it":                      {segment(10, 15, 2, 3, 1), false},
		"its predecessor":                   {segment(0, 10, 1, 3, 1), false},
		"a later leader's other records":    {segment(10, 15, 1, 3, 0), true},
		"an earlier leader's other records": {segment(10, 20, 1, 1, 1), false},
	} {
		replaced := replacedAmong(plan.Evidence{Gen: 1}, []*rebuild.SegmentFacts{c.other}, []*rebuild.SegmentFacts{damaged})
		if got := replaced[damaged.Segment.ID]; got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
