package cluster

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func TestEligibleReplicas(t *testing.T) {
	type change = func(*State, control.Partition) control.Partition
	two := policy{minInSync: 2, flushes: true}
	reconcile := func(rules policy) change {
		return func(s *State, p control.Partition) control.Partition { return s.reconcile(p, rules) }
	}
	rejoin := func(id tiers.NodeID, diskLost, flushed bool, rules policy) change {
		return func(s *State, p control.Partition) control.Partition {
			return s.rejoin(p, id, diskLost, flushed, rules)
		}
	}
	apply := func(rule Rule) change {
		return func(s *State, p control.Partition) control.Partition {
			q, _ := rule(s, p)
			q.Epoch++
			return two.afterRule(p, q)
		}
	}
	switching := func(s *State, p control.Partition) control.Partition {
		p.Seal.Phase = seal.Pending
		return s.reconcile(p, two)
	}
	for name, c := range map[string]struct {
		nodes, from, to string
		change          func(*State, control.Partition) control.Partition
	}{
		"enough stay in sync":      {"xoo", "1 123 123", "2 123 23", reconcile(two)},
		"too few stay in sync":     {"xxo", "2 123 23", "3 123 3 2", reconcile(two)},
		"below format level 2":     {"xxo", "2 123 23", "3 123 3", reconcile(policy{flushes: true})},
		"last in sync is offline":  {"oox", "3 123 3 2", "2 123 2 3", reconcile(two)},
		"no eligible one online":   {"oxx", "3 123 3 2", "3 123 3 2", reconcile(two)},
		"not while it is stopping": {"oos", "3 123 3 2", "3 123 3 2", reconcile(two)},
		"setting lowered":          {"xxo", "3 123 3 2", "3 123 3", reconcile(policy{minInSync: 1})},
		"switch begins":            {"xxo", "3 123 3 2", "3 123 3", switching},
		"unflushed and crashed":    {"xxo", "3 123 3 2", "3 123 3", reconcile(policy{minInSync: 2})},

		"restart after a crash":     {"xxx", "3 123 3 2", "3 123 3 2", rejoin(2, false, false, two)},
		"unflushed after a crash":   {"xxx", "3 123 3 2", "3 123 3", rejoin(2, false, false, policy{minInSync: 2})},
		"unflushed, clean stop":     {"xxx", "3 123 3 2", "3 123 3 2", rejoin(2, false, true, policy{minInSync: 2})},
		"eligible without its disk": {"xxx", "3 123 3 2", "3 123 3", rejoin(2, true, true, two)},
		"leader without its disk":   {"xxx", "3 123 3 2", "2 123 2", rejoin(3, true, true, two)},

		"silent one is not promoted":    {"oqx", "3 123 3 2", "3 123 3 2", reconcile(two)},
		"unflushed beside a silent one": {"xqx", "1 123 12", "2 123 2", rejoin(1, false, false, policy{})},

		"eligible is incomplete": {"ooo", "3 123 3 2", "3 123 3", apply(Withdraw(2))},
		"leader is incomplete":   {"oxo", "3 123 3 2", "2 123 2", apply(Withdraw(3))},
		"leader resigns":         {"ooo", "3 123 3 2", "2 123 2", apply(Resign(0))},
		"operator elects":        {"oxx", "3 123 3 2", "1 123 1", apply(ballot{ends: answers("1:0-9")}.elect)},
	} {
		want := row(c.to)
		if c.from != c.to {
			want.Epoch++
		}
		if got := c.change(nodes(c.nodes), row(c.from)); !got.SameLeadership(want) {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

// A leader learns of eligible replicas only with a new epoch, so it must not apply such a change.
func TestLeaderRequestThatChangesEligibleReplicasEndsTheEpoch(t *testing.T) {
	for _, c := range []struct{ from, request, to string }{ // request: the ISR, and the intact followers
		{"1 123 123", "1 12 23", "1 123 12"},
		{"1 123 12", "1 1 23", "1 123 1 2"},
		{"1 123 123", "1 1 3", "1 123 1 3"},
		{"1 123 1 2", "1 13 23", "1 123 13"},
		{"1 123 1 2", "1 1", "1 123 1"},
	} {
		topic, request, want := control.Topic{Partitions: []control.Partition{row(c.from)}}, row(c.request), row(c.to)
		change := &isrChange{fence: partition.Fence{Gen: 1, NodeEpoch: 1}, intact: request.InSync}
		for _, id := range request.Replicas {
			change.members = append(change.members, partition.Member{Node: id})
		}
		ends := !slices.Equal(want.Placement.Eligible, row(c.from).Placement.Eligible)
		if ends {
			want.Epoch++
		}
		s := nodes("ooo")
		s.Nodes[0].Epoch = 1
		err := s.setInSync(&topic, change, policy{minInSync: 2, flushes: true})
		if !topic.Partitions[0].SameLeadership(want) || ends != (tiers.KindOf(err) == tiers.FencedLeaderEpoch) {
			t.Errorf("%+v: %+v, %v", c, topic.Partitions[0], err)
		}
	}
}

// Whatever fails or moves, every electable replica has every committed record.
func TestEligibleReplicasKeepCommittedRecords(t *testing.T) {
	promotions := 0
	for seed := range uint64(1000) {
		random, s, p := rand.New(rand.NewPCG(seed, 0)), nodes("oooo"), row("1 123 123")
		committed, has, rules := 0, map[tiers.NodeID]int{}, policy{minInSync: 2, flushes: true}
		for step := 0; step < 80 && !p.Placement.DiskLost; step++ {
			n, before := &s.Nodes[random.IntN(4)], p
			switch action := random.IntN(12); {
			case action <= 1:
				n.Status = Offline
			case action <= 3:
				wiped := random.IntN(4) == 0
				if n.Status = Offline; wiped {
					has[n.ID] = 0
				}
				p, n.Status = s.rejoin(p, n.ID, wiped, false, rules), Online
			case action == 4:
				p, _ = s.reassign(p, append(nodeIDs(nil), s.rotation(random.IntN(4))[:random.IntN(4)]...))
				p = rules.afterRule(before, p)
			case action == 5:
				rules.minInSync = 1 + random.IntN(3)
			case action == 6 && s.online(p.Leader) && s.online(n.ID) && in(p.Replicas)(n.ID):
				has[n.ID], p.InSync = has[p.Leader], union(p.InSync, nodeIDs{n.ID})
			case action <= 8 && len(only(electable(p), s.online)) == len(electable(p)):
				committed++
				for _, id := range electable(p) {
					has[id]++
				}
			default:
				if p = s.reconcile(p, rules); in(before.Placement.Eligible)(p.Leader) {
					promotions++
				}
			}
			for _, id := range electable(p) {
				if !in(p.Replicas)(id) || has[id] != committed && !p.Placement.DiskLost {
					t.Fatalf("seed %d, step %d: %+v with %v of %d records", seed, step, p, has, committed)
				}
			}
		}
	}
	if promotions == 0 {
		t.Error("no eligible replica was elected")
	}
}
