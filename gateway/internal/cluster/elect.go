package cluster

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// The election rules. They are pure, and never modify a partition's slices in place.

type nodeIDs = []tiers.NodeID

func only(ids nodeIDs, keep func(tiers.NodeID) bool) nodeIDs {
	return slices.DeleteFunc(slices.Clone(ids), func(id tiers.NodeID) bool { return !keep(id) })
}

func in(ids nodeIDs) func(tiers.NodeID) bool {
	return func(id tiers.NodeID) bool { return slices.Contains(ids, id) }
}

func without(ids nodeIDs, drop ...tiers.NodeID) nodeIDs {
	return slices.DeleteFunc(slices.Clone(ids), in(drop))
}

func union(a, b nodeIDs) nodeIDs { return slices.Concat(a, without(b, a...)) }

// inBucket reports whether the bucket has every acknowledged record, so that any node can lead.
func inBucket(p control.Partition) bool { return p.Seal.Sealed() && !p.Seal.Switching() }

// replicated gives a partition that was created on a single node its replica lists.
func replicated(p control.Partition) control.Partition {
	if len(p.Replicas) == 0 {
		p.Replicas, p.InSync = nodeIDs{p.Leader}, nodeIDs{p.Leader}
	}
	return p
}

// best returns the first eligible candidate, or else the first that is online.
func (s *State) best(candidates nodeIDs) (tiers.NodeID, bool) {
	for _, suitable := range []func(tiers.NodeID) bool{s.eligible, s.online} {
		if i := slices.IndexFunc(candidates, suitable); i >= 0 {
			return candidates[i], true
		}
	}
	return 0, false
}

// successor is best for a change of leader (N11).
func (s *State) successor(candidates nodeIDs) (tiers.NodeID, bool) {
	return s.best(slices.DeleteFunc(slices.Clone(candidates), s.silent))
}

// takesOver reports whether a node should receive a leadership that it does not have.
func (s *State) takesOver(id tiers.NodeID) bool { return s.eligible(id) && !s.silent(id) }

// fallback returns the candidate to which a replica gives way when it may have lost records. A silent
// node qualifies, because it may be the only one that has them.
func (s *State) fallback(candidates nodeIDs) (tiers.NodeID, bool) {
	if id, ok := s.successor(candidates); ok {
		return id, true
	}
	return s.best(candidates)
}

// policy holds the settings that decide elections.
type policy struct {
	unclean bool // unclean.leader.election.enable
	// Leadership returns to a preferred replica that has been online since before this time.
	stableSince time.Time

	minInSync int  // min.insync.replicas; 0 while the format level allows no eligible replicas
	flushes   bool // replicas flush records before they confirm them
}

// reconcile returns p as it should be with the nodes in s. It holds no unclean election.
func (s *State) reconcile(p control.Partition, rules policy) control.Partition {
	if p.Placement.Rebuilt { // see ElectLongest
		return p
	}
	kept := func(id tiers.NodeID) bool { return s.keptRecords(id, rules) }
	next := s.finishReassignment(rules.withEligible(replicated(p), only(p.Placement.Eligible, kept)))
	switch first := next.Replicas[0]; {
	case !s.eligible(next.Leader) || next.Placement.DiskLost:
		next = s.replaceLeader(next)
	case s.takesOver(first) && s.Node(first).Since.Before(rules.stableSince) && in(next.InSync)(first) &&
		!next.Seal.Switching():
		next.Leader = first
	}
	// Without a leader nothing is written, so offline replicas stay in sync and any can take over.
	if s.online(next.Leader) && slices.ContainsFunc(next.InSync, func(id tiers.NodeID) bool { return !s.online(id) }) {
		next.InSync = only(next.InSync, s.online)
	}
	next = rules.withEligible(next, only(electable(p), kept))
	if !next.SameLeadership(p) {
		next.Epoch++
	}
	return next
}

// replaceLeader finds a successor for a leader that is drained, unfit, stopping, offline or without data.
func (s *State) replaceLeader(p control.Partition) control.Partition {
	if s.unfit(p.Leader) && !slices.ContainsFunc(p.InSync, s.eligible) { // it may be why they are out of sync
		if fit := only(p.Placement.Eligible, s.takesOver); len(fit) > 0 {
			return promote(p, fit[0])
		}
		if inBucket(p) && slices.ContainsFunc(s.rotation(0), s.takesOver) {
			return s.electAnyNode(p)
		}
	}
	if id, ok := s.successor(union(nodeIDs{p.Leader}, only(p.Replicas, in(p.InSync)))); ok && !p.Placement.DiskLost {
		p.Leader = id
		return p
	}
	if slices.ContainsFunc(p.InSync, s.silent) { // each choice below would take it out of the in-sync replicas
		return p
	}
	if id, ok := s.successor(p.Placement.Eligible); ok && s.status(p.Leader) == Offline {
		return promote(p, id)
	}
	if inBucket(p) {
		p = s.electAnyNode(p)
	}
	return p
}

// electAnyNode gives a partition whose records are all in the bucket to the best node.
func (s *State) electAnyNode(p control.Partition) control.Partition {
	id, ok := s.successor(union(p.Replicas, s.rotation(int(p.Index))))
	if !ok {
		return p
	}
	if !in(p.Replicas)(id) && len(p.Placement.Target) == 0 { // the temporary leader leaves when the replicas return
		p.Placement.Original, p.Placement.Target = p.Replicas, p.Replicas
	}
	p.Leader, p.Replicas, p.InSync = id, union(p.Replicas, nodeIDs{id}), nodeIDs{id}
	return p
}

// byLastKnownRole returns the leader, then the other in-sync replicas, then the rest.
func byLastKnownRole(p control.Partition) nodeIDs {
	return union(union(nodeIDs{p.Leader}, p.InSync), p.Replicas)
}

// replicaState is what a node that starts again knows about its records.
type replicaState int

const (
	intact    replicaState = iota // it has every record that it confirmed
	unflushed                     // it may have lost the newest ones
	lostDisk
)

// restart returns p after node id has started again. It leaves the in-sync replicas if another one is
// online, or silent and possibly more complete. Without its disk, it always leaves.
func (s *State) restart(p control.Partition, id tiers.NodeID, state replicaState) control.Partition {
	diskLost := state == lostDisk
	if !in(replicated(p).InSync)(id) || p.Placement.Rebuilt && !diskLost {
		return p
	}
	p = replicated(p)
	others := without(only(p.Replicas, in(p.InSync)), id)
	successor, ok := s.successor(others)
	if state != intact {
		successor, ok = s.fallback(others)
	}
	if !ok && diskLost && len(others) > 0 {
		successor, ok = others[0], true
	}
	if ok {
		if p.InSync = others; p.Leader == id {
			p.Leader = successor
		}
	} else if diskLost && !p.Seal.Sealed() { // a sealed partition detects missing records itself
		p.Placement.DiskLost = true
		p.Placement.Rebuilt = false
	}
	p.Epoch++
	return p
}

// reassign begins to move p to the target replicas. A nil target cancels the move.
func (s *State) reassign(p control.Partition, target nodeIDs) (control.Partition, error) {
	if len(p.Placement.Target) == 0 {
		p.Placement.Original = p.Replicas
	}
	if target == nil {
		target = p.Placement.Original
	}
	if err := control.CheckReplicas("", 1, []nodeIDs{target}, func(id tiers.NodeID) bool { return s.Node(id) != nil || in(p.Replicas)(id) }); err != nil {
		return p, tiers.E(tiers.InvalidReplicaAssignment, "", "", "replicas %v must be one or more distinct nodes of the cluster", target)
	}
	if p.Seal.Switching() {
		return p, tiers.E(tiers.InvalidRequest, "", "", "the partition is switching to object-first storage: wait until the switch reaches phase 2, when all existing records are uploaded")
	}
	staying := union(p.Placement.Original, p.InSync)
	if p.Placement.Leaderless() { // any replica may have the newest log
		staying = p.Replicas
	}
	p.Placement.Target, p.Replicas = target, union(target, staying)
	return s.finishReassignment(p), nil
}

// finishReassignment drops the old replicas once the new ones are in sync, unless that would leave
// fewer in-sync replicas than the original ones provide.
func (s *State) finishReassignment(p control.Partition) control.Partition {
	move := p.Placement
	if len(move.Target) == 0 || move.Leaderless() {
		return p
	}
	inSync := only(only(move.Target, in(p.InSync)), s.online)
	if slices.ContainsFunc(inSync, s.silent) { // the old replicas may be the only live ones
		return p
	}
	leader, ok := s.best(union(only(nodeIDs{p.Leader}, in(inSync)), inSync))
	ok = ok && (!s.unfit(leader) || !s.eligible(p.Leader))
	catchingUp := without(move.Target, union(move.Original, inSync)...)
	if ok && len(catchingUp) == 0 && len(inSync) >= min(len(move.Target), len(only(move.Original, in(p.InSync)))) {
		p.Leader, p.Replicas, p.InSync, p.Placement = leader, move.Target, inSync, control.Placement{}
	}
	return p
}
