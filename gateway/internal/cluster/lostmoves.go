package cluster

// A database from the past lacks the reassignments that followed its state, so any node can have the newest log of a
// partition. A node that starts with such a log adds itself to the replicas, and no partition that awaits its replicas
// is elected before every node has had that chance (N14).

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// LostMoves describes the reassignments that the database may lack. Release 0.6.0 drops it.
type LostMoves struct {
	Assignments // with which a recovery has filled the database
	// Missed has older assignments for single nodes, whose disks the database has not seen since those.
	Missed map[tiers.NodeID]Missed `json:"missed,omitempty"`
	// Earlier has the Assignments of the databases that recoveries have continued, the oldest first.
	Earlier []Superseded `json:"continued,omitempty"`
	// Returned is when a node last replaced its directory with one that had missed a recovery. The other nodes may have
	// run without their volumes too, so their earlier starts no longer count.
	Returned time.Time `json:"returned,omitzero"`
	// Nodes may have received replicas since. The database need not know them.
	Nodes nodeIDs `json:"nodes,omitempty"`
	// Removed were among Nodes until the operator removed them. State.Removed cannot show that, because a node that it
	// lists may have joined again since the state of the database.
	Removed nodeIDs `json:"removed,omitempty"`
}

// PossibleHolders returns the nodes that may have a replica of which the database does not know.
func (s *State) PossibleHolders() []tiers.NodeID {
	return only(s.LostMoves.Nodes, func(id tiers.NodeID) bool {
		return s.Node(id) == nil || s.Node(id).Disk == "" ||
			!s.wasOnlineSince(id, s.Restored) || !s.wasOnlineSince(id, s.LostMoves.Returned)
	})
}

// awaitHolders adds the nodes that the database or a newer directory knows to LostMoves. previous is the entry of
// the directory's node from before this start.
func (s *State) awaitHolders(disk Disk, previous Node) {
	if _, missed := s.LostMoves.recordedFor(previous.ID, disk); missed && previous.Disk != "" {
		s.LostMoves.Returned = s.record.Now
	}
	ids := union(s.nodeIDs(), without(disk.Witness.Nodes, s.LostMoves.Removed...))
	s.LostMoves.Nodes = slices.Sorted(slices.Values(union(s.LostMoves.Nodes, ids)))
}

// remove ends the wait for a node, and reports whether it was among Nodes.
func (l *LostMoves) remove(id tiers.NodeID) bool {
	if !in(l.Nodes)(id) {
		return false
	}
	l.Nodes, l.Removed = without(l.Nodes, id), union(l.Removed, nodeIDs{id})
	return true
}

// MayElectRebuilt reports whether a row has every replica that a starting node has added or can still add.
func (m *Member) MayElectRebuilt(id tiers.PartitionID, p control.Partition) bool {
	s, v := m.State(), m.View()
	if len(s.LostMoves.Nodes) == 0 {
		return true
	}
	return len(s.PossibleHolders()) == 0 && v.latest.rev >= s.record.Rev && !v.Ended(id, p.Epoch)
}

// Observation dates a node's look at its assignments.
type Observation struct {
	Rev control.Rev `json:"rev,omitempty"` // of the topics that it had applied
	At  time.Time   `json:"at,omitzero"`   // the last renewal of its lease, by the database's clock
}

func (o Observation) follows(a Assignments) bool {
	if a.After.IsZero() {
		return o.Rev > a.Rev
	}
	return o.At.After(a.After)
}

// Leftover is a log that awaits its deletion, because it has moved away.
type Leftover struct {
	tiers.PartitionID
	After Observation `json:"after,omitzero"` // the last one before that move, or zero if it is unknown
}

// leftovers dates the logs that have moved away, given the witness of the previous observation.
func (w Witness) leftovers(ids []tiers.PartitionID) (left []Leftover) {
	listed := map[tiers.PartitionID]Observation{}
	for _, l := range w.Left {
		listed[l.PartitionID] = l.After
	}
	for _, id := range ids {
		after, ok := listed[id]
		switch {
		case w.Rejoined:
			after = Observation{}
		case !ok:
			after = w.Observation
		}
		left = append(left, Leftover{id, after})
	}
	return left
}

// LeftFunc returns the partitions whose logs are still on the node's disk, although they have moved away.
type LeftFunc func() []tiers.PartitionID

// LeftWith sets the function that lists such logs for the Witness. Its result must follow each view that is Applied.
func (m *Member) LeftWith(f LeftFunc) { m.left.Store(&f) }

// observeMoves returns w with the assignments that the node has applied.
func (m *Member) observeMoves(w Witness, s *State) Witness {
	rev, left := m.applied.Load().Leaders, m.left.Load() // the revision first, because a later list covers it
	if rev == 0 || left == nil || !s.confirmedBy(m.self(s)) {
		return w
	}
	w.Left, w.Rejoined, w.At = w.leftovers((*left)()), false, m.self(s).Renewed
	if len(s.PossibleHolders()) == 0 || rev > w.Rev { // until they start, another recovery needs the same evidence
		w.Rev = rev
	}
	return w
}

// addMovedLogs makes the node a replica of the leaderless partitions whose logs it has created after some assignments,
// and returns the topics. A log that is older, or that may have moved away by then, is left from a move that the
// database knows, and may have records that were since removed. returned means that the node has run without its
// directory. Its logs are then added even beside a leader, and are treated like its other ones.
func (m *Member) addMovedLogs(
	ctx context.Context, disk Disk, topics []control.Topic, known Assignments, returned bool,
) ([]control.Topic, error) {
	if disk.CreatedAt == nil || disk.Witness.Rejoined {
		return topics, nil
	}
	givenUp, err := m.readGivenUp(ctx)
	if err != nil {
		return nil, err
	}
	moved := map[tiers.PartitionID]bool{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			if in(replicated(p).Replicas)(m.o.Node) {
				continue
			}
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			at, err := disk.CreatedAt(id, p.Gen)
			moved[id] = at.After(known.After) && !givenUp.covers(m.o.Node, id, at, m.State().leaderlessSince(p))
			if moved[id] && !p.Seal.Sealed() { // first, because a repeated start finds the node among the replicas
				err = disk.MarkAdded(id, p.Gen)
			}
			if err != nil {
				return nil, unreadableLog("check for a lost reassignment", disk, t, p, err)
			}
		}
	}
	for _, left := range disk.Witness.Left {
		if !left.After.follows(known) {
			delete(moved, left.PartitionID)
		}
	}
	var added []string
	_, err = m.edit(ctx, nil, func(_ *State, all []control.Topic) error {
		topics, added = all, nil
		for _, t := range all {
			for i, p := range t.Partitions {
				if moved[tiers.PartitionID{Topic: t.ID, Index: p.Index}] && (returned || p.Placement.Leaderless()) {
					t.Partitions[i] = withReplica(p, m.o.Node)
					t.Partitions[i].Epoch++ // which voids the answers to an election
					added = append(added, tiers.TopicPartition{Topic: t.Name, Partition: p.Index}.String())
				}
			}
		}
		return nil
	})
	if err == nil && len(added) > 0 {
		m.o.Log.Warn("added this node to the replicas of partitions that had moved here after the state of the control "+
			"database; they keep their old replicas too, until you reassign them", "partitions", added)
	}
	return topics, err
}

// withReplica adds a replica that is out of sync, and that stays if a reassignment is canceled.
func withReplica(p control.Partition, id tiers.NodeID) control.Partition {
	p = replicated(p)
	if in(p.Replicas)(id) {
		return p
	}
	p.Replicas = union(p.Replicas, nodeIDs{id})
	if len(p.Placement.Target) > 0 {
		p.Placement.Original = union(p.Placement.Original, nodeIDs{id})
	}
	return p
}

func unreadableLog(op string, disk Disk, t control.Topic, p control.Partition, err error) error {
	return tiers.E(tiers.StorageFailed, op, disk.Dir, "partition %s/%d: %w; repair the disk, or else move that "+
		"partition's directory away, which gives up this replica's records and any purge that only it shows",
		t.Name, p.Index, err)
}
