package cluster

import (
	"testing"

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
		"replaced disk returns":   {entry: Node{Disk: "other", Stamp: 20}, witness: crashed},
		"removed node returns":    {state: State{Removed: map[tiers.NodeID]int64{0: 7}}, witness: crashed},
		"database restart":        {state: State{Verified: "next"}, entry: at(7), witness: stopped},
		"both have crashed":       {state: State{Verified: "next"}, entry: at(7), witness: crashed, doubted: true},
		"rebuild":                 {state: State{Claim: Claim{Replaces: "rebuild-1"}}, witness: stopped, doubted: true},
		"rollback":                {entry: at(6), witness: stopped, doubted: true, rolledBack: true},
		"rollback before joining": {witness: crashed, doubted: true, rolledBack: true},
	} {
		w, rolledBack := c.state.examine(Disk{ID: "disk", Stamp: 9, Witness: c.witness}, c.entry)
		if rolledBack != c.rolledBack || (w.RolledBack > 0) != c.rolledBack || (w.Doubted > 0) != c.doubted {
			t.Errorf("%s: got %+v, %t", name, w, rolledBack)
		}
	}
}
