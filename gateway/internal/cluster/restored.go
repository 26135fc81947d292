package cluster

// Once nodes have started on a rolled-back database and bucket, those that have not may hold the newest records.
// Nothing may be decided without them that they could not correct when they return (N14).

import (
	"context"
	"time"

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

// recordRollback tells the other nodes and a recovery what this node's directory has found.
func (m *Member) recordRollback(ctx context.Context, disk Disk) error {
	_, err := m.insist(ctx, func(s *State) error { s.Restored = s.restoredAt(disk); return nil })
	return err
}

// isAwaySince reports whether a node has not been online since a time, which may be zero.
func (s *State) isAwaySince(id tiers.NodeID, at time.Time) bool {
	switch n := s.Node(id); {
	case n == nil:
		return false
	case !n.IdleSince.IsZero():
		return n.IdleSince.Before(at)
	default:
		return !s.leased(n) && n.Renewed.Before(at)
	}
}

func (s *State) missesRollback(id tiers.NodeID) bool { return s.isAwaySince(id, s.Restored) }

// MissRollback returns the nodes that have not been online since another has started after a rollback. disk is the
// directory of a stopped node, and may be nil.
func (s *State) MissRollback(id tiers.NodeID, disk *Disk) (away []tiers.NodeID) {
	at := s.Restored
	if entry := s.Node(id); disk != nil && entry != nil {
		if _, rolledBack := s.examine(*disk, *entry); rolledBack {
			at = s.restoredAt(*disk)
		}
	}
	for _, n := range s.Nodes {
		if s.isAwaySince(n.ID, at) {
			away = append(away, n.ID)
		}
	}
	return away
}

// HasForgotten reports whether a directory has run on this database as a node that it does not know.
func (s *State) HasForgotten(id tiers.NodeID, disk Disk) bool {
	return s.Node(id) == nil && disk.ranUnder(s.Claim) && s.Removed[id] < disk.Witness.Recorded
}
