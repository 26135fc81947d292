package cluster

// A snapshot of a data directory has the directory's ID, but not the records that the node confirmed
// later. The directory therefore holds a counter, its stamp, which advances at each start and stop and
// regularly in between. The cluster record gets each value after the disk, so a directory with a lower
// stamp than the record is a copy from the past (N9). A failed write, or an earlier release that drops
// the field, can only make a copy go unnoticed.

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const stampsPerLease = 3

// isCurrent reports whether d is the latest state of the directory in the node's entry.
func (d Disk) isCurrent(n *Node) bool { return d.ID == n.Disk && d.Stamp >= n.Stamp }

// stamper advances the stamp of the data directory.
type stamper struct {
	write  func(int64, Witness) error    // nil until the node has joined with the directory
	moves  func(Witness, *State) Witness // see observeMoves
	node   tiers.NodeID
	disk   string
	stored atomic.Int64 // the directory durably has at least this stamp

	urgent atomic.Bool // see NoteNewReplica
	wake   chan struct{}

	turn    pause.Turn // its holder may write, and owns witness
	witness Witness
}

// advance stores a stamp above the last one and above floor, with the one that record has. stopped means that
// this is from the node's stop. It does not outwait ctx for a hung disk.
func (s *stamper) advance(ctx context.Context, floor int64, record *State, stopped bool) {
	if s.write == nil || s.turn.Take(ctx) != nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer s.turn.Release()
		next := max(s.stored.Load(), floor) + 1
		s.witness = s.moves(s.witness.observe(record, s.node, s.disk), record)
		s.witness.Stopped = stopped
		if s.write(next, s.witness) == nil { // the partitions report a full or failed disk
			s.stored.Store(next)
		}
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// recordDisk makes disk the node's current directory. The node must have left the in-sync replicas of
// whatever that directory may lack.
func (m *Member) recordDisk(ctx context.Context, disk Disk, previous Node) error {
	m.stamp.write, m.stamp.node, m.stamp.disk, m.stamp.witness = disk.SetStamp, m.o.Node, disk.ID, m.found
	m.stamp.moves = m.observeMoves
	// The record's stamp is the evidence of a rollback, so it rises only after the directory has the finding.
	m.stamp.advance(ctx, max(disk.Stamp, m.State().lastStamp(previous)), m.State(), false)
	m.stamp.stored.CompareAndSwap(0, disk.Stamp)
	err := m.updateSelf(ctx, func(s *State, n *Node) {
		n.Disk, n.Stamp = disk.ID, m.stamp.stored.Load()
		if _, ok := s.LostMoves.recordedFor(n.ID, disk); ok {
			delete(s.LostMoves.Missed, n.ID)
		}
		delete(s.Removed, n.ID)
	})
	if err != nil {
		return err
	}
	m.stamp.advance(ctx, 0, m.State(), false)
	m.tasks.Go(func() {
		for pause.Unless(m.life, m.o.Lease/stampsPerLease, m.stamp.wake) {
			urgent := m.stamp.urgent.Swap(false)
			m.stamp.advance(m.life, 0, m.State(), false) // the next renewal records it
			if urgent {
				m.confirmStamp(m.life)
			}
		}
	})
	return nil
}

// recopyCompacted gives up the outdated replicas of untiered compacted topics that another node has in sync.
// Catching up is not enough there: the others may have removed a tombstone since, because no replica had
// its key anymore (CMP-K8).
func (m *Member) recopyCompacted(disk Disk, topics []control.Topic) error {
	for _, t := range topics {
		if !strings.EqualFold(m.setting(t, "remote.storage.enable"), "false") || t.UsesSeal() ||
			!strings.Contains(m.setting(t, "cleanup.policy"), "compact") {
			continue
		}
		for _, p := range t.Partitions {
			if len(p.InSync) == 0 || slices.Contains(p.InSync, m.o.Node) {
				continue
			}
			if err := disk.SetAside(tiers.PartitionID{Topic: t.ID, Index: p.Index}); err != nil {
				return err
			}
		}
	}
	return nil
}
