package view

import (
	"testing"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Verify skips the segments that serve nothing, so it would never find the loss of such a segment.
func TestSegmentServesItsMiddleBetweenTwoOthers(t *testing.T) {
	lineage := tiers.Lineage{{Epoch: 0, Start: 0}, {Epoch: 1, Start: 4}, {Epoch: 2, Start: 8}}
	var rows []tiers.RemoteSegment
	for i, r := range [][2]tiers.Offset{{0, 4}, {2, 10}, {8, 12}, {1, 3}} {
		rows = append(rows, tiers.RemoteSegment{
			ID: tiers.SegmentID{byte(i + 1)}, Gen: 1, Base: r[0], End: r[1], State: tiers.CopyFinished, Size: 1, MetaSize: 1,
			Epochs: plan.SegmentLineage(lineage, r[0], r[1]),
		})
	}
	index, err := remoteindex.New(tiers.PartitionID{}, 1, rows)
	if err != nil {
		t.Fatal(err)
	}
	v := &View{Index: index, Lineage: lineage, Committed: 12, End: 12}
	for i, want := range []bool{true, true, true, false} {
		if got := v.ServesRow(rows[i]); got != want {
			t.Errorf("segment [%d,%d) serves records: %t, want %t", rows[i].Base, rows[i].End, got, want)
		}
	}
}
