package modern

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// reconcile moves a member one step towards the target and reports whether its assignment changed.
// reported is the owned partitions in this heartbeat. Only they acknowledge a revocation, since an
// earlier report may predate the assignment.
//
// Ownership changes are persisted. Revocation requests are resent after a restart and members
// report their own epoch, so one join does not cause a write for every other member.
func (g *Group) reconcile(now time.Time, m *member, reported map[tiers.PartitionID]bool) (changed bool) {
	if g.reconciled(m) {
		return false
	}
	var rest []tiers.PartitionID             // pending revocation
	revoking, unacknowledged := false, false // a revocation was already requested; an assignment is unacknowledged
	for id, p := range m.held {
		switch {
		case !p.revoked && m.target[id] && !p.ended:
			unacknowledged = unacknowledged || !p.taken
		case reported != nil && !reported[id]: // the member revoked it, or never received it
			g.free(m, id)
			g.unsaved, changed = true, changed || !p.revoked
		default:
			rest, revoking = append(rest, id), revoking || p.revoked
		}
	}
	if len(rest) > 0 {
		if revoking { // finish these first, or each join would extend the revocation deadline
			return changed
		}
		g.revoke(now, m, rest)
		return true
	}
	m.revokeBy = time.Time{}
	if m.epoch != g.epoch {
		m.previous, m.epoch = m.epoch, g.epoch
	}
	if unacknowledged { // wait for the acknowledgement: newer partitions would be missing from it and appear revoked
		return changed
	}
	for id := range m.target {
		if g.holders[id] == nil {
			g.holders[id] = m
			m.held[id] = grant{gen: g.topics[g.index[id.Topic]].Gens[id.Index], since: g.epoch}
			g.unsaved, changed = true, true
		}
	}
	return changed
}

// revoke requests that a member give up partitions.
func (g *Group) revoke(now time.Time, m *member, ids []tiers.PartitionID) {
	for _, id := range ids {
		p := m.held[id]
		p.revoked = true
		m.held[id] = p
	}
	m.revokeBy = now.Add(m.rebalance)
	g.due(m.revokeBy)
}

// assigned returns the partitions that a member should own now.
func (m *member) assigned() []tiers.PartitionID {
	out := make([]tiers.PartitionID, 0, len(m.held))
	for id, p := range m.held {
		if !p.revoked {
			out = append(out, id)
		}
	}
	slices.SortFunc(out, byID)
	return out
}

func byID(a, b tiers.PartitionID) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Index, b.Index))
}

// reconciled reports whether a member has reached its target assignment.
func (g *Group) reconciled(m *member) bool { return m.epoch == g.epoch && len(m.held) == len(m.target) }

// see records the current topics, and checks whether the target assignment still matches them.
func (g *Group) see(topics []Topic) {
	if g.index == nil || !same(g.topics, topics) {
		g.topics, g.index = topics, make(map[tiers.TopicID]int, len(topics))
		for i := range topics {
			g.index[topics[i].ID] = i
		}
		g.stale = g.stale || !g.fits()
	}
}

// updateTarget computes a new target assignment if the current one is stale.
func (g *Group) updateTarget() {
	if g.stale {
		g.epoch++
		g.stale, g.unsaved = false, true
		g.retarget()
	}
}

// same reports whether two topic lists are the same.
func same(a, b []Topic) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

// fits reports whether the target covers exactly the subscribed partitions.
func (g *Group) fits() bool {
	target := map[tiers.PartitionID]bool{}
	for _, m := range g.members {
		maps.Copy(target, m.target)
	}
	read := map[int]bool{}
	for _, m := range g.members {
		for _, t := range g.subscribed(m) {
			read[t] = true
		}
	}
	n := 0
	for t := range read {
		for i := range g.topics[t].Gens {
			if !target[tiers.PartitionID{Topic: g.topics[t].ID, Index: int32(i)}] {
				return false
			}
			n++
		}
	}
	return n == len(target)
}

// retarget computes the target assignment of the epoch.
func (g *Group) retarget() {
	counts := make([]int32, len(g.topics))
	for i := range g.topics {
		counts[i] = int32(len(g.topics[i].Gens))
	}
	rs := make([]*reader, 0, len(g.members))
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		m := g.members[id]
		r := &reader{id: id, instance: m.Instance, topics: g.subscribed(m), has: map[int][]int32{}}
		for _, p := range slices.SortedFunc(maps.Keys(m.target), byID) {
			if t, ok := g.index[p.Topic]; ok {
				r.has[t] = append(r.has[t], p.Index)
			}
		}
		rs = append(rs, r)
	}
	g.found = g.known()
	assignors()[g.assignor()](rs, counts)
	for _, r := range rs {
		m := g.members[r.id]
		clear(m.target)
		for t, ps := range r.has {
			for _, p := range ps {
				m.target[tiers.PartitionID{Topic: g.topics[t].ID, Index: p}] = true
			}
		}
	}
}

// known returns the number of topics that the members' patterns match. A shared pattern counts
// once.
func (g *Group) known() (n int) {
	counted := map[*pattern]bool{nil: true}
	for _, m := range g.members {
		if p := m.pattern; !counted[p] {
			counted[p] = true
			n += len(p.found)
		}
	}
	return n
}

// subscribed returns the sorted indexes of a member's subscribed topics.
func (g *Group) subscribed(m *member) []int {
	matched := g.matched(m)
	if len(m.names) == 0 {
		return matched
	}
	out := slices.Clone(matched)
	for _, name := range m.names {
		if i, ok := slices.BinarySearchFunc(g.topics, name, func(t Topic, name string) int { return cmp.Compare(t.Name, name) }); ok {
			out = append(out, i)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// assignor returns the assignor that most members prefer. In a tie, the first in Assignors wins.
func (g *Group) assignor() string {
	votes := map[string]int{}
	for _, m := range g.members {
		votes[m.about.assignor]++
	}
	best := Assignors()[0]
	for _, name := range Assignors() {
		if votes[name] > votes[best] {
			best = name
		}
	}
	return best
}
