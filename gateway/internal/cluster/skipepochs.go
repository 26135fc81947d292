package cluster

// A database that has lost an election would assign its leader epoch again, and two logs would then have the same
// lineage and different records. If a node was down when the database restarted, its disk may be the only trace of such
// an election. All leader epochs therefore skip those that may have been lost (N13).
//
// A log with a later epoch than the database is evidence of a rollback, which the gap must not hide. Each data
// directory therefore remembers the sum of the gaps that it has seen, and the checks subtract the later ones.

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

const (
	// minUnaccounted allows for a burst of elections. A gap normally follows the wait for a lease, so it seldom applies.
	minUnaccounted = 10 * time.Second
	// skipMark is in the ID of each process that allows for gaps, because an earlier release keeps that field.
	skipMark = "/skips"
)

// maySkip reports whether only nodes that allow for gaps were in use. A disk of release 0.6.0 shows a rollback only by
// its later epochs, which a gap would hide, and its node can accept the database without one in any case.
// Without a gap, a follower that may have missed a rollback needs proof; see Witness.Unskipped.
func (s *State) maySkip() bool { return slices.ContainsFunc(s.Nodes, skips) && !s.runsEarlierRelease() }

func skips(n Node) bool { return strings.Contains(n.Process, skipMark) }

func (s *State) runsEarlierRelease() bool {
	return slices.ContainsFunc(s.Nodes, func(n Node) bool { return !skips(n) && s.Runs(n.ID) })
}

// epochGap returns how many leader epochs to skip for the time since the last renewal of a lease. No period counts
// twice, so the gap exceeds the sum of those that have followed this state. A rebuild can have skipped more, but the
// stamps show its loss to every node that has run since.
func (s *State) epochGap() tiers.LeaderEpoch {
	unaccounted := s.record.Now.Sub(s.record.SkippedAt)
	for _, n := range s.Nodes {
		unaccounted = min(unaccounted, s.record.Now.Sub(n.Renewed))
	}
	return control.EpochsIn(max(unaccounted, minUnaccounted))
}

// acceptUnwitnessed records an incarnation as verified, and adds the gap in the same transaction. That can take longer
// than Member.update allows.
func (v *verifier) acceptUnwitnessed(ctx context.Context, store control.EpochSkipper, id string) error {
	record, err := v.o.Store.ReadCluster(ctx)
	if err != nil {
		return err
	}
	s, err := decodeState(record)
	if err != nil || record.Incarnation != id || s.Verified == id || s.Halted != "" {
		return err
	}
	gap := s.epochGap()
	s.Verified = id
	body, err := json.Marshal(s)
	if err != nil {
		return err
	}
	swapped, err := store.SkipEpochs(ctx, record, body, gap)
	if err != nil || !swapped { // the next step repeats it if necessary
		return err
	}
	v.o.Log.Info("skipped leader epochs, because the control database restarted while a node was down", "epochs", gap)
	_, err = v.Read(ctx)
	return err
}

// skippedSince returns the gaps that followed an earlier value of control.ClusterRecord.SkippedEpochs.
func (s *State) skippedSince(earlier int64) tiers.LeaderEpoch {
	return tiers.LeaderEpoch(min(max(s.record.SkippedEpochs-earlier, 0), 1<<30)) //nolint:gosec // limited here
}

// SkippedSinceRollback returns the gaps that followed the records from before the last certain rollback, or all
// gaps if there was none.
func (m *Member) SkippedSinceRollback() tiers.LeaderEpoch {
	return m.State().skippedSince(m.found.SkippedBeforeRollback)
}

// LastRollback returns the last certain rollback and Member.SkippedSinceRollback, as a stopped node would find them.
func (s *State) LastRollback(id tiers.NodeID, disk Disk) (rollback int64, skipped tiers.LeaderEpoch) {
	var entry Node
	if n := s.Node(id); n != nil {
		entry = *n
	}
	w, _ := s.examine(disk, entry)
	return w.RolledBack, s.skippedSince(w.SkippedBeforeRollback)
}
