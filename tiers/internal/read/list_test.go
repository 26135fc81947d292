package read

import (
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
)

// The special timestamps of a classic topic: the log start in the place of X, the high
// watermark in that of the end of the WAL.
func TestSpecialOffsets(t *testing.T) {
	known := &view.View{
		LogStart: 40, LocalLogStart: 100, RemoteEnd: 120, LastStable: 130, HighWatermark: 140, LogEnd: 150,
		Lineage: tiers.Lineage{{Epoch: 1, Start: 40}, {Epoch: 3, Start: 110}}, Tiered: true,
	}
	for ts, want := range map[int64]string{
		Earliest: "40@-1/1", EarliestLocal: "100@-1/1", Latest: "140@-1/3", LatestTiered: "119@-1/3", EarliestPendingUpload: "120@-1/3",
	} {
		at, err := special(known, ts, ReadUncommitted)
		if got := fmt.Sprintf("%d@%d/%d", at.Offset, at.Timestamp, at.Epoch); err != nil || got != want {
			t.Errorf("%d: %s, %v; want %s", ts, got, err, want)
		}
	}
	if at, err := special(known, Latest, ReadCommitted); err != nil || at.Offset != 130 {
		t.Errorf("read_committed: %+v, %v", at, err)
	}
}
