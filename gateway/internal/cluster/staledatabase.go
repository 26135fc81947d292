package cluster

// If the control database and the bucket are rolled back together, only the disks show it. Epochs and revisions are
// poor evidence, because they advance again once other nodes run. A node's stamp in the cluster record does not: only
// that node raises it. A directory therefore remembers the highest stamp that the record has had, and a record with
// a lower one has lost commits.

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Witness is what a data directory remembers about the control database. It is stored with the stamp.
type Witness struct {
	Recorded    int64  `json:"recorded,omitempty"`    // the cluster record has had this stamp
	Incarnation string `json:"incarnation,omitempty"` // of the database that had it
	// RecordedAt is the database's time at which the node first saw Recorded there. It follows every state with a lower
	// stamp, and so precedes the starts on a restored one.
	RecordedAt time.Time `json:"recorded_at,omitzero"`
	// Stopped means that Recorded is from the node's stop, and so covers everything that its logs have.
	Stopped bool `json:"stopped,omitempty"`

	// RolledBack is the stamp of the last start that found the record behind Recorded, or 0.
	RolledBack int64 `json:"rolled_back,omitempty"`
	// Doubted is the same for the last start that could not exclude a rollback. It is at least RolledBack.
	Doubted int64 `json:"doubted,omitempty"`

	Skipped               int64 `json:"skipped,omitempty"`                 // the sum of the gaps, as of Recorded
	SkippedBeforeRollback int64 `json:"skipped_before_rollback,omitempty"` // Skipped, as RolledBack found it

	// Mixed means that a node of an earlier release was running as of Recorded, so that no gap would follow a restart.
	Mixed bool `json:"mixed,omitempty"`
	// Unskipped is the last Doubted after which the database may have assigned leader epochs again.
	Unskipped int64 `json:"unskipped,omitempty"`
	// Returned is the last Doubted at which another directory had run as the node meanwhile.
	Returned int64 `json:"returned,omitempty"`

	Nodes nodeIDs `json:"nodes,omitempty"` // of the cluster, as of Recorded

	// Observation dates Left, the logs that the directory still has although they had moved away by then.
	Observation
	Left []Leftover `json:"left,omitempty"`
	// Rejoined means that the node was removed after Left was stored, so that all of its logs have moved away.
	Rejoined bool `json:"rejoined,omitempty"`
}

// lastStamp returns the highest stamp that the record knows of a node, whose entry n may be new.
func (s *State) lastStamp(n Node) int64 { return max(n.Stamp, s.Removed[n.ID]) }

// returnsTo reports whether the directory has records, and takes its node's entry from another one.
func (d Disk) returnsTo(entry Node) bool { return d.HasData && entry.Disk != "" && entry.Disk != d.ID }

// examine compares a directory with its node's entry from before this start. It returns the directory's new witness,
// and whether the database was rolled back.
func (s *State) examine(disk Disk, previous Node) (_ Witness, rolledBack bool) {
	w, last := disk.Witness, s.lastStamp(previous)
	dropped := previous.Disk != "" && last == 0 // by a release that has no stamps
	// The stamps of another history can be higher, if a copy of this directory has run in it for longer.
	behind := last < w.Recorded && !dropped || s.Claim.isBehind(disk)
	// Recorded lags by up to a lease, but a database that has not restarted has lost nothing.
	unseen := w.Recorded > 0 && !w.Stopped && w.Incarnation != s.Verified
	returned := disk.returnsTo(previous) // the other directory's stamps hide any rollback or rebuild
	if behind || unseen || returned {
		w.Doubted = disk.Stamp + 1
	}
	if returned {
		w.Returned = w.Doubted
	}
	// A rebuild knows no node, and repeats no epoch.
	ranHere := disk.ranUnder(s.Claim) && disk.Claim.Reached.Ran > s.Claim.Since.UnixMilli()
	fresh := previous.Disk == "" && (s.rebuilt() || s.EmptyDisks) && !ranHere || returned && s.succeeds(disk)
	if unseen && !fresh && (w.Mixed || s.record.SkippedEpochs <= w.Skipped) {
		w.Unskipped = w.Doubted
	}
	rolledBack = behind && !fresh
	if rolledBack {
		w.RolledBack, w.SkippedBeforeRollback = w.Doubted, w.Skipped
	}
	if _, removed := s.Removed[previous.ID]; removed && !rolledBack {
		w.Rejoined = true
	}
	w.Incarnation, w.Stopped, w.Skipped = s.Verified, false, s.record.SkippedEpochs
	w.Mixed = s.runsEarlierRelease()
	return w, rolledBack
}

// confirmedBy reports whether the database is known to have every write of the process of n, which may be nil. A
// stamp that is raised before then could hide a rollback.
func (s *State) confirmedBy(n *Node) bool {
	return n != nil && s.Verified == s.record.Incarnation && n.Confirmed == s.Verified
}

// observe returns w with the stamp that s has for a node's directory.
func (w Witness) observe(s *State, id tiers.NodeID, disk string) Witness {
	if n := s.Node(id); s.confirmedBy(n) && n.Disk == disk {
		if n.Stamp > w.Recorded {
			w.Recorded, w.RecordedAt = n.Stamp, s.record.Now
		}
		w.Incarnation, w.Skipped = s.Verified, s.record.SkippedEpochs
		w.Mixed, w.Nodes = s.runsEarlierRelease(), union(s.nodeIDs(), s.PossibleHolders())
	}
	return w
}

// Rollbacks returns Witness.Doubted and Witness.RolledBack, which only Join changes.
func (m *Member) Rollbacks() (doubted, certain int64) { return m.found.Doubted, m.found.RolledBack }

// Unskipped returns Witness.Unskipped, which only Join changes.
func (m *Member) Unskipped() int64 { return m.found.Unskipped }

// Returned returns Witness.Returned, which only Join changes.
func (m *Member) Returned() int64 { return m.found.Returned }

// NoteNewReplica makes the directory a witness of the current assignments now, instead of within a lease. It does
// not block.
func (m *Member) NoteNewReplica() {
	m.stamp.urgent.Store(true)
	select {
	case m.stamp.wake <- struct{}{}:
	default:
	}
}

// confirmStamp records the directory's stamp in the database, and then that in the directory.
func (m *Member) confirmStamp(ctx context.Context) {
	s, err := m.update(ctx, func(s *State) error {
		if n := m.self(s); s.confirmedBy(n) {
			n.Stamp = max(n.Stamp, m.stamp.stored.Load())
		}
		return nil
	})
	if err == nil { // otherwise a renewal records it
		m.stamp.advance(ctx, 0, s, false)
	}
}
