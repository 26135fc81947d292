package cluster

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// topicOf returns a topic whose partitions have the listed replicas, all in sync.
func topicOf(name string, replicas ...string) control.Topic {
	t := control.Topic{Name: name}
	copy(t.ID[:], name)
	for i, list := range replicas {
		p := row(list[:1] + " " + list + " " + list)
		p.Index = int32(i)
		t.Partitions = append(t.Partitions, p)
	}
	return t
}

func describe(moves []Move) string {
	var out []string
	for _, m := range moves {
		reason, _, _ := strings.Cut(m.Blocked, ";")
		out = append(out, strings.TrimSpace(fmt.Sprint(m.Topic, m.Partition.Index, m.To, " ", reason)))
	}
	return strings.Join(out, ", ")
}

func TestPlans(t *testing.T) {
	balance := func(factor int) func(*State, []control.Topic) []Move {
		return func(s *State, ts []control.Topic) []Move { return s.planBalance(ts, map[string]int{"t": factor}) }
	}
	evacuate := func(factor int) func(*State, []control.Topic) []Move {
		return func(s *State, ts []control.Topic) []Move { return s.planEvacuation(ts, 1, factor) }
	}
	for name, c := range map[string]struct {
		nodes, racks, replicas, want string
		plan                         func(*State, []control.Topic) []Move
	}{
		"balanced":              {"ooo", "", "123 231 312", "", balance(3)},
		"too few replicas":      {"ooo", "", "1", "t0 [1 2 3]", balance(3)},
		"too few nodes":         {"oox", "", "1", "t0 [1 2]", balance(3)},
		"a new node":            {"oo", "", "1 1 1 1", "t0 [2], t1 [2]", balance(1)},
		"only leaders":          {"oo", "", "12 12", "t0 [2 1]", balance(2)},
		"one rack":              {"ooo", "aab", "12", "t0 [1 3]", balance(2)},
		"drained and offline":   {"odx", "", "1 1 1 23 23 23", "", balance(1)},
		"evacuation":            {"dooo", "abab", "12 23", "t0 [3 2]", evacuate(0)},
		"no spare node":         {"doo", "", "123", "t0 [] no other node can take the replica", evacuate(0)},
		"fewer replicas":        {"doo", "", "123", "t0 [2 3]", evacuate(2)},
		"the only copy is away": {"xo", "", "1", "t0 [2] it has no leader", evacuate(0)},
	} {
		s := nodes(c.nodes)
		for i, rack := range c.racks {
			s.Nodes[i].Rack = string(rack)
		}
		if got := describe(c.plan(s, []control.Topic{topicOf("t", strings.Fields(c.replicas)...)})); got != c.want {
			t.Errorf("%s: planned %q, want %q", name, got, c.want)
		}
	}
}

func TestSpreadMovesOnlyObjectFirstPartitionsToNewNodes(t *testing.T) {
	classic, sealed := topicOf("classic", "1", "1", "1"), topicOf("wal", "1", "1", "1", "1")
	for i := range sealed.Partitions {
		sealed.Partitions[i].Seal.Phase = seal.Phase2
	}
	moves := nodes("ooo").planSpread(map[tiers.TopicID]control.Topic{classic.ID: classic, sealed.ID: sealed}, nodeIDs{3})
	if got, want := describe(moves), "wal0 [3], wal1 [3]"; got != want {
		t.Errorf("planned %q, want %q", got, want)
	}

	failing := nodes("ooo")
	failing.Node(1).Health.Offline = 1
	if moves := failing.planSpread(map[tiers.TopicID]control.Topic{sealed.ID: sealed}, nodeIDs{3}); len(moves) > 0 {
		t.Errorf("planned %q for a leader with an offline log", describe(moves))
	}
}

// Topics are created on some nodes, and then more nodes join.
func TestBalanceOfRandomClusters(t *testing.T) {
	for seed := range uint64(300) {
		dice := rand.New(rand.NewPCG(seed, 0))
		racks := 1 + 2*dice.IntN(2)
		s, factors := nodes(strings.Repeat("o", racks*(3+dice.IntN(2)))), map[string]int{}
		for i := range s.Nodes {
			s.Nodes[i].Rack = fmt.Sprint(i % racks)
		}
		small := &State{Nodes: s.Nodes[:1+dice.IntN(len(s.Nodes)-1)]}
		var topics []control.Topic
		for i := range 1 + dice.IntN(6) {
			topic := topicOf(fmt.Sprint(i))
			placed, _ := small.Place(topics, 1+dice.Int32N(30), -1)
			for index, replicas := range placed {
				p := control.Partition{Index: int32(index), Leader: replicas[0], Replicas: replicas, InSync: replicas}
				topic.Partitions = append(topic.Partitions, p)
			}
			topics, factors[topic.Name] = append(topics, topic), 3
		}
		for _, m := range s.planBalance(topics, factors) {
			p := &topics[m.Topic[0]-'0'].Partitions[m.Partition.Index]
			p.Leader, p.Replicas, p.InSync = m.To[0], m.To, m.To
		}
		if again := s.planBalance(topics, factors); len(again) > 0 {
			t.Fatalf("seed %d: the second plan is %s", seed, describe(again))
		}
		total := newTally()
		for _, topic := range topics {
			for _, p := range topic.Partitions {
				used := map[string]bool{}
				for _, id := range p.Replicas {
					used[s.Node(id).Rack] = true
				}
				if total.add(p.Replicas, 1); len(slices.Compact(slices.Sorted(slices.Values(p.Replicas)))) != 3 || len(used) != racks {
					t.Fatalf("seed %d: replicas %v are in %d of %d racks", seed, p.Replicas, len(used), racks)
				}
			}
		}
		for what, c := range map[string]struct {
			counts map[tiers.NodeID]int
			limit  int
		}{"replicas": {total.replicas, 1}, "leaders": {total.leaders, 2}} {
			for _, n := range s.Nodes {
				if most := slices.Max(slices.Collect(maps.Values(c.counts))); most-c.counts[n.ID] > c.limit {
					t.Fatalf("seed %d: %s by node: %v", seed, what, c.counts)
				}
			}
		}
	}
}
