package plan

import (
	"math"
	"testing"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// The leader of epoch 2 has uploaded [0,10).
func TestMarkersAfter(t *testing.T) {
	seg := tiers.RemoteSegment{End: 10, CopierEpoch: 2}
	for name, test := range map[string]struct {
		first, next tiers.LeaderEpoch
		start       tiers.Offset        // of next
		before      tiers.RemoteSegment // serves the offset before that
		want        LaterMarkers
	}{
		"no later leader":       {1, 2, 5, tiers.RemoteSegment{}, LaterMarkers{math.MaxInt64, false, false}},
		"from its end":          {2, 3, 10, tiers.RemoteSegment{}, LaterMarkers{10, true, false}},
		"after lost offsets":    {2, 3, 12, tiers.RemoteSegment{}, LaterMarkers{12, false, false}},
		"after another upload":  {2, 3, 12, tiers.RemoteSegment{End: 12}, LaterMarkers{12, true, false}},
		"inside a segment":      {2, 3, 12, tiers.RemoteSegment{End: 13}, LaterMarkers{12, false, false}},
		"after its own upload":  {2, 3, 12, tiers.RemoteSegment{End: 12, CopierEpoch: 3}, LaterMarkers{12, false, false}},
		"an older log restored": {1, 3, 12, tiers.RemoteSegment{}, LaterMarkers{12, false, true}},
	} {
		find := func(tiers.Offset) (remoteindex.Piece, bool) {
			return remoteindex.Piece{Segment: test.before}, test.before.End > 0
		}
		lineage := tiers.Lineage{{Epoch: test.first}, {Epoch: test.next, Start: test.start}}
		if got := MarkersAfter(seg, lineage, find); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}
