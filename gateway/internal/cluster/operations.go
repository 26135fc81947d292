package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Operations that an operator requests. Any node can run them.

func unknownNode(op string, id tiers.NodeID) error {
	return tiers.E(tiers.InvalidRequest, op, "", "the cluster has no node %d: see `strandline cluster status`", id)
}

// unstartedNode is unknownNode for one that has replicas, as after a rebuild.
func unstartedNode(op string, id tiers.NodeID) error {
	return tiers.E(tiers.InvalidRequest, op, "", "node %d has replicas, but has not started on this control database: "+
		"start it first, with an empty directory if its own is gone", id)
}

// Drain moves leaderships and coordinator slots away from a node, or allows them again. The node
// keeps its replicas, and goes on leading the partitions that have no other in-sync replica.
func (m *Member) Drain(ctx context.Context, id tiers.NodeID, drained bool) error {
	_, err := m.update(ctx, func(s *State) error {
		if s.Node(id) == nil {
			return unknownNode("drain node", id)
		}
		s.Node(id).Drained = drained
		return nil
	})
	if err != nil {
		return err
	}
	return m.reconcileNow(ctx)
}

// Remove deletes the entry of a stopped node that has no replicas.
func (m *Member) Remove(ctx context.Context, id tiers.NodeID) error {
	const op = "remove node"
	topics, err := m.o.Store.Topics(ctx)
	if err != nil {
		return err
	}
	for _, t := range topics {
		if slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return in(p.Replicas)(id) }) {
			what := "topic " + t.Name
			if t.Deleted() {
				what = "deleted topic " + t.Deletion().Name + ", whose records are not in the trash yet"
			}
			if m.State().Node(id) == nil {
				return unstartedNode(op, id)
			}
			return tiers.E(tiers.Conflict, op, "",
				"node %d has replicas of %s: move them with `strandline cluster remove %[1]d --reassign`", id, what)
		}
	}
	if s := m.State(); in(s.PossibleHolders())(id) && (s.Node(id) == nil || !s.leased(s.Node(id))) {
		var cancel context.CancelFunc
		ctx, cancel = outlastCaller(ctx)
		defer cancel()
		if err := m.giveUp(ctx, nodeKey(id)); err != nil {
			return err
		}
	}
	_, err = m.update(ctx, func(s *State) error {
		switch n, awaited := s.Node(id), s.LostMoves.remove(id); {
		case n == nil && awaited:
			return nil
		case n == nil:
			return unknownNode(op, id)
		case s.leased(n):
			return tiers.E(tiers.Conflict, op, "", "node %d is running: stop it first", id)
		}
		if s.Removed == nil {
			s.Removed = map[tiers.NodeID]int64{}
		}
		s.Removed[id] = s.lastStamp(*s.Node(id))
		s.Nodes = slices.DeleteFunc(s.Nodes, func(n Node) bool { return n.ID == id })
		return nil
	})
	return err
}

// Rule is an operator's change of one partition.
type Rule func(*State, control.Partition) (control.Partition, error)

// Reassign returns the Rule that begins to move a partition to other replicas. A nil target cancels the move.
func (m *Member) Reassign(ctx context.Context, id tiers.PartitionID, target []tiers.NodeID) Rule {
	refusal := m.checkLeaving(ctx, id, target)
	return func(s *State, p control.Partition) (control.Partition, error) {
		if refusal != nil && !p.Placement.Rebuilt { // see keepAnswering
			return p, refusal
		}
		return s.reassign(p, target)
	}
}

// LeaveFunc returns an error while replicas must not leave a partition, because the bucket may lack some of their
// records. online means that one of those replicas is on a node that is online.
type LeaveFunc func(ctx context.Context, id tiers.PartitionID, online bool) error

// LeaveWith sets the function that reassignments call first. It must precede them.
func (m *Member) LeaveWith(f LeaveFunc) { m.mayLeave.Store(&f) }

func (m *Member) checkLeaving(ctx context.Context, id tiers.PartitionID, target nodeIDs) error {
	p, mayLeave := m.rowOf(id), m.mayLeave.Load()
	if target == nil {
		target = p.Placement.Original
	}
	leaving := without(p.Replicas, target...)
	if len(leaving) == 0 || mayLeave == nil {
		return nil
	}
	return (*mayLeave)(ctx, id, slices.ContainsFunc(leaving, m.State().online))
}

// Elect makes an in-sync replica the leader.
func Elect(id tiers.NodeID) Rule {
	return func(s *State, p control.Partition) (control.Partition, error) {
		switch {
		case !s.online(id):
			return p, tiers.E(tiers.Conflict, "", "", "node %d cannot become the leader because it is offline", id)
		case s.silent(id):
			return p, tiers.E(tiers.Conflict, "", "", "node %d cannot become the leader because its lease has expired", id)
		case s.unfit(id):
			return p, tiers.E(tiers.Conflict, "", "",
				"node %d cannot become the leader because of a fault: see `strandline cluster status`", id)
		case !s.eligible(id):
			return p, tiers.E(tiers.Conflict, "", "", "node %d cannot become the leader because it is drained", id)
		case !in(p.InSync)(id):
			return p, tiers.E(tiers.Conflict, "", "", "node %d cannot become the leader because its replica is not in sync", id)
		}
		p.Leader = id
		return p, nil
	}
}

// ElectLongest gives a rebuilt partition to the longest log of the newest leader epoch, which has
// every committed record. It does nothing unless all replicas have opened their logs in the given epoch,
// and a node with that log is online.
func ElectLongest(epoch tiers.LeaderEpoch, ends LogEnds) Rule {
	return func(s *State, p control.Partition) (control.Partition, error) {
		if p.Epoch != epoch || len(only(p.Replicas, ends.opened)) < len(p.Replicas) {
			return p, nil
		}
		if id, ok := s.successor(ends.best(p, byLastKnownRole(p))); ok {
			p = s.keepAnswering(p, ends)
			p.Leader, p.InSync, p.Placement.Rebuilt = id, nodeIDs{id}, false
			p.Epoch = ends.leastEpoch(p)
		}
		return p, nil
	}
}

// Renew ends a leader epoch without changing any replica's role, unless it has ended already.
func Renew(epoch tiers.LeaderEpoch) Rule {
	return func(_ *State, p control.Partition) (control.Partition, error) {
		p.Epoch = max(p.Epoch, epoch+1)
		return p, nil
	}
}

// RenewEpoch applies Renew to one partition.
func (m *Member) RenewEpoch(ctx context.Context, id tiers.PartitionID, epoch tiers.LeaderEpoch) error {
	return m.Apply(ctx, "begin a leader epoch", map[tiers.PartitionID]Rule{id: Renew(epoch)})[id]
}

// Resign takes a leader that cannot open its log in the given epoch out of the in-sync replicas, if
// another one can lead.
func Resign(epoch tiers.LeaderEpoch) Rule {
	return func(s *State, p control.Partition) (control.Partition, error) {
		others := without(p.InSync, p.Leader)
		if id, ok := s.successor(others); ok && p.Epoch == epoch {
			p.Leader, p.InSync = id, others
		} else if id, ok := s.successor(p.Placement.Eligible); ok && p.Epoch == epoch && !p.Seal.Sealed() {
			p = promote(p, id)
		}
		return p, nil
	}
}

// HandOver gives an object-first partition, whose leader cannot rebuild its log in the given epoch, to
// one of the replicas that need no rebuild. They need not be in sync, because the seal and the WAL define
// the log: even in phase 1, an open replica that reaches the WAL has every classic record.
func HandOver(epoch tiers.LeaderEpoch, holders []tiers.NodeID) Rule {
	return func(s *State, p control.Partition) (control.Partition, error) {
		if p.Seal.Switching() && len(p.InSync) > 1 { // Resign keeps the others in sync, which a failover needs
			return p, nil
		}
		if id, ok := s.successor(holders); ok && p.Epoch == epoch && p.Seal.Sealed() && !s.unfit(id) {
			p.Leader, p.InSync = id, nodeIDs{id}
		}
		return p, nil
	}
}

// YieldToBest repeats the election of a recovery for a classic partition whose leader cannot open in the given epoch.
func YieldToBest(epoch tiers.LeaderEpoch, ends LogEnds) Rule {
	return func(s *State, p control.Partition) (control.Partition, error) {
		id, ok := s.successor(ends.best(rebuiltClassic(), p.Replicas))
		if !ok || p.Epoch != epoch {
			return p, tiers.E(tiers.TimedOut, "", "", "another replica has the records, but cannot lead yet: check "+
				"`strandline status` and retry")
		}
		p.Leader, p.InSync, p.Placement.Eligible = id, nodeIDs{id}, nil
		return p, nil
	}
}

// Withdraw takes a replica that has lost records out of the in-sync or eligible replicas, unless it is
// the last one. If the others are offline, the partition waits for them.
func Withdraw(id tiers.NodeID) Rule {
	return func(s *State, p control.Partition) (control.Partition, error) {
		if p = s.giveWay(p, id); len(p.InSync) < 2 {
			return p, nil
		}
		next := s.restart(p, id, lostDisk)
		next.Epoch = p.Epoch // Apply increments it
		return next, nil
	}
}

// maxPropagation limits how long a successful request waits for the other nodes.
const maxPropagation = time.Second

// Propagate gives the other nodes a moment to apply a change, so that the client's next request
// sees it on any node.
func (m *Member) Propagate(ctx context.Context, p Progress) {
	ctx, cancel := context.WithTimeout(ctx, maxPropagation)
	defer cancel()
	_ = m.AwaitApplied(ctx, p) // a slow node applies the change later
}

// Apply changes partitions in one transaction, and returns the errors of those that it left as they were.
func (m *Member) Apply(ctx context.Context, op string, rules map[tiers.PartitionID]Rule) map[tiers.PartitionID]error {
	ids, errs := []tiers.TopicID{}, map[tiers.PartitionID]error{}
	for id := range rules {
		ids, errs[id] = append(ids, id.Topic), tiers.E(tiers.UnknownTopicOrPartition, op, id.String(), "the partition does not exist")
	}
	var unclean []string
	rev, err := m.edit(ctx, ids, func(s *State, topics []control.Topic) error {
		unclean = nil
		for _, t := range topics {
			settings := m.policyOf(s, t)
			for i, p := range t.Partitions {
				id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
				if delete(errs, id); rules[id] == nil {
					continue
				}
				if q, err := rules[id](s, replicated(p)); err != nil {
					errs[id] = tiers.E(tiers.Other, op, tiers.TopicPartition{Topic: t.Name, Partition: p.Index}.String(), "%w", err)
				} else if q = settings.afterRule(p, q); !q.SameLeadership(p) {
					q.Epoch = max(q.Epoch, p.Epoch+1)
					if t.Partitions[i] = q; isUnclean(p, q) {
						unclean = append(unclean, tiers.TopicPartition{Topic: t.Name, Partition: p.Index}.String())
					}
				}
			}
		}
		return nil
	})
	if err != nil {
		for id := range rules {
			errs[id] = err
		}
		return errs
	}
	m.logUnclean(unclean)
	m.Propagate(ctx, Progress{Leaders: rev})
	return errs
}

// ReplicasOn counts the replicas of a node in the control database, including those of deleted topics.
func (m *Member) ReplicasOn(ctx context.Context, id tiers.NodeID) (int, error) {
	topics, err := m.o.Store.Topics(ctx)
	return m.State().Summarize(topics).Replicas[id], err
}
