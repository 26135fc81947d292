package cluster

import (
	"cmp"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// The planner decides which replicas move. It is pure.
//
// It evens out counts, first within each topic and then over the cluster, so that a busy topic does
// not end up on a few nodes. A step is taken only if it lowers the sum of the squared counts of a
// topic, or of the cluster without raising that of the topic. Planning therefore ends, and a second
// plan for its result is empty. No step puts a partition in fewer racks.

// Goal describes the wanted placement.
type Goal struct {
	// Topics limits the moves to these topics. Others still count as load. Empty means all.
	Topics []string
	// Factor is the number of replicas to which partitions are raised; 0 selects the default.
	// With Evacuate, it is the number to which they may fall if no other node is left.
	Factor int
	// Evacuate moves only the replicas of this node.
	Evacuate *tiers.NodeID
}

// Move is a change of one partition's replicas. The first replica is the preferred leader.
type Move struct {
	Partition tiers.PartitionID
	Topic     string
	From, To  []tiers.NodeID
	// Blocked is why the move cannot finish without the operator. If To is nil, it cannot begin either.
	Blocked string
}

// plannedPartition is a partition with the replicas that it will have.
type plannedPartition struct {
	Move
	row     control.Partition
	topic   *tally
	deleted string // the former name of a deleted topic, whose replicas remain until its records are in the trash
}

// tally counts replicas and preferred leaders by node.
type tally struct{ replicas, leaders map[tiers.NodeID]int }

func newTally() *tally { return &tally{map[tiers.NodeID]int{}, map[tiers.NodeID]int{}} }

func (t *tally) add(replicas nodeIDs, n int) {
	t.leaders[replicas[0]] += n
	for _, id := range replicas {
		t.replicas[id] += n
	}
}

type planner struct {
	s         *State
	donors    nodeIDs // may give up replicas and leaderships
	receivers nodeIDs
	total     *tally
	topics    [][]*plannedPartition // the partitions that may move
	steps     int
}

// planned returns the replicas that p has once its reassignment has finished.
func planned(p control.Partition) nodeIDs {
	if len(p.Placement.Target) > 0 {
		return p.Placement.Target
	}
	return replicated(p).Replicas
}

// newPlanner counts all partitions of topics, and may move those that movable accepts.
func (s *State) newPlanner(topics []control.Topic, movable func(control.Topic, control.Partition) bool) *planner {
	eligible := only(s.rotation(0), s.eligible)
	pl := &planner{s: s, donors: eligible, receivers: eligible, total: newTally()}
	byName := func(a, b control.Topic) int { return cmp.Compare(a.Name, b.Name) }
	for _, t := range slices.SortedFunc(slices.Values(topics), byName) {
		counts, partitions := newTally(), []*plannedPartition(nil)
		for _, p := range t.Partitions {
			replicas := planned(p)
			counts.add(replicas, 1)
			if pl.total.add(replicas, 1); movable(t, p) {
				id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
				next := &plannedPartition{Move: Move{id, t.Name, replicas, replicas, ""}, row: p, topic: counts}
				if t.Deleted() {
					next.deleted = t.Deletion().Name
				}
				partitions = append(partitions, next)
			}
		}
		if len(partitions) > 0 {
			pl.topics = append(pl.topics, partitions)
		}
	}
	return pl
}

// settled reports whether p is in a state in which its replicas can move.
func (s *State) settled(p control.Partition) bool {
	return s.HasLeader(p) && len(p.Placement.Target) == 0 && !p.Seal.Switching()
}

func (pl *planner) set(p *plannedPartition, to nodeIDs) {
	for _, t := range []*tally{pl.total, p.topic} {
		t.add(p.To, -1)
		t.add(to, 1)
	}
	p.To = to
	pl.steps++
}

func (pl *planner) moves() (out []Move) {
	for _, p := range slices.Concat(pl.topics...) {
		if !slices.Equal(p.From, p.To) {
			out = append(out, p.Move)
		}
	}
	return out
}

// inRack counts the replicas that share a rack with a node.
func (pl *planner) inRack(replicas nodeIDs, id tiers.NodeID) (n int) {
	rack := func(id tiers.NodeID) string { return cmp.Or(pl.s.Node(id), &Node{}).Rack }
	for _, other := range replicas {
		if rack(other) == rack(id) {
			n++
		}
	}
	return n
}

// spare returns the best node for another replica of p besides kept.
func (pl *planner) spare(p *plannedPartition, kept nodeIDs) (tiers.NodeID, bool) {
	candidates := without(pl.receivers, p.To...)
	if len(candidates) == 0 {
		return 0, false
	}
	cost := func(id tiers.NodeID) []int {
		return []int{pl.inRack(kept, id), p.topic.replicas[id], pl.total.replicas[id]}
	}
	return slices.MinFunc(candidates, func(a, b tiers.NodeID) int { return slices.Compare(cost(a), cost(b)) }), true
}

func replaced(replicas nodeIDs, old, id tiers.NodeID) nodeIDs {
	out := slices.Clone(replicas)
	out[slices.Index(out, old)] = id
	return out
}

// complete raises p to a number of replicas, and spreads them over more racks if it can.
func (pl *planner) complete(p *plannedPartition, factor int) {
	for id, ok := pl.spare(p, p.To); ok && len(p.To) < factor; id, ok = pl.spare(p, p.To) {
		pl.set(p, union(p.To, nodeIDs{id}))
	}
	for _, old := range slices.Backward(only(p.To, in(pl.donors))) {
		kept := without(p.To, old)
		if id, ok := pl.spare(p, kept); ok && pl.inRack(kept, id) < pl.inRack(kept, old) {
			pl.set(p, replaced(p.To, old, id))
		}
	}
}

// handOver gives a replica or the preferred leadership of p to another node, if that is allowed.
type handOver func(p *plannedPartition, from, to tiers.NodeID) bool

func (pl *planner) moveReplica(p *plannedPartition, from, to tiers.NodeID) bool {
	if !slices.Contains(p.To, from) || slices.Contains(p.To, to) || p.topic.replicas[from] <= p.topic.replicas[to] {
		return false
	}
	if kept := without(p.To, from); pl.inRack(kept, to) > pl.inRack(kept, from) {
		return false
	}
	pl.set(p, replaced(p.To, from, to))
	return true
}

func (pl *planner) moveLeader(p *plannedPartition, from, to tiers.NodeID) bool {
	if p.To[0] != from || !slices.Contains(p.To, to) || p.topic.leaders[from] <= p.topic.leaders[to] {
		return false
	}
	pl.set(p, union(nodeIDs{to}, p.To))
	return true
}

// even hands partitions from the fullest to the emptiest nodes while their counts differ by two or more.
func (pl *planner) even(partitions []*plannedPartition, counts, totals map[tiers.NodeID]int, give handOver) {
	emptier := func(a, b tiers.NodeID) int { return cmp.Or(counts[a]-counts[b], totals[a]-totals[b], int(a-b)) }
	tried := map[[2]tiers.NodeID]int{} // by pair of nodes; keeps the work linear
	step := func() bool {
		receivers := slices.SortedFunc(slices.Values(pl.receivers), emptier)
		for _, from := range slices.Backward(slices.SortedFunc(slices.Values(pl.donors), emptier)) {
			for _, to := range receivers {
				for pair := [2]tiers.NodeID{from, to}; counts[from]-counts[to] >= 2 && tried[pair] < len(partitions); {
					if tried[pair]++; give(partitions[tried[pair]-1], from, to) {
						return true
					}
				}
			}
		}
		return false
	}
	for more := true; more; {
		more = step()
	}
}

// balance evens out the replicas, and then the preferred leaders.
func (pl *planner) balance() {
	all := slices.Concat(pl.topics...)
	run := func(give handOver, of func(*tally) map[tiers.NodeID]int) {
		for before := -1; before != pl.steps; {
			before = pl.steps
			for _, partitions := range pl.topics {
				pl.even(partitions, of(partitions[0].topic), of(pl.total), give)
			}
			pl.even(all, of(pl.total), of(pl.total), give)
		}
	}
	run(pl.moveReplica, func(t *tally) map[tiers.NodeID]int { return t.replicas })
	run(pl.moveLeader, func(t *tally) map[tiers.NodeID]int { return t.leaders })
}

// planBalance raises the partitions of each topic in factors to that many replicas, and balances them.
// Nodes that are offline or drained keep their replicas and get no more.
func (s *State) planBalance(topics []control.Topic, factors map[string]int) []Move {
	pl := s.newPlanner(topics, func(t control.Topic, p control.Partition) bool {
		return factors[t.Name] > 0 && s.settled(p)
	})
	for _, p := range slices.Concat(pl.topics...) {
		pl.complete(p, factors[p.Topic])
	}
	pl.balance()
	return pl.moves()
}

// planEvacuation replaces the replicas of one node. If no node is left for a replica, it is dropped,
// provided that at least minFactor remain and minFactor is not zero.
func (s *State) planEvacuation(topics []control.Topic, node tiers.NodeID, minFactor int) []Move {
	pl := s.newPlanner(topics, func(_ control.Topic, p control.Partition) bool {
		return in(replicated(p).Replicas)(node)
	})
	pl.receivers = without(pl.receivers, node)
	var out []Move
	for _, p := range slices.Concat(pl.topics...) {
		kept := without(p.To, node)
		switch id, ok := pl.spare(p, kept); {
		case p.row.Seal.Switching():
			p.To, p.Blocked = nil, "it is switching to object-first storage; wait until the switch has finished"
		case len(kept) == len(p.To): // it is moving already
		case ok:
			pl.set(p, replaced(p.To, node, id))
		case minFactor > 0 && len(kept) >= minFactor:
			pl.set(p, kept)
		default:
			p.To, p.Blocked = nil, "no other node can take the replica; add or undrain one, "+
				"or allow fewer replicas with --replication-factor"
		}
		switch leaderless := p.To != nil && !s.HasLeader(p.row) && !inBucket(p.row); {
		case p.To == nil && p.deleted != "": // the end of its upload removes the replica
			continue
		case leaderless && p.deleted != "":
			p.Blocked = "it has no leader, and its deleted topic is not in the trash yet; start an in-sync replica, " +
				"or give up the records that only those have with `strandline topic restore " + p.deleted + " --accept-loss`"
		case leaderless:
			p.Blocked = "it has no leader; start an in-sync replica, " +
				"or give up the records that only those have with `strandline topic elect --unclean`"
		}
		if p.Blocked != "" || !slices.Equal(p.From, p.To) {
			out = append(out, p.Move)
		}
	}
	return out
}

// planSpread gives new nodes their share of the object-first partitions, and moves nothing else.
func (s *State) planSpread(topics map[tiers.TopicID]control.Topic, newcomers nodeIDs) []Move {
	objectFirst := slices.DeleteFunc(slices.Collect(maps.Values(topics)), func(t control.Topic) bool {
		return !slices.ContainsFunc(t.Partitions, inBucket)
	})
	pl := s.newPlanner(objectFirst, func(_ control.Topic, p control.Partition) bool {
		return inBucket(p) && s.settled(p) && s.Node(p.Leader).Health.Offline == 0 // its log may be beyond the WAL
	})
	pl.receivers = newcomers
	pl.balance()
	return pl.moves()
}
