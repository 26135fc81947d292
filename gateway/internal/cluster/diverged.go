package cluster

// A data directory that has run on a promoted backup has other records at the offsets that followed its round. If it
// joined a later state of the original history, readers would get parts of both. Only the operator can choose between
// the two (N14).

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (d Disk) ranUnder(c Claim) bool {
	return d.Claim != nil && d.Claim.Is(compare.NewHolder(c.Generation, c.Instance))
}

// Remembered returns the bucket's claim as the database has last seen it, or nil if it has taken none.
func (c Claim) Remembered() *compare.Claim {
	if c.Generation == 0 {
		return nil
	}
	claim := cmp.Or(compare.ParseClaim(c.History), &compare.Claim{Holder: compare.NewHolder(c.Generation, c.Instance)})
	claim.Reached.Ran = c.Ran
	return claim
}

func (c Claim) marks() compare.Marks { return compare.ParseMarks(c.History) }

// missesStartOf reports whether a directory has seen a start that the database has lost.
func (c Claim) missesStartOf(d Disk) bool {
	return d.Claim != nil && c.marks().Miss(d.Claim.Marks, c.Since)
}

// isBehind reports whether the database has returned to a state from before one that a directory has seen. A rebuild
// is not judged by its mark, since the disks continue it.
func (c Claim) isBehind(d Disk) bool {
	return c.missesStartOf(d) || d.ranUnder(c) && c.marks().BeganBehind(d.Claim.Marks, d.Claim.Reached)
}

// succeeds reports whether a recovery has made the database from the one under which a directory last ran. The new
// database has lower stamps, but assigns none of the old one's offsets again.
func (s *State) succeeds(d Disk) bool {
	if d.Claim == nil || !s.rebuilt() || d.ranUnder(s.Claim) || s.Claim.missesStartOf(d) {
		return false
	}
	claim := s.Claim.Remembered()
	return claim.Knows(d.Claim.Holder) && len(claim.RebuildsSince(d.Claim)) == 0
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
	if err != nil {
		return nil, tiers.E(tiers.RemoteUnavailable, op, b.String(), "%w", err)
	}
	// Only a rebuild has let the bucket's history go on, and the claim has its progress.
	if order := disk.Claim.Against(claim, compare.Progress{}); disk.HasData && order.KeepsApart() {
		return nil, stale.Diverged(op, order, disk.Dir, b.String(), "start the node with an empty one")
	}
	return claim, nil
}

// recordClaim stores a claim from nextClaim in the directory. A node on a full disk starts without that, unless the
// claim begins a history of its own.
func (m *Member) recordClaim(disk Disk, claim *compare.Claim) error {
	if claim == nil || disk.SetClaim == nil {
		return nil
	}
	if own := m.State().Claim; own.missesStartOf(disk) {
		claim.Marks = disk.Claim.Marks // see rememberMarks
	} else if marks := own.marks(); !marks.IsEmpty() {
		claim.Marks = marks
	}
	err := disk.SetClaim(claim)
	if err != nil && len(claim.RebuildsSince(disk.Claim)) == 0 {
		m.o.Log.Warn("failed to record the bucket's claim in the data directory", "err", err)
		return nil
	}
	return err
}

func (s *State) anyRunning() bool {
	return slices.ContainsFunc(s.Nodes, func(n Node) bool { return s.leased(&n) && n.Status != Offline })
}

// recordStart marks the claim, and copies that to the database. All stores may have been restored together while no
// node was running. The mark precedes its progress, so that this includes the writes of every copy without the mark.
// The start fails without both writes, because a backup would take the cluster's next writes for those of its own
// history.
func (m *Member) recordStart(ctx context.Context) error {
	var at time.Time
	s, err := m.insist(ctx, func(s *State) error {
		at = s.record.Now
		// If this node dies, others can go on. Their stores must not seem to have missed a start that the bucket has.
		if !s.Claim.marks().IsEmpty() { // otherwise the next node to join leaves a mark
			s.Claim.History = s.Claim.marks().With(at, compare.Progress{}).In(s.Claim.History)
		}
		return nil
	})
	if err != nil {
		return err
	}
	own := s.Claim
	mark := func(began compare.Progress) (*compare.Claim, error) {
		return control.UpdateMarks(ctx, m.o.Bucket, own.Generation, func(held compare.Marks) compare.Marks {
			return held.Then(own.marks()).With(at, began) // the bucket may be an older copy
		})
	}
	if _, err := mark(compare.Progress{}); err != nil {
		return err
	}
	began, err := stale.PublishedProgress(ctx, m.o.Bucket, m.o.Store)
	if err != nil {
		return err
	}
	if s, err = m.insist(ctx, func(*State) error { return nil }); err != nil { // another node may have published since
		return err
	}
	began.Revision = max(int64(s.Published), began.Revision)
	if !own.marks().IsEmpty() { // otherwise the database lacks this mark so far, and others can run past the time
		began.Ran = own.Ran
	}
	claim, err := mark(began)
	if err != nil {
		return err
	}
	_, err = m.insist(ctx, func(s *State) error { // last, because a node that finds a mark here may leave none
		s.Claim.History = claim.Marks.Then(s.Claim.marks()).In(claim.String())
		return nil
	})
	return err
}

// rememberMarks copies the database's marks to the directory, which can outlast it. It follows the witness, which
// records a start that the database has lost.
func (m *Member) rememberMarks(disk Disk) {
	m.joined = m.State().Claim
	claim := m.SeenClaim()
	if claim == nil || disk.SetClaim == nil || disk.Claim != nil && disk.Claim.Marks.String() == claim.Marks.String() {
		return
	}
	if err := disk.SetClaim(claim); err != nil { // a node on a full disk must start, and repeats the write later
		m.o.Log.Warn("failed to record the cluster's starts in the data directory", "err", err)
	}
}

// SeenClaim returns the claim that the directory should remember now. It is nil if the database has no marks, or has
// lost the one with which the node has joined, since the directory is then the evidence of a rollback.
func (m *Member) SeenClaim() *compare.Claim {
	own := m.State().Claim
	marks := own.marks()
	if marks.IsEmpty() || own.Instance != m.joined.Instance || marks.Miss(m.joined.marks(), own.Since) {
		return nil
	}
	return own.Remembered()
}
