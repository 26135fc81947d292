package cluster

import (
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// rotation returns all node IDs, beginning with the nth.
func (s *State) rotation(n int) nodeIDs {
	out := make(nodeIDs, len(s.Nodes))
	for i := range out {
		out[i] = s.Nodes[(n+i)%len(out)].ID
	}
	return out
}

const defaultFactor = 3

// load counts the partitions that a node should lead, and those that it stores.
type load struct{ leaders, replicas int }

// Place chooses the replicas of n new partitions, given the existing topics. A factor of -1 selects
// three replicas, or all nodes of a smaller cluster. A partition's replicas span as many racks as
// possible. Nodes that are offline or drained are used only if the factor requires it, so a topic
// that is created during a restart still gets all of its replicas.
func (s *State) Place(topics []control.Topic, n int32, factor int16) ([][]tiers.NodeID, error) {
	if factor == -1 {
		factor = int16(min(defaultFactor, len(s.Nodes)))
	}
	if factor < 1 || int(factor) > len(s.Nodes) {
		return nil, tiers.E(tiers.InvalidReplicationFactor, "place partitions", "", "replication factor %d is not possible in a %d-node cluster", factor, len(s.Nodes))
	}
	existing, added := map[tiers.NodeID]load{}, map[tiers.NodeID]load{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			count(existing, p.Replicas)
		}
	}
	out := make([]nodeIDs, n)
	for i := range out {
		racks := map[string]int{}
		for range factor {
			cost := func(id tiers.NodeID) []int {
				unavailable := slices.Index([]bool{s.eligible(id), s.online(id), true}, true)
				if len(out[i]) == 0 {
					return []int{unavailable, added[id].leaders, existing[id].leaders}
				}
				return []int{unavailable, racks[s.Node(id).Rack], added[id].replicas, existing[id].replicas}
			}
			// The rotation varies the second replica, so that a failed node's load is spread out.
			id := slices.MinFunc(without(s.rotation(i+i/len(s.Nodes)*min(len(out[i]), 1)), out[i]...), func(a, b tiers.NodeID) int { return slices.Compare(cost(a), cost(b)) })
			out[i] = append(out[i], id)
			racks[s.Node(id).Rack]++
		}
		count(added, out[i])
	}
	return out, nil
}

func count(loads map[tiers.NodeID]load, replicas nodeIDs) {
	for i, id := range replicas {
		l := loads[id]
		if l.replicas++; i == 0 {
			l.leaders++
		}
		loads[id] = l
	}
}

// Coordinator returns the node that should hold a group coordinator slot. Only the slots of a node
// that fails, stops or is drained move to other nodes.
func (s *State) Coordinator(slot int) (tiers.NodeID, bool) {
	if len(s.Nodes) == 0 {
		return 0, false
	}
	return s.best(append(s.rotation(slot)[:1], s.rotation(slot/len(s.Nodes))...))
}
