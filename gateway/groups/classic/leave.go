package classic

import (
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Leave removes members and returns an error, or nil, for each, in order. An
// instance id alone is enough: that is how operators remove static members.
func (g *Group) Leave(now time.Time, who []Identity) ([]error, []Answer) {
	errs := make([]error, len(who))
	gone := false
	for i, w := range who {
		if _, given := g.pending[w.Member]; given {
			delete(g.pending, w.Member)
			continue
		}
		m := g.instances[w.Instance]
		if m == nil || w.Member != "" {
			m, errs[i] = g.find("leave", w)
		}
		if errs[i] == nil {
			g.remove(now, m)
			gone = true
		}
	}
	switch {
	case gone:
		g.shrunk(now)
	case g.state == Preparing: // the rebalance may have been waiting for a pending member ID
		g.gather(now)
	}
	return errs, g.take()
}

// HungUp handles an abandoned request. A member whose client never received its id is removed,
// whereas Kafka keeps it for five minutes. Other members remain in the next generation until
// their session expires.
func (g *Group) HungUp(now time.Time, c Call) []Answer {
	i := slices.IndexFunc(g.members, func(m *member) bool { return m.call == c })
	if c == 0 || i < 0 {
		return nil
	}
	m := g.members[i]
	g.fail(now, m, g.reject(tiers.TimedOut, "wait for the rebalance", "the client disconnected"))
	if !m.idSent && m.Instance == "" {
		g.remove(now, m)
		g.shrunk(now)
	}
	return g.take()
}

const (
	// pulse is the longest interval between ticks while there are members, so that stalls are
	// detected.
	pulse = 5 * time.Second
	// lateness is the delay up to which a Tick counts as on time.
	lateness = time.Second
)

// Tick processes expired deadlines. If a stall delayed the call, all deadlines are extended by
// that delay, because heartbeats may still be queued.
func (g *Group) Tick(now time.Time) []Answer {
	if g.wake.IsZero() || now.Before(g.wake) {
		return nil
	}
	if late := now.Sub(g.wake); late > lateness {
		g.postpone(late)
	}
	lost := g.expire(now)
	if !g.syncBy.IsZero() && !now.Before(g.syncBy) {
		lost = g.dropUnsynced(now) || lost
	}
	switch {
	case lost:
		g.shrunk(now)
	case g.state == Preparing:
		g.gather(now)
	}
	if g.state == Preparing && !now.Before(g.gathering.until) {
		g.gathered(now)
	}
	g.rewake(now)
	return g.take()
}

// expire removes expired members and unused pending ids, and reports whether any member was
// removed.
func (g *Group) expire(now time.Time) (lost bool) {
	maps.DeleteFunc(g.pending, func(_ string, until time.Time) bool { return !now.Before(until) })
	for _, m := range slices.Clone(g.members) {
		if !m.deadline.IsZero() && !now.Before(m.deadline) {
			g.remove(now, m)
			lost = true
		}
	}
	return lost
}

// dropUnsynced removes the members that never sent SyncGroup, which may include the leader.
func (g *Group) dropUnsynced(now time.Time) (lost bool) {
	g.syncBy = time.Time{}
	for _, m := range slices.Clone(g.members) {
		if m.needsSync {
			g.remove(now, m)
			lost = true
		}
	}
	return lost
}

// postpone extends every deadline.
func (g *Group) postpone(d time.Duration) {
	for id, until := range g.pending {
		g.pending[id] = until.Add(d)
	}
	for _, m := range g.members {
		if !m.deadline.IsZero() {
			m.deadline = m.deadline.Add(d)
		}
	}
	g.gathering.until = g.gathering.until.Add(d)
	if !g.syncBy.IsZero() {
		g.syncBy = g.syncBy.Add(d)
	}
}

// rewake recomputes the next deadline.
func (g *Group) rewake(now time.Time) {
	g.wake = time.Time{}
	for _, until := range g.pending {
		g.due(until)
	}
	for _, m := range g.members {
		if !m.deadline.IsZero() {
			g.due(m.deadline)
		}
		g.due(now.Add(pulse))
	}
	if g.state == Preparing {
		g.due(g.gathering.until)
	}
	if !g.syncBy.IsZero() {
		g.due(g.syncBy)
	}
}
