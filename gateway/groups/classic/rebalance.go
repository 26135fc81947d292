package classic

import (
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// begin starts a rebalance unless one is in progress. Members waiting for an assignment must
// rejoin.
func (g *Group) begin(now time.Time) {
	if g.state == Preparing {
		return
	}
	g.gathering = window{initial: g.state == Empty}
	g.syncBy = time.Time{}
	for _, m := range g.members {
		m.needsSync = false
		g.fail(now, m, g.reject(tiers.RebalanceInProgress, "sync", "the group's membership changed: join again"))
	}
	g.enter(now, Preparing)
}

// gather completes the join phase once all members have joined and any initial delay has passed.
func (g *Group) gather(now time.Time) {
	w := &g.gathering
	if w.until.IsZero() {
		timeout := g.rebalanceTimeout()
		w.until = now.Add(timeout)
		if w.initial {
			w.until, w.grew = now.Add(g.limits.InitialDelay), false
			w.left = timeout - g.limits.InitialDelay
		}
		g.due(w.until)
	}
	switch {
	case len(g.members) == 0:
		g.complete(now)
	case w.initial && (now.Before(w.until) || w.grew && w.left > 0), len(g.pending) > 0:
	case !slices.ContainsFunc(g.members, func(m *member) bool { return !m.joined }):
		g.complete(now)
	}
}

// gathered ends the join phase, or extends the initial delay while members keep arriving.
func (g *Group) gathered(now time.Time) {
	w := &g.gathering
	if w.initial && w.grew && w.left > 0 {
		step := min(g.limits.InitialDelay, w.left)
		w.until, w.left, w.grew = now.Add(step), w.left-step, false
		g.due(w.until)
		return
	}
	g.complete(now)
}

// complete starts the next generation with the members that have joined. Static members keep their
// place until their session expires.
func (g *Group) complete(now time.Time) {
	for _, m := range slices.Clone(g.members) {
		if !m.joined && m.Instance == "" {
			g.remove(now, m)
		}
	}
	if len(g.members) == 0 {
		g.empty(now)
		return
	}
	if !g.elect() { // only absent static members remain: wait for their sessions to expire
		g.gathering.until = now.Add(g.rebalanceTimeout())
		g.due(g.gathering.until)
		return
	}
	g.next()
	g.protocol = g.choose()
	g.enter(now, Completing)
	g.syncBy = now.Add(g.rebalanceTimeout())
	g.due(g.syncBy)
	for _, m := range g.members {
		m.needsSync, m.joined, m.outdated = m.joined, false, false
		g.give(m, nil)
		if m.needsSync {
			g.respond(now, m, Answer{Join: g.joined(m)})
		}
	}
}

// empty ends the group's last generation, if one was announced.
func (g *Group) empty(now time.Time) {
	if !g.gathering.initial {
		g.next()
	}
	g.protocol, g.leader, g.reads = "", "", nil
	g.enter(now, Empty)
}

// next starts a generation with an unused number.
func (g *Group) next() {
	if g.generation == math.MaxInt32 {
		g.generation = 0
	}
	g.generation++
	g.unsaved = true
}

// elect keeps the leader if it has joined and is connected, and otherwise picks the first such
// member. It returns false if no member has joined.
func (g *Group) elect() bool {
	for _, fits := range []func(*member) bool{
		func(m *member) bool { return m.joined && m.call != 0 && m.Member == g.leader },
		func(m *member) bool { return m.joined && m.call != 0 },
		func(m *member) bool { return m.joined },
	} {
		if i := slices.IndexFunc(g.members, fits); i >= 0 {
			g.leader = g.members[i].Member
			return true
		}
	}
	return false
}

// choose returns the protocol with the most votes. Each member votes for its first protocol that
// all members support. In a tie, the protocol that received a vote first wins.
func (g *Group) choose() string {
	votes := map[string]int{}
	best := ""
	for _, m := range g.members {
		if i := slices.IndexFunc(m.protocols, g.common); i >= 0 {
			votes[m.protocols[i].Name]++
		}
	}
	for _, m := range g.members {
		for _, p := range m.protocols {
			if votes[p.Name] > votes[best] {
				best = p.Name
			}
		}
	}
	return best
}

// shrunk advances the state after members were removed.
func (g *Group) shrunk(now time.Time) {
	if g.state != Empty {
		g.begin(now)
		g.gather(now)
	}
}
