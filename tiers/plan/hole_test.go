package plan

import (
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestHoleVerdicts(t *testing.T) {
	empty, holder := HoleReplica{Node: 1, InSync: true}, HoleReplica{Node: 2, InSync: true, Has: true}
	behind, unread := HoleReplica{Node: 3, Has: true}, HoleReplica{Node: 4, InSync: true, Withheld: true}
	for name, c := range map[string]struct {
		hole Hole
		want string // held, blocking nodes and handover
	}{
		"no replica has it":         {Hole{Replicas: []HoleReplica{empty}}, "false [] []"},
		"the second could lead":     {Hole{true, []HoleReplica{empty, behind, holder, unread}}, "true [2] [1 2]"},
		"one is behind":             {Hole{true, []HoleReplica{behind}}, "true [] []"},
		"one cannot be read":        {Hole{true, []HoleReplica{empty, unread}}, "true [] []"},
		"a trim would delete these": {Hole{false, []HoleReplica{empty, behind, unread}}, "true [3 4] []"},
	} {
		v := c.hole.Verdict()
		var blocking []tiers.NodeID
		for _, r := range v.Blocking {
			blocking = append(blocking, r.Node)
		}
		if got := fmt.Sprint(v.Held, blocking, v.Handover); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
