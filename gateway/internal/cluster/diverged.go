package cluster

// A data directory that has run on a promoted backup has other records at the offsets that followed its round. If it
// joined a later state of the original history, readers would get parts of both. Only the operator can choose between
// the two (N14).

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (d Disk) ranUnder(c Claim) bool {
	return d.Claim != nil && d.Claim.Is(compare.NewHolder(c.Generation, c.Instance))
}

// CheckHistory returns an error if a directory has diverged from the cluster's bucket.
func (s Inspection) CheckHistory(ctx context.Context, b remote.Bucket, disk Disk) error {
	_, err := s.nextClaim(ctx, b, disk)
	return err
}

// nextClaim is Inspection.CheckHistory. It also returns the claim of b, unless the directory has recorded that.
func (s *State) nextClaim(ctx context.Context, b remote.Bucket, disk Disk) (claim *compare.Claim, _ error) {
	const op = "join cluster"
	if disk.ranUnder(s.Claim) {
		return claim, nil
	}
	held, ok, err := control.ReadClaim(ctx, b)
	if err == nil && ok {
		claim, err = held.Evidence(ctx, b)
	}
	switch {
	case err != nil:
		return nil, tiers.E(tiers.RemoteUnavailable, op, b.String(), "%w", err)
	case disk.HasData && disk.Against(claim, compare.Progress{}) == compare.Diverged: // the claim has the progress
		return nil, stale.Diverged(op, disk.Dir, b.String(), "start the node with an empty one")
	}
	return claim, nil
}

// recordClaim stores a claim from nextClaim in the directory. A node on a full disk starts without that, unless the
// claim begins a history of its own.
func (m *Member) recordClaim(disk Disk, claim *compare.Claim) error {
	if claim == nil || disk.SetHistory == nil {
		return nil
	}
	starts := m.State().Starts // without them, the last start under the old claim would seem to follow the new one
	if starts.Miss(disk.Starts) {
		starts = nil // see rememberStarts
	}
	err := disk.SetHistory(claim, starts...)
	if err != nil && len(claim.RebuildsSince(disk.Claim)) == 0 {
		m.o.Log.Warn("failed to record the bucket's claim in the data directory", "err", err)
		return nil
	}
	return err
}

func (s *State) anyRunning() bool {
	return slices.ContainsFunc(s.Nodes, func(n Node) bool { return s.leased(&n) && n.Status != Offline })
}

// recordStart adds to State.Starts. All stores may have been restored together while no node was running. The claim
// is marked first, so that the progress includes the writes of every copy without the mark. The start fails without
// both writes, because a backup would take the cluster's next writes for those of its own history.
func (m *Member) recordStart(ctx context.Context) error {
	s := m.State()
	start := compare.Start{At: s.record.Now.UTC()}
	if err := control.MarkStarts(ctx, m.o.Bucket, s.Claim.Generation, append(slices.Clip(s.Starts), start)); err != nil {
		return err
	}
	progress, err := stale.PublishedProgress(ctx, m.o.Bucket, m.o.Store)
	if err != nil {
		return err
	}
	if s, err = m.insist(ctx, func(*State) error { return nil }); err != nil { // another node may have published since
		return err
	}
	start.Progress = progress
	start.Revision = max(int64(s.Published), progress.Revision)
	if err := control.MarkStarts(ctx, m.o.Bucket, s.Claim.Generation, compare.Starts{start}); err != nil {
		return err
	}
	_, err = m.insist(ctx, func(s *State) error { // last, because a node that finds a start here may record none
		if !s.Starts.Has(start) {
			s.Starts = s.Starts.With(compare.KeptClusterStarts, start)
		}
		return nil
	})
	return err
}

// rememberStarts copies State.Starts to the directory, which can outlast the database. It follows the witness, which
// records a start that the database has lost.
func (m *Member) rememberStarts(disk Disk) {
	starts := m.State().Starts
	if len(starts) == 0 || disk.SetHistory == nil || disk.Starts.Has(starts[len(starts)-1]) && !starts.Miss(disk.Starts) {
		return
	}
	if err := disk.SetHistory(nil, starts...); err != nil { // a node on a full disk must start
		m.o.Log.Warn("failed to record the cluster's starts in the data directory; retrying", "err", err)
		m.tasks.Go(func() {
			for err != nil && pause.For(m.life, m.o.Lease) {
				err = disk.SetHistory(nil, starts...)
			}
		})
	}
}
