package admin

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestMergedSegmentsKeepGapsTiersAndStates(t *testing.T) {
	const total, missing, trash, firstLocal = 100_000, 777, 5_000, 99_990
	var segments []client.Segment
	for i := range int64(total) {
		seg := client.Segment{Base: i, Next: i + 1, Tier: "remote", State: "copy-finished", Bytes: 10, MaxTimestamp: i}
		switch {
		case i == missing:
			continue
		case i < trash:
			seg.State = "trash"
		case i >= firstLocal:
			seg.Tier = "both"
		}
		segments = append(segments, seg)
	}
	spans, count := mergeSegments(segments), 0
	for _, s := range spans {
		count += s.Count
		if n := s.Next - s.Base; int64(s.Count) != n || s.Bytes != 10*n || s.MaxTimestamp != s.Next-1 {
			t.Errorf("wrong totals: %+v", s)
		}
		for _, border := range []int64{missing, trash, firstLocal} {
			if s.Base < border && border < s.Next {
				t.Errorf("[%d,%d) hides the change at %d", s.Base, s.Next, border)
			}
		}
	}
	if count != len(segments) || len(spans) > mapResolution+3 {
		t.Errorf("%d spans hold %d of %d segments", len(spans), count, len(segments))
	}
	if got := len(mergeSegments(segments[:mapResolution])); got != mapResolution {
		t.Errorf("%d segments became %d spans", mapResolution, got)
	}
}
