package cluster

// Once nodes have started on a rolled-back database and bucket, those that have not may hold the newest records.
// Nothing may be decided without them that they could not correct when they return (N14).

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// restoredAt returns State.Restored with what a directory adds, if it has found the database rolled back.
func (s *State) restoredAt(disk Disk) time.Time {
	if disk.Claim != nil {
		if at := s.Claim.marks().FirstAfterRollback(disk.Claim); at.After(s.Restored) {
			return at
		}
	}
	return s.Restored
}

// recordRollback stores what this node's directory has found. The database no longer shows which replicas are in sync,
// so each of the topics' partitions that has had no leader since then awaits all of them, as after a recovery.
func (m *Member) recordRollback(ctx context.Context, disk Disk, topics []control.Topic) error {
	var due []tiers.TopicID
	unled := func(s *State, p control.Partition) bool {
		return !p.Placement.Leaderless() && s.isUnledSince(p, s.beforeRollback(disk))
	}
	_, err := m.insist(ctx, func(s *State) error {
		s.Restored, due = s.restoredAt(disk), nil
		for _, t := range topics {
			if !t.Deleted() && slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return unled(s, p) }) {
				due = append(due, t.ID)
			}
		}
		if len(due) > 0 {
			s.Claim.Follows = nil // no operator has agreed to repeat the purges of these
			// A partition that awaits its replicas for another reason may have had a leader since.
			if !s.AwaitedSince.IsZero() || !slices.ContainsFunc(topics, hasRebuilt) {
				s.AwaitedSince = s.Restored
			}
		}
		return nil
	})
	if err != nil || len(due) == 0 {
		return err
	}
	_, err = m.edit(ctx, due, func(s *State, topics []control.Topic) error {
		for _, t := range topics {
			for i, p := range t.Partitions {
				if unled(s, p) {
					t.Partitions[i] = awaitAfterRollback(p)
				}
			}
		}
		return nil
	})
	if err == nil {
		m.o.Log.Warn("partitions that have had no leader since the rollback wait for all their replicas, and then "+
			"elect the newest log; start all nodes", "topics", len(due))
	}
	return err
}

// awaitAfterRollback also ends the reassignment of an object-first partition. That would finish as soon as a new
// replica leads, although an old one may have the only copy of some records.
func awaitAfterRollback(p control.Partition) control.Partition {
	if p.Seal.Sealed() {
		p.Placement.Original, p.Placement.Target = nil, nil
	}
	return awaitReplicas(replicated(p))
}

// beforeRollback returns a time that precedes every start after the rollback which a directory has found, or the zero
// time. State.Restored can be too late for that, because release 0.6.0 marks no start.
func (s *State) beforeRollback(disk Disk) time.Time {
	if disk.Claim == nil {
		return time.Time{}
	}
	return slices.MinFunc([]time.Time{s.Restored, time.UnixMilli(disk.Claim.Reached.Ran)}, time.Time.Compare)
}

// isUnledSince reports whether p is known to have had no leader since a time. Whoever led it last is still its leader
// or in sync.
func (s *State) isUnledSince(p control.Partition, at time.Time) bool {
	online := func(id tiers.NodeID) bool { return s.wasOnlineSince(id, at) }
	return !at.IsZero() && !slices.ContainsFunc(union(nodeIDs{p.Leader}, p.InSync), online)
}

// wasOnlineSince reports whether a node has been online since a time, which may be zero.
func (s *State) wasOnlineSince(id tiers.NodeID, at time.Time) bool {
	switch n := s.Node(id); {
	case n == nil:
		return false
	case !n.IdleSince.IsZero():
		return !n.IdleSince.Before(at)
	default:
		return s.leased(n) || !n.Renewed.Before(at)
	}
}

// AwaySinceRollback returns the nodes that have not been online since another has started after a rollback. disk is
// the directory of a stopped node, and may be nil.
func (s *State) AwaySinceRollback(id tiers.NodeID, disk *Disk) (away []tiers.NodeID) {
	at := s.Restored
	if entry := s.Node(id); disk != nil && entry != nil {
		if _, rolledBack := s.examine(*disk, *entry); rolledBack {
			at = s.restoredAt(*disk)
		}
	}
	for _, n := range s.Nodes {
		if !s.wasOnlineSince(n.ID, at) {
			away = append(away, n.ID)
		}
	}
	return away
}

// HasForgotten reports whether a directory has run on this database as a node that it does not know.
func (s *State) HasForgotten(id tiers.NodeID, disk Disk) bool {
	return s.Node(id) == nil && disk.ranUnder(s.Claim) && s.Removed[id] < disk.Witness.Recorded
}
