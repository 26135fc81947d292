package cluster

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

func TestDiskTellsARollbackFromOrdinaryStarts(t *testing.T) {
	crashed, stopped := Witness{Recorded: 7}, Witness{Recorded: 7, Stopped: true}
	at := func(stamp int64) Node { return Node{Disk: "disk", Stamp: stamp} }
	for name, c := range map[string]struct {
		state               State
		entry               Node
		witness             Witness
		doubted, rolledBack bool
	}{
		"crash":                   {entry: at(7), witness: crashed},
		"released directory":      {state: State{Verified: "next"}, entry: at(2)},
		"dropped stamp":           {entry: at(0), witness: crashed},
		"replaced disk returns":   {entry: Node{Disk: "other", Stamp: 20}, witness: stopped, doubted: true},
		"removed node returns":    {state: State{Removed: map[tiers.NodeID]int64{0: 7}}, witness: crashed},
		"database restart":        {state: State{Verified: "next"}, entry: at(7), witness: stopped},
		"both have crashed":       {state: State{Verified: "next"}, entry: at(7), witness: crashed, doubted: true},
		"rebuild":                 {state: State{Claim: Claim{Replaces: "rebuild-1"}}, witness: stopped, doubted: true},
		"rollback":                {entry: at(6), witness: stopped, doubted: true, rolledBack: true},
		"rollback before joining": {witness: crashed, doubted: true, rolledBack: true},
	} {
		w, rolledBack := c.state.examine(Disk{ID: "disk", HasData: true, Stamp: 9, Witness: c.witness}, c.entry)
		if rolledBack != c.rolledBack || (w.RolledBack > 0) != c.rolledBack || (w.Doubted > 0) != c.doubted {
			t.Errorf("%s: got %+v, %t", name, w, rolledBack)
		}
	}
}

func TestDiskNotesARestartThatNoGapHasFollowed(t *testing.T) {
	crashed, mixed := Witness{Recorded: 7, Skipped: 50}, Witness{Recorded: 7, Skipped: 50, Mixed: true}
	restarted := func(skipped int64) State {
		return State{Verified: "next", record: control.ClusterRecord{SkippedEpochs: skipped}}
	}
	for name, c := range map[string]struct {
		state   State
		witness Witness
		want    int64
	}{
		"no restart":               {State{}, mixed, 0},
		"a gap":                    {restarted(100), crashed, 0},
		"no gap":                   {restarted(50), crashed, 10},
		"a later restart's gap":    {restarted(100), mixed, 10},
		"the stop is recorded":     {restarted(50), Witness{Recorded: 7, Stopped: true, Mixed: true}, 0},
		"an earlier start's doubt": {State{}, Witness{Recorded: 7, Unskipped: 3}, 3},
	} {
		w, _ := c.state.examine(Disk{ID: "disk", Stamp: 9, Witness: c.witness}, Node{Disk: "disk", Stamp: 7})
		if w.Unskipped != c.want || w.Mixed {
			t.Errorf("%s: got %+v", name, w)
		}
	}
	beside := State{Nodes: []Node{{Disk: "disk"}, {ID: 1, Status: Online}}}
	if w := crashed.observe(&beside, 0, "disk"); !w.Mixed {
		t.Errorf("beside an earlier release: got %+v", w)
	}
}
