package cluster

import (
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// Eligible replicas (KIP-966). While a partition has fewer in-sync replicas than min.insync.replicas,
// it acknowledges nothing with acks=all. A replica that left the in-sync replicas on the way down
// therefore still has every acknowledged record, and can lead if no in-sync replica is online.
//
// The leader holds its high watermark at the eligible replicas too, so that they also have every
// record that a consumer has seen. It learns of them with its leader epoch, so every change of them
// begins a new epoch. Safety thus does not depend on the nodes agreeing on min.insync.replicas.
// Dropping an eligible replica is always safe, and only a replica that is electable may be added.

// electable returns the replicas that have every committed record.
func electable(p control.Partition) nodeIDs { return union(p.InSync, p.Placement.Eligible) }

// enoughInSync reports whether the leader of p accepts acks=all writes.
func enoughInSync(p control.Partition, minInSync int) bool {
	return len(p.InSync) >= min(minInSync, len(p.Replicas)-p.Adding())
}

// withEligible returns p with those of the candidates as eligible replicas that it needs. The
// candidates must have every committed record.
func (rules policy) withEligible(p control.Partition, candidates nodeIDs) control.Partition {
	p.Placement.Eligible = nil
	if enoughInSync(p, rules.minInSync) || p.Seal.Phase != seal.Classic || p.Placement.Leaderless() {
		return p
	}
	if ids := without(only(p.Replicas, in(candidates)), p.InSync...); len(ids) > 0 {
		p.Placement.Eligible = ids
	}
	return p
}

// keptRecords reports whether a node's replica is known to have all records that it confirmed. A
// node that went offline without closing its logs may have lost those that were not flushed.
func (s *State) keptRecords(id tiers.NodeID, rules policy) bool {
	n := s.Node(id)
	return n != nil && (rules.flushes || n.Status != Offline || n.Flushed)
}

// promote makes an eligible replica the leader and the only in-sync replica.
func promote(p control.Partition, id tiers.NodeID) control.Partition {
	p.Leader, p.InSync, p.Placement.Eligible = id, nodeIDs{id}, without(p.Placement.Eligible, id)
	return p
}

// rejoin returns p after node id has started again. flushed means that its last process closed its
// logs. A replica that may have lost records is not eligible, and gives way to one that is.
func (s *State) rejoin(p control.Partition, id tiers.NodeID, diskLost, flushed bool, rules policy) control.Partition {
	candidates, next, state := electable(p), p, intact
	if diskLost {
		state = lostDisk
	} else if !flushed && !rules.flushes {
		state = unflushed
	}
	if state != intact {
		candidates = without(candidates, id)
		next = s.giveWay(p, id)
	}
	next = s.restart(next, id, state)
	if p.Placement.Rebuilt && next.Placement.DiskLost && rules.unclean { // that election would not await the others
		next = awaitReplicas(next)
	}
	next = rules.withEligible(next, candidates)
	if next.Epoch == p.Epoch && !next.SameLeadership(p) {
		next.Epoch++
	}
	return next
}

// giveWay returns p after replica id may have lost records. If it is the last in-sync replica, an
// eligible one replaces it, even if that one is offline.
func (s *State) giveWay(p control.Partition, id tiers.NodeID) control.Partition {
	others := without(p.Placement.Eligible, id)
	if p.Placement.Eligible = others; len(others) == 0 || len(without(p.InSync, id)) > 0 || p.Seal.Sealed() {
		return p
	}
	if successor, ok := s.fallback(others); ok {
		return promote(p, successor)
	}
	return promote(p, others[0])
}

// afterRule drops the eligible replicas that a Rule has made obsolete by turning before into after.
func (rules policy) afterRule(before, after control.Partition) control.Partition {
	if isUnclean(before, after) {
		return rules.withEligible(after, nil)
	}
	return rules.withEligible(after, after.Placement.Eligible)
}
