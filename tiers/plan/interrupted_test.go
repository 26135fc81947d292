package plan

import (
	"testing"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// The unfinished upload has offsets [10,20) in leader epoch 1.
func TestInterruptedUploadsThatALeaderFinishes(t *testing.T) {
	row := func(id byte, state tiers.SegmentState, epoch tiers.LeaderEpoch, generation int64) tiers.RemoteSegment {
		return tiers.RemoteSegment{
			ID: tiers.SegmentID{id}, Gen: 1, Base: 10, End: 20, State: state, Generation: generation,
			Epochs: tiers.Lineage{{Epoch: epoch, Start: 10}}, CopierEpoch: epoch, Size: 100, MetaSize: 100,
		}
	}
	type rows = []tiers.RemoteSegment
	upload := row(1, tiers.CopyStarted, 1, 0)
	retried := rows{upload, row(2, tiers.CopyFinished, 1, 0)}
	same, later := tiers.Lineage{{Epoch: 1}}, tiers.Lineage{{Epoch: 1}, {Epoch: 2, Start: 10}}
	for name, c := range map[string]struct {
		rows               rows
		logStart           tiers.Offset
		lineage            tiers.Lineage
		diskFrom, diskEnd  tiers.Offset
		continues, isInGap bool
	}{
		"an empty disk":             {rows: rows{upload}, continues: true},
		"a shorter log":             {rows: rows{upload}, lineage: same, diskEnd: 15, continues: true},
		"a complete log":            {rows: rows{upload}, lineage: same, diskEnd: 20},
		"a later leader's log":      {rows: rows{upload}, lineage: later, diskEnd: 15},
		"evicted records":           {rows: rows{upload}, lineage: same, diskFrom: 15, diskEnd: 30, isInGap: true},
		"evicted, but discarded":    {rows: rows{upload}, lineage: later, diskFrom: 15, diskEnd: 30},
		"expired records":           {rows: rows{upload}, logStart: 20},
		"a rewrite":                 {rows: rows{row(1, tiers.CopyStarted, 1, 1)}},
		"a finished retry":          {rows: retried},
		"evicted after a retry":     {rows: retried, lineage: same, diskFrom: 20, diskEnd: 30},
		"an earlier leader's rival": {rows: rows{upload, row(2, tiers.CopyFinished, 0, 0)}, continues: true},
	} {
		x, err := remoteindex.New(tiers.PartitionID{}, 1, c.rows)
		if err != nil {
			t.Fatal(name, err)
		}
		local := LocalLog{Start: c.logStart, End: c.diskEnd, Lineage: c.lineage, Epoch: tiers.NoEpoch}
		if got := InterruptedTails(x, c.logStart, local); len(got) > 0 != c.continues {
			t.Errorf("%s: the log continues with %v", name, got)
		}
		log := remoteindex.Truth{Lineage: c.lineage, Start: c.logStart, Bound: c.diskEnd}
		if got := InterruptedIn(x, log, []Range{{End: c.diskFrom}}); len(got) > 0 != c.isInGap {
			t.Errorf("%s: the gaps are filled with %v", name, got)
		}
	}
}
