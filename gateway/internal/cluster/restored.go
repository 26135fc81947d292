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

// awaitNewerLogs stores what the directory of a node has found, which is newer than the database. After a rollback, the
// database no longer shows which replicas are in sync, so each of the topics' partitions that has had no leader since
// then awaits all of them, as after a recovery.
func (m *Member) awaitNewerLogs(
	ctx context.Context, disk Disk, previous Node, topics []control.Topic, rolledBack bool,
) error {
	var due []tiers.TopicID
	_, err := m.insist(ctx, func(s *State) error {
		if rolledBack {
			due = s.noteRollback(disk, topics)
		}
		if len(due) > 0 || slices.ContainsFunc(topics, hasLeaderless) {
			s.awaitHolders(disk, previous)
		}
		return nil
	})
	if err != nil || len(due) == 0 {
		return err
	}
	_, err = m.edit(ctx, due, func(s *State, topics []control.Topic) error {
		for _, t := range topics {
			for i, p := range t.Partitions {
				if s.hasOutdatedLeader(p, disk) {
					t.Partitions[i] = awaitReplicas(replicated(p))
				}
			}
		}
		return nil
	})
	if err == nil {
		m.o.Log.Warn("partitions that have had no leader since the rollback wait for all nodes, and then elect the "+
			"newest log; start all nodes", "topics", len(due))
	}
	return err
}

// noteRollback dates the rollback that a directory has found, and returns the topics with partitions that must wait.
func (s *State) noteRollback(disk Disk, topics []control.Topic) (due []tiers.TopicID) {
	if at := s.restoredAt(disk); at.After(s.Restored) { // a removed node may have joined again before this rollback
		s.Restored, s.LostMoves.Removed = at, nil
	}
	for _, t := range topics {
		if slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return s.hasOutdatedLeader(p, disk) }) {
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
	return due
}

func hasLeaderless(t control.Topic) bool {
	return slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return p.Placement.Leaderless() })
}

// beforeRollback returns a time that precedes every start after the rollback which a directory has found, or the zero
// time. State.Restored can be too late for that, because release 0.6.0 marks no start. The claim's time alone can be
// too early, because the stamp that shows the rollback is stored more often.
func (s *State) beforeRollback(disk Disk) time.Time {
	if disk.Claim == nil {
		return time.Time{}
	}
	ran := time.UnixMilli(disk.Claim.Reached.Ran)
	if disk.Witness.RecordedAt.After(ran) {
		ran = disk.Witness.RecordedAt
	}
	return slices.MinFunc([]time.Time{s.Restored, ran}, time.Time.Compare)
}

// hasOutdatedLeader reports whether p names a leader, and is known to have had none since the rollback that a directory
// has found. The node that led it last is still its leader or in sync.
func (s *State) hasOutdatedLeader(p control.Partition, disk Disk) bool {
	at := s.beforeRollback(disk)
	online := func(id tiers.NodeID) bool { return s.wasOnlineSince(id, at) }
	return !p.Placement.Leaderless() && !at.IsZero() && !slices.ContainsFunc(union(nodeIDs{p.Leader}, p.InSync), online)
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
	if disk != nil && s.IsOlderThan(id, *disk) {
		at = s.restoredAt(*disk)
	}
	for _, n := range s.Nodes {
		if !s.wasOnlineSince(n.ID, at) {
			away = append(away, n.ID)
		}
	}
	if !at.IsZero() {
		away = union(away, s.PossibleHolders())
	}
	return away
}

// HasForgotten reports whether a directory has run on this database as a node that it does not know.
func (s *State) HasForgotten(id tiers.NodeID, disk Disk) bool {
	return s.Node(id) == nil && disk.ranUnder(s.Claim) && s.Removed[id] < disk.Witness.Recorded
}

// IsOlderThan reports whether the next start of a node with a directory will find the database rolled back.
func (s *State) IsOlderThan(id tiers.NodeID, disk Disk) (rolledBack bool) {
	if entry := s.Node(id); entry != nil {
		_, rolledBack = s.examine(disk, *entry)
	}
	return rolledBack
}
