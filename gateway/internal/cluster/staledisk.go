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
	write  func(int64) error // nil until the node has joined with the directory
	turn   pause.Turn        // held during a write
	stored atomic.Int64      // the directory durably has at least this stamp
}

// advance stores a stamp above the last one and above floor. It does not outwait ctx for a hung disk.
func (s *stamper) advance(ctx context.Context, floor int64) {
	if s.write == nil || s.turn.Take(ctx) != nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer s.turn.Release()
		next := max(s.stored.Load(), floor) + 1
		if s.write(next) == nil { // the partitions report a full or failed disk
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
	m.stamp.write = disk.SetStamp
	m.stamp.stored.Store(disk.Stamp)
	m.stamp.advance(ctx, previous.Stamp)
	m.tasks.Go(func() {
		for pause.For(m.life, m.o.Lease/stampsPerLease) {
			m.stamp.advance(m.life, 0) // the next renewal records it
		}
	})
	return m.updateSelf(ctx, func(_ *State, n *Node) { n.Disk, n.Stamp = disk.ID, m.stamp.stored.Load() })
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
