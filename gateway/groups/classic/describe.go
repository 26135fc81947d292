package classic

import "time"

// Description describes a group for DescribeGroups and the admin API.
type Description struct {
	State        State
	Since        time.Time // time of the last state change
	Generation   int32     // 0 if the group never had members
	ProtocolType string
	Protocol     string // set while the group is stable
	Leader       string
	Members      []DescribedMember
}

// DescribedMember describes a member of a group.
type DescribedMember struct {
	Identity
	ClientID, Host     string
	Session, Rebalance time.Duration
	Metadata           []byte // set while the group is stable
	Assignment         []byte // set while the group is stable
}

// Describe returns the group's state and members.
func (g *Group) Describe() Description {
	d := Description{State: g.state, Since: g.since, Generation: g.generation, ProtocolType: g.protocolType, Leader: g.leader}
	if g.state == Stable {
		d.Protocol = g.protocol
	}
	for _, m := range g.members {
		dm := DescribedMember{Identity: m.Identity, ClientID: m.client, Host: m.host, Session: m.session, Rebalance: m.rebalance}
		if g.state == Stable {
			dm.Metadata, dm.Assignment = m.metadata(g.protocol), m.assignment
		}
		d.Members = append(d.Members, dm)
	}
	return d
}

// Summary describes a group in a listing.
type Summary struct {
	State        State
	Generation   int32 // 0 if the group never had members
	ProtocolType string
	Size         int // number of members
}

// Summary returns the group's entry for listings.
func (g *Group) Summary() Summary {
	return Summary{State: g.state, Generation: g.generation, ProtocolType: g.protocolType, Size: len(g.members)}
}

// State returns the group's state.
func (g *Group) State() State { return g.state }

// Size returns the number of members.
func (g *Group) Size() int { return len(g.members) }
