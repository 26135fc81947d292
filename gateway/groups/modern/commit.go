package modern

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Commit validates a commit and returns the history in which the member owns the partition. The
// member must have owned it in the request's epoch (KIP-1251). Otherwise the error is
// StaleMemberEpoch, which clients retry with the current epoch, and then UnknownMember, which
// they do not retry. Unlike Kafka, it rejects commits for unassigned partitions.
func (g *Group) Commit(who Identity, epoch int32, id tiers.PartitionID) (tiers.HistoryGen, error) {
	const op = "commit offsets"
	m, err := g.find(op, who)
	if err != nil {
		return 0, err
	}
	switch p, ok := m.held[id]; {
	case ok && epoch >= p.since && epoch <= g.epoch:
		return p.gen, nil
	case epoch != m.epoch:
		return 0, g.reject(tiers.StaleMemberEpoch, op, "member %q has member epoch %d, but the request has %d", m.Member, m.epoch, epoch)
	}
	return 0, g.reject(tiers.UnknownMember, op, "member %q is not assigned partition %s", m.Member, id)
}

// Ended records that the history of a member's partition has ended. The partition is revoked and
// reassigned in a later epoch.
func (g *Group) Ended(who Identity, id tiers.PartitionID, gen tiers.HistoryGen) {
	m := g.members[who.Member]
	if m == nil {
		return
	}
	if p, ok := m.held[id]; ok && p.gen == gen {
		p.ended = true
		m.held[id] = p
		g.stale = true
	}
}

// Fetch checks that a member fetches offsets with its current epoch.
func (g *Group) Fetch(member string, epoch int32) error {
	const op = "fetch offsets"
	m, err := g.find(op, Identity{Member: member})
	if err == nil && (epoch < m.epoch || epoch > g.epoch) {
		err = g.reject(tiers.StaleMemberEpoch, op, "member %q has member epoch %d, but the request has %d", member, m.epoch, epoch)
	}
	return err
}

// MayForget reports whether an operator may delete the offsets of a topic, which requires that no
// member subscribes to it.
func (g *Group) MayForget(topic string) bool {
	for _, m := range g.members {
		if m.reads(topic) {
			return false
		}
	}
	return true
}

// reads reports whether a member subscribes to a topic.
func (a *about) reads(topic string) bool {
	_, named := slices.BinarySearch(a.names, topic)
	return named || a.pattern.fits(topic)
}

// Expired reports whether a committed offset is past its retention and no member subscribes to
// its topic.
func (g *Group) Expired(now time.Time, keep time.Duration, topic string, at time.Time) bool {
	return now.Sub(at) >= keep && g.MayForget(topic)
}
