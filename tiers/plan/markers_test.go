package plan

import (
	"testing"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// The leader of epoch 3 has uploaded [0,10), which records a marker at offset 14.
func TestJudgeMarker(t *testing.T) {
	const unknown = tiers.NoEpoch
	seg, none := tiers.RemoteSegment{End: 10, CopierEpoch: 3}, tiers.RemoteSegment{}
	upload, own := tiers.RemoteSegment{End: 12}, tiers.RemoteSegment{End: 12, CopierEpoch: 4}
	for name, test := range map[string]struct {
		marker, first tiers.LeaderEpoch   // the epochs of the marker and of the log's first records
		later, end    tiers.Offset        // where epoch 4 begins, or 0, and the log ends
		before        tiers.RemoteSegment // serves the offset before epoch 4
		want          MarkerVerdict
	}{
		"no later leader":        {2, 2, 0, 20, none, MarkerVerdict{}},
		"an idle uploader":       {2, 2, 15, 20, none, MarkerVerdict{}},
		"beyond the known log":   {2, 1, 0, 10, none, MarkerVerdict{}},
		"a leader from its end":  {2, 2, 10, 20, none, MarkerVerdict{true, 10, true, 0}},
		"after lost offsets":     {2, 2, 12, 20, none, MarkerVerdict{true, 12, false, 0}},
		"after another upload":   {2, 2, 12, 20, upload, MarkerVerdict{true, 12, true, 0}},
		"after its own upload":   {2, 2, 12, 20, own, MarkerVerdict{true, 12, false, 0}},
		"inside a segment":       {2, 2, 11, 20, upload, MarkerVerdict{true, 11, false, 0}},
		"a longer older log":     {2, 1, 15, 20, none, MarkerVerdict{true, 10, false, 15}},
		"a shorter older log":    {2, 1, 12, 20, none, MarkerVerdict{true, 12, false, 12}},
		"only an older log":      {2, 1, 0, 20, none, MarkerVerdict{true, 10, false, 20}},
		"unknown, and followed":  {unknown, 1, 15, 20, none, MarkerVerdict{OlderEnd: 15}},
		"unknown, and overtaken": {unknown, 1, 14, 20, none, MarkerVerdict{true, 14, false, 14}},
	} {
		find := func(tiers.Offset) (remoteindex.Piece, bool) {
			return remoteindex.Piece{Segment: test.before}, test.before.End > 0
		}
		log := remoteindex.Truth{Lineage: tiers.Lineage{{Epoch: test.first}}, Bound: test.end}
		if test.later > 0 {
			log.Lineage = append(log.Lineage, tiers.EpochStart{Epoch: 4, Start: test.later})
		}
		if got := JudgeMarker(Marker{14, test.marker}, seg, log, find); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}
