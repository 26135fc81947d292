package cluster

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// nodes returns a state with one node for each letter: o is online, x offline, s stopping, d drained
// and q silent.
func nodes(letters string) *State {
	s := &State{}
	for i, c := range letters {
		status := map[rune]Status{'o': Online, 'd': Online, 'x': Offline, 's': Stopping, 'q': Online}[c]
		n := Node{ID: tiers.NodeID(i + 1), Status: status, Drained: c == 'd'}
		if c != 'q' && c != 'x' {
			n.Lease = time.Second
		}
		s.Nodes = append(s.Nodes, n)
	}
	return s
}

// row parses "LEADER REPLICAS ISR ELIGIBLE", with one digit for each node.
func row(s string) control.Partition {
	var lists [4]nodeIDs
	for i, field := range strings.Fields(s) {
		for _, digit := range field {
			lists[i] = append(lists[i], tiers.NodeID(digit-'0'))
		}
	}
	placement := control.Placement{Eligible: lists[3]}
	return control.Partition{Gen: 1, Leader: lists[0][0], Replicas: lists[1], InSync: lists[2], Placement: placement}
}

func TestReconcile(t *testing.T) {
	balance := policy{stableSince: time.Unix(1, 0)}
	for name, c := range map[string]struct {
		nodes, from, to string
		rules           policy
		phase           seal.Phase
	}{
		"healthy":                      {nodes: "ooo", from: "1 123 123", to: "1 123 123"},
		"leader fails":                 {nodes: "xoo", from: "1 123 13", to: "3 123 3"},
		"follower fails":               {nodes: "oxo", from: "1 123 123", to: "1 123 13"},
		"all in-sync replicas fail":    {nodes: "xxo", from: "1 123 12", to: "1 123 12"},
		"any replica after the switch": {nodes: "xoo", from: "1 123 1", to: "2 123 2", phase: seal.Phase2},
		"drain":                        {nodes: "ddo", from: "1 123 123", to: "3 123 123", rules: balance},
		"drained node as last resort":  {nodes: "xdx", from: "1 123 123", to: "2 123 2"},
		"balance":                      {nodes: "ooo", from: "2 123 123", to: "1 123 123", rules: balance},
		"balance waits for the delay":  {nodes: "ooo", from: "2 123 123", to: "2 123 123"},
		"balance waits for the ISR":    {nodes: "ooo", from: "2 123 23", to: "2 123 23", rules: balance},
		"silent leader stays":          {nodes: "qoo", from: "1 123 123", to: "1 123 123"},
		"handover skips a silent node": {nodes: "sqo", from: "1 123 123", to: "3 123 23"},
		"no handover to a silent node": {nodes: "sqo", from: "1 12 12", to: "1 12 12"},
		"no balance to a silent node":  {nodes: "qoo", from: "2 123 123", to: "2 123 123", rules: balance},
		"imported":                     {nodes: "ooo", from: "2", to: "2 2 2"},
	} {
		from, want := row(c.from), row(c.to)
		if from.Seal.Phase = c.phase; c.from != c.to {
			want.Epoch++
		}
		if got := nodes(c.nodes).reconcile(from, c.rules); !got.SameLeadership(want) {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

// Whatever fails or moves, every in-sync replica has every acknowledged record.
func TestElectionsKeepAcknowledgedRecords(t *testing.T) {
	for seed := range uint64(500) {
		random, s, p := rand.New(rand.NewPCG(seed, 0)), nodes("oooo"), row("1 123 123")
		acknowledged, has := 0, map[tiers.NodeID]int{}
		for step := 0; step < 60 && !p.Placement.DiskLost; step++ {
			n := &s.Nodes[random.IntN(4)]
			switch action := random.IntN(9); {
			case action == 0:
				n.Status = Offline
			case action <= 2:
				state := intact
				n.Status = Offline
				if random.IntN(4) == 0 {
					has[n.ID], state = 0, lostDisk
				}
				p = s.restart(p, n.ID, state)
				n.Status, n.Drained = Online, random.IntN(4) == 0
			case action == 3:
				p, _ = s.reassign(p, append(nodeIDs(nil), s.rotation(random.IntN(4))[:random.IntN(4)]...))
			case action <= 5 && s.online(p.Leader) && s.online(n.ID) && in(p.Replicas)(n.ID):
				has[n.ID], p.InSync = has[p.Leader], union(p.InSync, nodeIDs{n.ID})
			case action == 6 && len(only(p.InSync, s.online)) == len(p.InSync):
				acknowledged++
				for _, id := range p.InSync {
					has[id]++
				}
			default:
				p = s.reconcile(p, policy{stableSince: time.Unix(1, 0)})
				if slices.ContainsFunc(p.InSync, s.online) && !s.online(p.Leader) {
					t.Fatalf("seed %d, step %d: no leader in %+v", seed, step, p)
				}
			}
			complete := func(id tiers.NodeID) bool {
				return in(p.Replicas)(id) && (has[id] == acknowledged || p.Placement.DiskLost)
			}
			if !in(p.InSync)(p.Leader) || len(only(p.InSync, complete)) < len(p.InSync) {
				t.Fatalf("seed %d, step %d: %+v with %v of %d records", seed, step, p, has, acknowledged)
			}
		}
	}
}

func TestReassignment(t *testing.T) {
	s := nodes("oooo")
	moving, err := s.reassign(row("1 12 12"), nodeIDs{3, 2})
	if err != nil || !slices.Equal(moving.Replicas, nodeIDs{3, 2, 1}) || !s.reconcile(moving, policy{}).SameLeadership(moving) {
		t.Fatalf("before the new replica is in sync: %+v, %v", moving, err)
	}
	if got, err := s.reassign(moving, nil); err != nil || !got.SameLeadership(row("1 12 12")) {
		t.Errorf("canceled: %+v, %v", got, err)
	}
	moving.InSync = nodeIDs{1, 2, 3}
	if got := s.finishReassignment(moving); !got.SameLeadership(row("3 32 32")) {
		t.Errorf("completed: %+v", got)
	}
	for _, target := range []nodeIDs{{}, {1, 1}, {9}} {
		if _, err := s.reassign(moving, target); tiers.KindOf(err) != tiers.InvalidReplicaAssignment {
			t.Errorf("target %v: %v", target, err)
		}
	}
}

func TestPlacementSpreadsRacksAndLoad(t *testing.T) {
	s := nodes("oooooox")
	for i := range s.Nodes {
		s.Nodes[i].Rack = fmt.Sprint(i / 2)
	}
	for _, size := range []int32{1, 60} {
		var topics []control.Topic
		for range 60 / size {
			placed, err := s.Place(topics, size, -1)
			if err != nil {
				t.Fatal(err)
			}
			topics = append(topics, control.Topic{Partitions: control.NewPartitions(0, 0, 0, size, placed)})
			for _, r := range placed {
				if len(map[string]bool{s.Node(r[0]).Rack: true, s.Node(r[1]).Rack: true, s.Node(r[2]).Rack: true}) != 3 {
					t.Fatalf("replicas %v share a rack", r)
				}
			}
		}
		sum := s.Summarize(topics)
		for _, n := range s.Nodes[:6] {
			if sum.Leaders[n.ID] != 10 || sum.Replicas[n.ID] < 29 || sum.Replicas[n.ID] > 31 {
				t.Fatalf("topics of %d partitions: %+v", size, sum)
			}
		}
	}
	if placed, err := nodes("xoo").Place(nil, 1, -1); err != nil || len(placed[0]) != 3 || placed[0][0] == 1 {
		t.Errorf("during a restart: %v, %v", placed, err)
	}
	if _, err := nodes("oo").Place(nil, 1, 3); tiers.KindOf(err) != tiers.InvalidReplicationFactor {
		t.Errorf("three replicas on two nodes: %v", err)
	}
}

func TestOnlyElectionsPrecedePublication(t *testing.T) {
	topic := control.Topic{ID: tiers.TopicID{1}, Rev: 1, Configs: map[string]string{}, Partitions: []control.Partition{row("1 12 12"), row("1 12 12"), row("1 12 12")}}
	published, next := topicSet{1, map[tiers.TopicID]control.Topic{topic.ID: topic}}, topic.Clone()
	next.Rev, next.Configs["retention.ms"] = 2, "1"
	next.Partitions[0].Leader, next.Partitions[0].Epoch, next.Partitions[1].Gen, next.Partitions[2].Seal.Phase = 2, 1, 2, seal.Pending
	latest := published.apply([]control.Change{{Rev: 2, Topic: next}, {Rev: 3, Topic: control.Topic{ID: tiers.TopicID{2}}}})
	want := []control.Topic{topic.Clone()}
	want[0].Partitions[0] = next.Partitions[0]
	if got := overlay(published, latest); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	got := overlay(published, latest.apply([]control.Change{{Rev: 4, Topic: next, Deleted: true}}))
	if keepNewerEpochs(got, want); !reflect.DeepEqual(got, want) {
		t.Errorf("an unpublished deletion undid the election: %+v", got)
	}
}

func TestElectionAfterAnInPlaceRebuild(t *testing.T) {
	p, s := row("2 123 23"), nodes("ooo")
	p.Epoch, p.Placement.Rebuilt = 3, true
	for name, c := range map[string]struct {
		rule Rule
		want string // empty: the partition keeps waiting
	}{
		"equal logs":            {ElectLongest(3, answers("1:0-9", "1:0-9", "1:0-9")), "2 123 2"},
		"longer log":            {ElectLongest(3, answers("1:0-9", "1:0-8", "1:0-9")), "3 123 3"},
		"newer epoch":           {ElectLongest(3, answers("2:0-5", "1:0-9", "1:0-9")), "1 123 1"},
		"epoch without records": {ElectLongest(3, answers("1:0 3:5-5", "1:0 2:4-9", "1:0-5")), "1 123 1"},
		"an earlier release":    {ElectLongest(3, answers("1:0 2:5-5", "old 1:0-9", "1:0-5")), "2 123 2"},
		"a replica is missing":  {ElectLongest(3, answers("", "1:0-9", "1:0-9")), ""},
		"unclean":               {ballot{epoch: 3, ends: answers("1:0-9", "1:0-9", "1:0-9")}.elect, "2 123 2"},
	} {
		want := p
		if c.want != "" {
			want = row(c.want)
			want.Epoch = p.Epoch
		}
		if got, err := c.rule(s, p); err != nil || !got.SameLeadership(want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	if got, _ := ElectLongest(3, answers("1:0-9", "1:0-8", "1:0-8"))(nodes("xoo"), p); !got.Placement.Rebuilt {
		t.Errorf("an offline node was elected: %+v", got)
	}
	if got, _ := ElectLongest(3, answers("7:0-9", "1:0-9", "1:0-9"))(s, p); got.Epoch <= 7 {
		t.Errorf("after a later rebuild, the epoch is %d", got.Epoch)
	}
	if got := s.restart(s.restart(p, 2, lostDisk), 3, lostDisk).Placement; !got.DiskLost || got.Rebuilt {
		t.Errorf("after all in-sync replicas lost their disks: %+v", got)
	}
}
