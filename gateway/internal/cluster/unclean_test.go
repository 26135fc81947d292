package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// answers parses one log for each node: "EPOCH:START ...-END", after "old " for an earlier release, "broken" for
// one that cannot be opened, or "" for no answer.
func answers(logs ...string) LogEnds {
	ends := LogEnds{}
	for i, log := range logs {
		log, old := strings.CutPrefix(log, "old ")
		epochs, end, _ := strings.Cut(log, "-")
		e := LogEnd{State: LogOpen}
		fmt.Sscan(end, &e.Offset)
		for field := range strings.FieldsSeq(epochs) {
			var start tiers.EpochStart
			fmt.Sscanf(field, "%d:%d", &start.Epoch, &start.Start)
			e.Epoch, e.Lineage = start.Epoch, append(e.Lineage, start)
		}
		switch {
		case log == "":
			continue
		case log == "broken":
			e = LogEnd{State: LogUnopenable}
		case old:
			e.State, e.Lineage = "", nil
		}
		ends[tiers.NodeID(i+1)] = e
	}
	return ends
}

func TestUncleanElectionRanksTheAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		nodes   string
		ends    LogEnds
		overdue bool
		want    string // the leader, its log end, the discarded offsets and the unknown and older nodes; or an error
	}{
		"longest log":           {"oox", answers("0:0-10", "0:0-50"), false, "2 50 map[] [3] []"},
		"newest record":         {"oox", answers("0:0 2:10-11", "0:0-50"), false, "1 11 map[2:40] [3] []"},
		"epoch without records": {"oox", answers("0:0 2:10-10", "0:0-50"), false, "2 50 map[] [3] []"},
		"diverged shorter log":  {"oox", answers("0:0 1:5-8", "0:0 2:7-9"), false, "2 9 map[1:3] [3] []"},
		"equal logs":            {"oox", answers("0:0-9", "0:0-9"), false, "1 9 map[] [3] []"},
		"equal, first drained":  {"dox", answers("0:0-9", "0:0-9"), false, "2 9 map[] [3] []"},
		"longest is drained":    {"dox", answers("0:0-9", "0:0-8"), false, "1 9 map[] [3] []"},
		"earlier release":       {"oox", answers("0:0-10", "old 0:0-50"), false, "2 50 map[] [3] [2]"},
		"earlier and empty":     {"oox", answers("0:0-10", "old 4:0-0"), false, "1 10 map[] [3] [2]"},
		"unopenable":            {"oox", answers("broken", "0:0-0"), false, "2 0 map[] [1 3] []"},
		"all unopenable":        {"oox", answers("broken", "broken"), false, "1 -1 map[] [1 2 3] []"},
		"no answer":             {"oox", answers("0:0-10"), false, "node 2 is still opening"},
		"longest is stopping":   {"osx", answers("0:0-10", "0:0-50"), false, "node 2 has the most recent records"},
		"overdue":               {"oox", answers("", "0:0-10"), true, "2 10 map[] [1 3] []"},
		"overdue and stopping":  {"osx", answers("0:0-10", "0:0-50"), true, "1 10 map[2:40] [3] []"},
		"overdue and broken":    {"oox", answers("broken"), true, "2 -1 map[] [1 2 3] []"},
	} {
		f := ballot{ends: c.ends, overdue: c.overdue}.forecast(nodes(c.nodes), row("3 123 3"))
		got := fmt.Sprint(f.Leader, f.End, f.Discarded, f.Unknown, f.Older)
		if f.Err != nil {
			got = f.Err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestUncleanElectionNeedsCurrentAnswers(t *testing.T) {
	b, s, p := ballot{ends: answers("0:0-10")}, nodes("oxx"), row("3 123 3")
	if _, err := b.elect(s, p); err != nil {
		t.Fatal(err)
	}
	p.Epoch++
	if next, err := b.elect(s, p); err == nil {
		t.Errorf("with the answers of an earlier epoch: %+v", next)
	}
	s.Nodes[1].Lease = s.Nodes[0].Lease
	if next, err := b.elect(s, row("3 123 3")); err == nil {
		t.Errorf("without the answer of a node that is starting: %+v", next)
	}
}

func TestWhenOnlyAnUncleanElectionIsLeft(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, row string
		phase      seal.Phase
		want       bool
	}{
		"all in-sync replicas fail": {"xxo", "1 123 12", seal.Classic, true},
		"eligible one is offline":   {"oxx", "3 123 3 2", seal.Classic, true},
		"eligible one is online":    {"oox", "3 123 3 2", seal.Classic, false},
		"eligible one is silent":    {"oqx", "3 123 3 2", seal.Classic, false},
		"in-sync one is silent":     {"xqo", "1 123 12", seal.Classic, false},
		"drain":                     {"doo", "1 123 1", seal.Classic, false},
		"stopping":                  {"soo", "1 123 1", seal.Classic, false},
		"during a switch":           {"xoo", "1 123 1", seal.Phase1, false},
		"after the switch":          {"xoo", "1 123 1", seal.Phase2, false},
	} {
		p := row(c.row)
		p.Seal.Phase = c.phase
		if got := nodes(c.nodes).needsUnclean(p, policy{minInSync: 2, flushes: true}); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
