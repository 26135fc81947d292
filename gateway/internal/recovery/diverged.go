package recovery

// Whether a data directory or a cluster's database has left the history of a bucket (N14).

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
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
	progress := compare.Progress{Snapshots: b.outline.Snapshots, Commits: commits, Revision: int64(b.outline.Rev)}
	b.leftBy, b.unplaced = s.findDiverged(*b, claim, progress)
	if b.leftBy != "" || b.Backup != nil { // the rebuild from a backup counts its uploads
		return nil
	}
	// That count reads every segment's metadata, so it is made only if it can change the result.
	progress.Uploads = stale.NewUploadCount(b.outline.Topics).Sum()
	progress.Uploads.Offsets = math.MaxInt64
	if store, _ := s.findDiverged(*b, claim, progress); store == "" || progress.Uploads.Epochs == 0 {
		return nil
	}
	found, err := rebuild.Read(ctx, b, rebuild.ReadOptions{})
	if err != nil {
		return err
	}
	progress.Uploads = found.Uploads()
	b.leftBy, b.unplaced = s.findDiverged(*b, claim, progress)
	return nil
}

// findDiverged returns the store that has left the history of a copy, or else whether that is unknown. It needs the
// copy's age.
func (s *Survey) findDiverged(b surveyed, claim *compare.Claim, p compare.Progress) (store string, unknown bool) {
	agree := b.Backup == nil && b.age.Order == compare.Same
	var disk compare.History
	if s.hasOwnState() {
		disk = uncheckedPart(s.ranOn, s.starts, claim)
	}
	database := compare.History{Starts: s.members.Starts}
	if own := s.members.Claim; own.Generation > 0 {
		database.Claim = &compare.Claim{Holder: compare.NewHolder(own.Generation, own.Instance)}
	}
	if b.Backup != nil { // the holder of a live bucket's claim already shows whether it belongs to the database
		database.Claim = cmp.Or(compare.ParseClaim(s.members.Claim.History), database.Claim)
	}
	if agree && claim != nil { // it may still lack the mark of the database's last start
		marked := *claim
		marked.Marks, claim = slices.Concat(claim.Marks, database.Starts), &marked
	}
	if b.age.Order == compare.Newer { // a database that is merely older is replaced
		database.Starts = nil
	}
	ofDisk, ofDatabase := disk.Against(claim, p), database.Against(claim, p)
	switch {
	case ofDisk == compare.Diverged:
		return "disk", false
	case ofDatabase == compare.Diverged:
		return "database", false
	}
	return "", !agree && (ofDisk == compare.Unknown || ofDatabase == compare.Unknown)
}

const unplacedNote = "the claim of %s is lost, or has no start in common with the nodes, so it is unknown whether " +
	"they have diverged from it; if they have run on an older backup or copy, move their data directories away first"

// addUnplaced notes an unknown result of findDiverged, in a plan that keeps the records on disk.
func (p *Plan) addUnplaced(src surveyed) {
	if src.unplaced {
		p.Notes = append(p.Notes, fmt.Sprintf(unplacedNote, src.url))
	}
}

// uncheckedPart returns h without its starts if the directory's own rebuild has already continued the source. They
// were checked before it began.
func uncheckedPart(h compare.History, instances []string, source *compare.Claim) compare.History {
	if strings.HasPrefix(ownHolder(instances, source), "rebuild-") {
		h.Starts = nil
		if h.Claim != nil {
			h.Claim = &compare.Claim{Holder: h.Claim.Holder, Earlier: h.Claim.Earlier}
		}
	}
	return h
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
		return s.ranOn.Claim
	}
	own := s.members.Claim
	return &compare.Claim{Holder: compare.NewHolder(own.Generation, own.Instance), Marks: s.members.Starts}
}

// hasOwnState reports whether a recovery would use anything in the data directory.
func (s *Survey) hasOwnState() bool { return s.Logs || s.Database >= DatabaseOutdated }

// diverged returns the refusal of a source whose history a store has left. store is from findDiverged.
func (s *Survey) diverged(store string, src surveyed) error {
	if !s.Shared {
		return stale.Diverged(opRecover, s.site.Dir, src.url, "repeat this command")
	}
	const next = "repeat this command with an empty database in --control, and without --previous-control"
	if store == "database" {
		return stale.DivergedDatabase(opRecover, src.url, next)
	}
	ranUnder := s.ranOn.Claim != nil && s.ranOn.Claim.Is(src.claim.History().Holder)
	if s.Occupied && s.holder(src.claim) == Ours && !ranUnder { // a recovery on another machine has rebuilt it
		return stale.Diverged(opRecover, s.site.Dir, src.url, "start the node with an empty one")
	}
	return stale.Diverged(opRecover, s.site.Dir, src.url, "do the same on the other nodes; then "+next)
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
		if order == compare.Diverged {
			return stale.Diverged("rebuild", dir, source.String(), "rebuild without --in-place")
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
		case order == compare.Diverged:
			found.Note(fmt.Sprintf("the data directory %s has diverged from %s, so the two may have different records at "+
				"the same offsets: move it away, and start its node with an empty one; if no node keeps its directory, "+
				"run `strandline recover` before you start them", dir, source))
		}
		return nil
	}}
}

// HistoryCheck returns the check of a recovery. The segments that the rebuild finds can show a divergence that the
// survey has missed.
func (s *Survey) HistoryCheck() HistoryCheck {
	refusal := func(found rebuild.History) error {
		src := s.sourceOf(Choose(s.Facts))
		if store, _ := s.findDiverged(src, found.Claim, found.Progress); store != "" {
			return s.diverged(store, src)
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
	return c.replacedLogs(ctx, own.Claim, found), nil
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
