package groups

// A static member stays in its group after it has stopped, so it would keep its own successor from
// joining with the other protocol. If no other member can be running, the successor starts an empty
// group that continues the generations. The old group stays if the join is rejected.

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
)

// onlyInstance reports whether m is a classic consumer group whose only member has this instance ID.
// That member may still be running. As after any replacement, it is then rejected.
func onlyInstance(m machine, instance string) bool {
	g, ok := m.(*classic.Group)
	return ok && instance != "" && g.Size() == 1 && g.Has(classic.Identity{Instance: instance}) &&
		g.Summary().ProtocolType == classic.ConsumerProtocol
}

// classicFor returns the state machine for a classic join, or false if KIP-848 members hold the group.
func (c *Coordinator) classicFor(group string, m machine, now time.Time, j classic.Join) (*classic.Group, bool) {
	g, ok := m.(*modern.Group)
	if !ok || j.Instance == "" || !g.Has(modern.Identity{Instance: j.Instance}) {
		return classicOf(m)
	}
	running := func(member modern.DescribedMember) bool { return member.Epoch != modern.Away }
	if j.ProtocolType != classic.ConsumerProtocol || slices.ContainsFunc(g.Describe().Members, running) {
		return nil, false
	}
	empty, _ := c.machineOf(control.Group{ID: group, Generation: g.Epoch(), Since: now}) // no members to decode
	return classicOf(empty)
}
