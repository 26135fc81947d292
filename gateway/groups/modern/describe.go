package modern

import (
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// State is Kafka's name for a group state.
type State string

// The group states.
const (
	Empty       State = "Empty"       // no members
	Assigning   State = "Assigning"   // the next heartbeat computes a new target assignment
	Reconciling State = "Reconciling" // members move towards the target
	Stable      State = "Stable"      // every member has its target assignment
)

// State returns the group's state.
func (g *Group) State() State {
	switch {
	case len(g.members) == 0:
		return Empty
	case g.stale:
		return Assigning
	}
	for _, m := range g.members {
		if !g.reconciled(m) {
			return Reconciling
		}
	}
	return Stable
}

// Epoch returns the group epoch, which no member's epoch exceeds.
func (g *Group) Epoch() int32 { return g.epoch }

// Description describes a group for ConsumerGroupDescribe and the admin API.
type Description struct {
	State    State
	Epoch    int32
	Assignor string
	Members  []DescribedMember // sorted by ID
}

// DescribedMember describes a member of a group.
type DescribedMember struct {
	Identity
	Epoch                int32
	ClientID, Host, Rack string
	Rebalance            time.Duration
	Names                []string // subscribed topics
	Regex                string   // subscription pattern, if any
	Assigned, Target     []tiers.PartitionID
}

// Describe returns the group's state and members.
func (g *Group) Describe() Description {
	d := Description{State: g.State(), Epoch: g.epoch, Assignor: g.assignor()}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		m := g.members[id]
		d.Members = append(d.Members, DescribedMember{
			Identity: m.Identity, Epoch: m.epoch, ClientID: m.client, Host: m.host, Rack: m.rack, Rebalance: m.rebalance,
			Names: m.names, Regex: m.pattern.String(), Assigned: m.assigned(), Target: slices.SortedFunc(maps.Keys(m.target), byID),
		})
	}
	return d
}
