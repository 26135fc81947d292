package recovery

// Whether a data directory or a cluster's database has left the history of a bucket (N14).

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strings"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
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
	progress := b.progress
	if b.Backup != nil { // the rebuild from a backup counts them again
		progress.Uploads = b.Uploads()
	}
	b.left = s.findDiverged(*b, claim, progress)
	if b.left.order == compare.Diverged || b.Backup != nil {
		return nil
	}
	// Counting the uploads reads every segment's metadata, so it is made only if it can change the result.
	progress.Uploads = stale.NewUploadCount(b.outline.Topics).Sum()
	progress.Uploads.Offsets = math.MaxInt64
	if s.findDiverged(*b, claim, progress).order != compare.Diverged || progress.Uploads.Epochs == 0 {
		return nil
	}
	found, err := rebuild.Read(ctx, b, rebuild.ReadOptions{})
	if err != nil {
		return err
	}
	progress.Uploads = found.Uploads()
	b.left = s.findDiverged(*b, claim, progress)
	return nil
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
	reached := compare.Progress{Snapshots: s.state.Snapshots, Commits: s.commits}
	if database != nil {
		database.Reached = reached
	}
	if disk != nil && !s.Shared && s.Database == DatabaseUsable {
		disk = new(*disk)
		disk.Reached.Snapshots, disk.Reached.Commits = reached.Snapshots, max(reached.Commits, disk.Reached.Commits)
	}
	if database != nil && b.Backup == nil { // the holder of a live bucket's claim already shows whose it is
		database.Earlier = nil
	}
	if database != nil && agree && claim != nil { // it may still lack the mark of the database's last start
		marked := *claim
		marked.Marks, claim = claim.Marks.Then(database.Marks), &marked
	}
	if database != nil && b.age.Order == compare.Newer { // a database that is merely older is replaced
		database.Marks = compare.Marks{}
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

// HistoryCheck compares a data directory with the source of a rebuild in place.
type HistoryCheck struct {
	files fsys.FS
	dir   string
	// keepsLogs means that the rebuild sets none aside, because it uses none, or because replicas compare theirs.
	keepsLogs bool
	refusal   func(found rebuild.History) error
}

// NewHistoryCheck returns the check of a single node's rebuild in place.
func NewHistoryCheck(files fsys.FS, dir string, source remote.Bucket) HistoryCheck {
	return HistoryCheck{files: files, dir: dir, refusal: func(found rebuild.History) error {
		own, err := ReadHistory(files, dir)
		instances, _ := ReadStarts(files, dir) // a corrupt file proves as little as a missing one
		order := uncheckedPart(own, instances, found.Claim).Against(found.Claim, found.Progress)
		if order.KeepsApart() {
			return stale.Diverged("rebuild", order, dir, source.String(), "rebuild without --in-place")
		}
		if order == compare.Unknown {
			found.Note(fmt.Sprintf(unplacedNote, source))
		}
		return err
	}}
}

// NewClusterHistoryCheck returns the check of a cluster's rebuild in place. It only adds notes, because dir is at most
// one of the cluster's directories, and each node checks its own when it starts.
func NewClusterHistoryCheck(files fsys.FS, dir string, source remote.Bucket) HistoryCheck {
	return HistoryCheck{keepsLogs: true, refusal: func(found rebuild.History) error {
		own, err := ReadHistory(files, dir)
		switch order := own.Against(found.Claim, found.Progress); {
		case err != nil:
			found.Note(fmt.Sprintf("it is unknown whether %s has diverged from %s: %v", dir, source, err))
		case order == compare.Unknown:
			found.Note(fmt.Sprintf(unplacedNote, source))
		case order.KeepsApart():
			has := map[bool]string{true: "has", false: "may have"}[order == compare.Diverged]
			found.Note(fmt.Sprintf("the data directory %s %s diverged from %s, so the two may have different records at "+
				"the same offsets: move it away, and start its node with an empty one; if no node keeps its directory, "+
				"run `strandline recover` before you start them", dir, has, source))
		}
		return nil
	}}
}

// HistoryCheck returns the check of a recovery. The segments that the rebuild finds can show a divergence that the
// survey has missed.
func (s *Survey) HistoryCheck() HistoryCheck {
	refusal := func(found rebuild.History) error {
		src := s.sourceOf(Choose(s.Facts))
		if left := s.findDiverged(src, found.Claim, found.Progress); left.order.KeepsApart() {
			return s.diverged(left, src)
		}
		return nil
	}
	return HistoryCheck{files: s.site.FS, dir: s.site.Dir, keepsLogs: s.Shared || !s.hasOwnState(), refusal: refusal}
}

// Run is a rebuild.Options.CheckHistory.
func (c HistoryCheck) Run(ctx context.Context, found rebuild.History) (replaced []tiers.PartitionID, _ error) {
	if err := c.refusal(found); err != nil || c.keepsLogs || found.Claim == nil {
		return nil, err
	}
	own, err := ReadHistory(c.files, c.dir)
	if err != nil {
		return nil, err
	}
	return c.replacedLogs(ctx, own, found), nil
}

// replacedLogs returns the logs of a single node whose offsets another data directory may have assigned again, unless
// their leader epochs show where. own is the directory's claim, and may be nil.
func (c HistoryCheck) replacedLogs(
	ctx context.Context, own *compare.Claim, found rebuild.History,
) (ids []tiers.PartitionID) {
	offsets := found.Report.SumOfLogEnds()
	instances, _ := ReadStarts(c.files, c.dir) // a corrupt file proves as little as a missing one
	if own.ReuseIn(found.Claim, offsets) == compare.NoReuse || ownHolder(instances, found.Claim) != "" {
		return nil
	}
	// A change that the other directory did not know, such as a switch, can have begun a leader epoch.
	own.Revisions = c.lastRevision(ctx)
	reusedEpochs := own.ReuseIn(found.Claim, offsets) == compare.ReusedEpochs
	for _, p := range found.Report.Partitions {
		id := tiers.PartitionID{Topic: p.ID, Index: p.Index}
		objectFirst := p.Seal != nil && p.LogEnd > p.Seal.Offset
		_, err := c.files.Stat(broker.PartitionDir(c.dir, id))
		if (objectFirst || reusedEpochs && p.Segments > 0) && !errors.Is(err, fs.ErrNotExist) {
			ids = append(ids, id)
		}
	}
	return ids
}

// lastRevision returns the revision of the directory's database. If that is lost, any may have been reached.
func (c HistoryCheck) lastRevision(ctx context.Context) int64 {
	store, err := openUnchanged(c.files, c.dir+"/"+ControlFile)
	if err != nil {
		return math.MaxInt64
	}
	rev, err := store.LastRev(ctx)
	if errors.Join(err, store.Close()) != nil || rev == 0 {
		return math.MaxInt64
	}
	return int64(rev)
}
