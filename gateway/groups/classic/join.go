package classic

import (
	"bytes"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Join is a JoinGroup request.
type Join struct {
	Identity
	NewID              string // id to assign if the member has none
	ClientID, Host     string
	Session, Rebalance time.Duration
	ProtocolType       string
	Protocols          []Protocol // in order of preference
	IDFirst            bool       // the client rejoins with its assigned member id (KIP-394)
	CanSkip            bool       // the client supports Joined.Skip
	Full               bool       // the node has no memory for a larger group
}

// Joined is a JoinGroup response.
type Joined struct {
	Member       string
	Generation   int32
	ProtocolType string
	Protocol     string
	Leader       string
	Skip         bool           // the leader must skip assignment (KIP-814)
	Members      []JoinedMember // set only for the group leader
}

// JoinedMember is the member metadata that the group leader receives.
type JoinedMember struct {
	Identity
	Metadata []byte
}

// maxPending limits the member ids that were issued but not yet used to join.
const maxPending = 10_000

// Join adds a new or existing member to the next generation. The response is returned when the
// join phase completes, or immediately if nothing changes.
func (g *Group) Join(now time.Time, c Call, j Join) []Answer {
	j.Protocols = eachOnce(j.Protocols)
	if err := g.join(now, c, j); err != nil {
		a := Answer{Call: c, Err: err}
		if tiers.KindOf(err) == tiers.MemberIDRequired {
			a.Join.Member = j.NewID
		}
		g.out = append(g.out, a)
	}
	return g.take()
}

func (g *Group) join(now time.Time, c Call, j Join) error {
	const op = "join"
	if !g.hasCapacity(j) {
		if m := g.byID[j.Member]; m != nil {
			g.remove(now, m)
			g.shrunk(now)
		}
		if j.Full {
			return g.reject(tiers.GroupFull, op, "the memory limit for group members is reached (groups.max_bytes)")
		}
		return g.reject(tiers.GroupFull, op, "the group has %d members (limit %d) and %d bytes of member metadata (limit %d)", len(g.members), g.limits.MaxSize, g.bytes, g.limits.MaxBytes)
	}
	if !g.sharesProtocol(j) {
		return g.reject(tiers.InconsistentProtocol, op, "the group's members use protocol type %q: configure all consumers with that type and a common assignor", g.protocolType)
	}
	if j.Member == "" {
		return g.first(now, c, j)
	}
	if _, given := g.pending[j.Member]; given && g.instances[j.Instance] == nil { // otherwise the instance would have two members
		g.admit(now, c, j, j.Member)
		return nil
	}
	m, err := g.find(op, j.Identity)
	if err != nil {
		return err
	}
	same := slices.EqualFunc(m.protocols, j.Protocols, func(a, b Protocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
	if same && !m.outdated && (g.state == Completing || g.state == Stable && g.leader != m.Member) {
		// A lost response or unchanged metadata needs no rebalance. A leader rejoins because
		// topics changed.
		m.needsSync = m.needsSync || g.state == Completing
		g.wait(now, m, c)
		g.respond(now, m, Answer{Join: g.joined(m)})
		return nil
	}
	g.rejoin(now, c, m, j)
	return nil
}

// hasCapacity checks whether the limits admit another member. Existing members count only after
// rejoining, so a group above a lowered limit shrinks at its next rebalance.
func (g *Group) hasCapacity(j Join) bool {
	m, more := g.byID[j.Member], sizeOf(j.ClientID, j.Host, j.Instance, j.Protocols)
	if was := g.has(j.Identity); was != nil {
		more -= sizeOf(was.client, was.host, was.Instance, was.protocols)
	}
	if more > 0 && (j.Full || g.tooLarge(more)) || len(g.pending) >= maxPending && j.Member == "" {
		return false
	}
	if g.limits.MaxSize == 0 || j.Member == "" && g.instances[j.Instance] != nil {
		return true
	}
	if g.state != Preparing {
		return m != nil || len(g.members) < g.limits.MaxSize
	}
	joined := 0
	for _, o := range g.members {
		if o.joined {
			joined++
		}
	}
	return m != nil && m.joined || joined < g.limits.MaxSize
}

// sharesProtocol reports whether the joining member shares a protocol with all other members.
func (g *Group) sharesProtocol(j Join) bool {
	if len(g.members) == 0 {
		return j.ProtocolType != "" && len(j.Protocols) > 0
	}
	return j.ProtocolType == g.protocolType && slices.ContainsFunc(j.Protocols, g.common)
}

// first handles a join without a member id.
func (g *Group) first(now time.Time, c Call, j Join) error {
	if m := g.instances[j.Instance]; m != nil {
		g.replace(now, c, m, j)
		return nil
	}
	if j.IDFirst && j.Instance == "" {
		until := now.Add(j.Session)
		g.pending[j.NewID] = until
		g.due(until)
		return g.reject(tiers.MemberIDRequired, "join", "join again with the assigned member id %q", j.NewID)
	}
	g.admit(now, c, j, j.NewID)
	return nil
}

// admit adds a member.
func (g *Group) admit(now time.Time, c Call, j Join, id string) {
	g.begin(now)
	if len(g.members) == 0 {
		g.protocolType = j.ProtocolType
	}
	m := &member{Identity: Identity{id, j.Instance}, idSent: j.Member != ""}
	g.add(m)
	g.gathering.grew = true
	g.rejoin(now, c, m, j)
}

// rejoin adds an existing member to the next generation, and starts a rebalance if none is in
// progress.
func (g *Group) rejoin(now time.Time, c Call, m *member, j Join) {
	g.begin(now)
	g.update(m, j)
	g.wait(now, m, c)
	m.joined = true
	g.gather(now)
}

// eachOnce removes duplicate protocols.
func eachOnce(ps []Protocol) []Protocol {
	out, named := make([]Protocol, 0, len(ps)), make(map[string]bool, len(ps))
	for _, p := range ps {
		if !named[p.Name] {
			named[p.Name] = true
			out = append(out, p)
		}
	}
	return out
}

// update stores a member's metadata from a join request.
func (g *Group) update(m *member, j Join) {
	g.count(m, -1)
	m.client, m.host, m.session, m.rebalance, m.protocols = j.ClientID, j.Host, j.Session, j.Rebalance, j.Protocols
	g.count(m, 1)
}

// replace gives a restarted static member its previous place and fences the old member id. It
// avoids a rebalance if nothing changed (KIP-345). Unlike in Kafka, newly subscribed topics count
// as a change, because they would otherwise stay unassigned.
func (g *Group) replace(now time.Time, c Call, m *member, j Join) {
	was := m.Member
	g.fail(now, m, g.reject(tiers.FencedInstance, "join", "a consumer with the same group.instance.id %q has joined as member %q", j.Instance, j.NewID))
	delete(g.byID, was)
	m.Member, m.idSent = j.NewID, false
	g.byID[m.Member] = m
	leads := g.leader == was
	if leads {
		g.leader = m.Member
	}
	before := g.topicsOf(m)
	g.update(m, j)
	if m.outdated { // its assignment refers to a history that has ended
		g.begin(now)
	}
	if g.state != Stable || g.choose() != g.protocol || !before.equal(g.topicsOf(m)) {
		g.rejoin(now, c, m, j)
		return
	}
	g.unsaved = true
	joined := g.joined(m)
	if joined.Skip = leads && j.CanSkip; leads && !j.CanSkip {
		joined.Leader, joined.Members = was, nil // so that the member does not act as the leader
	}
	g.wait(now, m, c)
	g.respond(now, m, Answer{Join: joined})
}

// joined builds a member's JoinGroup response.
func (g *Group) joined(m *member) Joined {
	out := Joined{Member: m.Member, Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol, Leader: g.leader}
	if g.leader != m.Member {
		return out
	}
	for _, o := range g.members {
		out.Members = append(out.Members, JoinedMember{o.Identity, o.metadata(g.protocol)})
	}
	return out
}

// metadata returns a member's metadata for a protocol.
func (m *member) metadata(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}
