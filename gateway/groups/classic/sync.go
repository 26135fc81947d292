package classic

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Sync is a SyncGroup request. The leader's carries all assignments.
type Sync struct {
	Identity
	Generation   int32
	ProtocolType string // optional
	Protocol     string // optional
	Assignments  map[string][]byte
	HistoryOf    func(tiers.TopicPartition) History // returns a partition's current history
	Full         bool                               // the node has no memory for a larger group
}

// Synced is a SyncGroup response.
type Synced struct {
	ProtocolType string
	Protocol     string
	Assignment   []byte
}

// Sync responds once the leader has sent the assignments.
func (g *Group) Sync(now time.Time, c Call, s Sync) []Answer {
	if err := g.sync(now, c, s); err != nil {
		g.out = append(g.out, Answer{Call: c, Err: err})
	}
	return g.take()
}

func (g *Group) sync(now time.Time, c Call, s Sync) error {
	const op = "sync"
	m, err := g.current(op, s.Identity, s.Generation)
	switch {
	case err != nil:
		return err
	case s.ProtocolType != "" && s.ProtocolType != g.protocolType, s.Protocol != "" && s.Protocol != g.protocol:
		return g.reject(tiers.InconsistentProtocol, op, "group generation %d uses protocol type %s and protocol %q, but the request has %s and %q", g.generation, g.protocolType, g.protocol, s.ProtocolType, s.Protocol)
	case g.state == Preparing:
		return g.reject(tiers.RebalanceInProgress, op, "the group is rebalancing: join again")
	}
	if g.state == Completing && g.leader == m.Member {
		more := 0
		for _, o := range g.members {
			more += len(s.Assignments[o.Member]) - len(o.assignment)
		}
		if more > 0 && (s.Full || g.tooLarge(more)) {
			return g.reject(tiers.GroupFull, op, "assignments of %d bytes exceed the memory limit", more)
		}
	}
	m.needsSync = false
	g.wait(now, m, c)
	switch {
	case g.state == Stable:
		g.respond(now, m, g.synced(m))
	case g.leader == m.Member:
		g.assign(now, s.Assignments)
		g.remember(s.HistoryOf)
	}
	return nil
}

// assign distributes the leader's assignments. An omitted member gets an empty one.
func (g *Group) assign(now time.Time, to map[string][]byte) {
	for _, m := range g.members {
		g.give(m, to[m.Member])
	}
	g.enter(now, Stable)
	g.unsaved = true
	for _, m := range g.members {
		if m.call != 0 {
			g.respond(now, m, g.synced(m))
		}
	}
}

func (g *Group) synced(m *member) Answer {
	return Answer{Sync: Synced{ProtocolType: g.protocolType, Protocol: g.protocol, Assignment: m.assignment}}
}

// Heartbeat keeps a member's session alive. RebalanceInProgress means that the member must rejoin.
func (g *Group) Heartbeat(now time.Time, who Identity, generation int32) error {
	const op = "heartbeat"
	m, err := g.current(op, who, generation)
	if err != nil {
		return err
	}
	g.renew(now, m)
	if g.state == Preparing {
		return g.reject(tiers.RebalanceInProgress, op, "the group is rebalancing: join again")
	}
	return nil
}

// Commit checks whether a commit is allowed. It must come from a member of the current generation
// or, if the group is empty, from a non-member (generation -1).
func (g *Group) Commit(now time.Time, who Identity, generation int32) error {
	const op = "commit offsets"
	switch {
	case generation < 0 && g.state == Empty:
		return nil
	case generation < 0 && who == Identity{}:
		return g.reject(tiers.UnknownMember, op, "only members may commit offsets while the group is active: stop its consumers first")
	case g.generation == 0 && g.state == Empty:
		return g.reject(tiers.IllegalGeneration, op, "unknown generation %d: join the group first", generation)
	}
	m, err := g.current(op, who, generation)
	if err != nil {
		return err
	}
	if g.state == Completing {
		return g.reject(tiers.RebalanceInProgress, op, "generation %d has no assignment yet: complete SyncGroup first", generation)
	}
	g.renew(now, m)
	return nil
}
