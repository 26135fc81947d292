package recovery

// Whether a data directory or a cluster's database has left the history of a bucket (N14).

import (
	"context"
	"fmt"
	"math"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers/wal"
)

// history returns the history of the claim, or nil if there is none.
func (b surveyed) history(ctx context.Context) (claim *compare.Claim, err error) {
	var o control.ClaimOptions
	if b.Backup != nil {
		o.CopiedAt = b.Backup.At
	}
	if b.claim.Instance != "" {
		claim, err = b.claim.EvidenceFor(ctx, b, o)
	}
	return claim, unreachable(b.url, err)
}

// inspectHistory records the result of findDiverged.
func (s *Survey) inspectHistory(ctx context.Context, b *surveyed) error {
	claim, err := b.history(ctx)
	if err != nil {
		return err
	}
	commits, err := wal.LastPublished(ctx, b)
	if err != nil {
		return unreachable(b.url, err)
	}
	b.progress = compare.Progress{Snapshots: b.outline.Snapshots, Commits: commits, Revision: int64(b.outline.Rev)}
	b.left, err = judgeProgress(ctx, *b, func(p compare.Progress) departure { return s.findDiverged(*b, claim, p) })
	return err
}

// judgeProgress calls judge with the progress of b. Counting the uploads of a live bucket reads every segment's
// metadata, so it is done only if it can change the result.
func judgeProgress[T comparable](ctx context.Context, b surveyed, judge func(compare.Progress) T) (T, error) {
	progress := b.progress
	if b.Backup != nil { // the rebuild from a backup counts them again
		progress.Uploads = b.Uploads()
		return judge(progress), nil
	}
	uncounted := judge(progress)
	progress.Uploads = stale.NewUploadCount(b.outline.Topics).Sum()
	progress.Uploads.Offsets = math.MaxInt64
	if progress.Uploads.Epochs == 0 || judge(progress) == uncounted {
		return uncounted, nil
	}
	found, err := rebuild.Read(ctx, b, rebuild.ReadOptions{})
	if err != nil {
		return uncounted, err
	}
	progress.Uploads = found.Uploads()
	return judge(progress), nil
}

// departure is the worst result of compare.Claim.Against for a copy.
type departure struct {
	order compare.Order
	store string // as in a Finding, if the order keeps it apart from the copy
	// overridden means that the database would be kept apart; see Survey.isOverridden.
	overridden bool
}

// findDiverged compares the data directory and the database with a copy. It needs the copy's age.
func (s *Survey) findDiverged(b surveyed, claim *compare.Claim, p compare.Progress) departure {
	agree := b.Backup == nil && b.age.Order == compare.Same
	var disk *compare.Claim
	if s.hasOwnState() {
		disk = uncheckedPart(s.ranOn, s.starts, claim)
	}
	database := s.members.Claim.Remembered()
	// The revision is left out, because a cluster's mark has only the published one.
	if database != nil {
		database.Reached.Snapshots, database.Reached.Commits = s.state.Snapshots, s.commits
	}
	if disk != nil && !s.Shared && s.Database == DatabaseUsable {
		disk = new(*disk)
		disk.Reached.Snapshots, disk.Reached.Commits = s.state.Snapshots, s.commits
	}
	if database != nil && b.Backup == nil { // the holder of a live bucket's claim already shows whose it is
		database.Earlier = nil
	}
	if database != nil && agree && claim != nil { // it may still lack the mark of the database's last start
		marked := *claim
		marked.Marks, claim = claim.Marks.Then(database.Marks), &marked
	}
	if database != nil && b.age.Order == compare.Newer &&
		(claim == nil || !claim.Marks.BeganBehind(database.Marks, database.Reached)) {
		database.Marks = compare.Marks{} // a database that is merely older is replaced
	}
	ofDisk, ofDatabase := disk.Against(claim, p), database.Against(claim, p)
	switch {
	case ofDisk == compare.Diverged:
		return departure{order: ofDisk, store: "disk"}
	case ofDatabase == compare.Diverged:
		return departure{order: ofDatabase, store: "database"}
	case agree, ofDisk == compare.Same && ofDatabase == compare.Same:
		return departure{order: compare.Same}
	case ofDatabase == compare.Forgotten && s.isOverridden():
		return departure{order: compare.Unknown, overridden: true}
	case ofDatabase == compare.Forgotten: // its advice also covers the disks
		return departure{order: ofDatabase, store: "database"}
	case ofDisk == compare.Forgotten:
		return departure{order: ofDisk, store: "disk"}
	}
	return departure{order: compare.Unknown}
}

// isOverridden reports whether the operator has deleted the HistoryFile of a cluster's node on this machine. Only a
// release that writes that file leaves a witness.
func (s *Survey) isOverridden() bool {
	return s.ranOn == nil && s.seesNodeDisk() && s.site.Disk.Witness.Recorded > 0
}

const unplacedNote = "the claim of %s is lost, or has no start in common with the nodes, so it is unknown whether " +
	"they have diverged from it; if they have run on an older backup or copy, move their data directories away first"

const overriddenNote = "the control database is used although it may have diverged from %s, because this node's " +
	"data directory has no file " + HistoryFile

// addUnplaced notes an unknown result of findDiverged, in a plan that keeps the records on disk.
func (p *Plan) addUnplaced(src surveyed) {
	if src.left.overridden {
		p.Notes = append(p.Notes, fmt.Sprintf(overriddenNote, src.url))
	} else if src.left.order == compare.Unknown {
		p.Notes = append(p.Notes, fmt.Sprintf(unplacedNote, src.url))
	}
}

// uncheckedPart returns a directory's claim without its marks if its own rebuild has already continued the source.
// They were checked before it began.
func uncheckedPart(own *compare.Claim, instances []string, source *compare.Claim) *compare.Claim {
	if own != nil && strings.HasPrefix(ownHolder(instances, source), "rebuild-") {
		return &compare.Claim{Holder: own.Holder, Earlier: own.Earlier}
	}
	return own
}

// ownHolder returns the one of a directory's starts and rebuilds that holds a claim, or "".
func ownHolder(instances []string, claim *compare.Claim) string {
	for _, instance := range instances {
		if claim != nil && claim.Is(compare.NewHolder(claim.Generation, instance)) {
			return instance
		}
	}
	return ""
}

// RememberedClaim returns the bucket's claim as the surviving database has last seen it, or nil.
func (s *Survey) RememberedClaim() *compare.Claim {
	if !s.Shared {
		return s.ranOn
	}
	return s.members.Claim.Remembered()
}

// hasOwnState reports whether a recovery would use anything in the data directory.
func (s *Survey) hasOwnState() bool { return s.Logs || s.Database >= DatabaseOutdated }

// diverged returns the refusal of a source whose history a store has left, or may have.
func (s *Survey) diverged(left departure, src surveyed) error {
	next := "repeat this command with an empty database in --control, and without --previous-control"
	ranUnder := s.ranOn != nil && s.ranOn.Is(src.claim.History().Holder)
	switch {
	case !s.Shared:
		next = "repeat this command"
	case left.store == "database":
		return stale.DivergedDatabase(opRecover, left.order, src.url, next)
	case s.Occupied && s.holder(src.claim) == Ours && !ranUnder: // a recovery on another machine has rebuilt it
		next = "start the node with an empty one"
	default:
		next = "do the same on the other nodes; then " + next
	}
	return stale.Diverged(opRecover, left.order, s.site.Dir, src.url, next)
}
