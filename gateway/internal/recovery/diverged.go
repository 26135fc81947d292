package recovery

// Whether a data directory or a cluster's database has left the history of a bucket (N14).

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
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

// ExtentOf returns how far a bucket has come. round is nil unless it is a backup.
func ExtentOf(ctx context.Context, b remote.Bucket, round *rebuild.Backup) (e compare.Extent, _ error) {
	outline, journal, err := control.ReadOutline(ctx, b)
	if err != nil {
		return e, unreachable(b.String(), err)
	}
	commits, at, err := wal.LastPublished(ctx, b)
	if round != nil && round.At.After(at) { // one slow clock must not make it seem older
		at = round.At
	}
	e.Snapshots, e.SnapshotAt, e.Commits, e.CommitAt = outline.Snapshots, journal.At.UnixMilli(), commits, at.UnixMilli()
	return e, unreachable(b.String(), err)
}

// findDiverged returns the store that has left the history of a copy, or "". It needs the copy's age.
func (s *Survey) findDiverged(ctx context.Context, b *surveyed) (string, error) {
	claim, err := b.history(ctx)
	if err != nil {
		return "", err
	}
	own, database, now := s.ranOn, s.members.Starts, time.Now()
	if !s.hasOwnState() {
		own = History{}
	}
	if left, err := s.HistoryCheck(b).hasLeft(ctx, own, claim); left || err != nil {
		return "disk", err
	}
	// The holder of a live bucket's claim already shows whether it belongs to a cluster's database.
	if b.Backup != nil && compare.ParseClaim(s.members.Claim.History).HasLeft(claim) {
		return "database", nil
	}
	if own.Starts.LackRebuild(claim, own.Claim, now) {
		return "disk", nil
	}
	if !s.Shared || b.Backup == nil && b.age.Order == compare.Same { // stores that agree need no clocks
		return "", nil
	}
	switch extent, err := ExtentOf(ctx, b, b.Backup); {
	case err != nil:
		return "", err
	case own.Starts.Lack(extent, now):
		return "disk", nil
	case b.age.Order != compare.Newer && database.Lack(extent, now): // one that is merely older is replaced
		return "database", nil
	}
	return "", nil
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
		return stale.DivergedNode(opRecover, s.site.Dir, src.url, "start the node with an empty one")
	}
	return stale.DivergedNode(opRecover, s.site.Dir, src.url, "do the same on the other nodes; then "+next)
}

// HistoryCheck compares a data directory with the source of a rebuild in place.
type HistoryCheck struct {
	files   fsys.FS
	dir     string
	source  remote.Bucket
	unused  bool // the rebuild uses nothing in the directory
	shared  bool // a cluster's replicas compare their logs themselves
	refusal func() error
}

// NewHistoryCheck returns the check of a single node's rebuild in place.
func NewHistoryCheck(files fsys.FS, dir string, source remote.Bucket) HistoryCheck {
	return HistoryCheck{files: files, dir: dir, source: source, refusal: func() error {
		return stale.Diverged("rebuild", dir, source.String(), "rebuild without --in-place")
	}}
}

// HistoryCheck returns the check of a recovery. The logs that the rebuild finds can show a divergence that the survey
// has missed.
func (s *Survey) HistoryCheck(source remote.Bucket) HistoryCheck {
	return HistoryCheck{
		files: s.site.FS, dir: s.site.Dir, source: source, shared: s.Shared,
		unused:  !s.hasOwnState() || s.Shared && s.site.Disk == nil,
		refusal: func() error { return s.diverged("disk", s.sourceOf(Choose(s.Facts))) },
	}
}

// Run is a rebuild.Options.CheckHistory.
func (c HistoryCheck) Run(ctx context.Context, found rebuild.History) (replaced []tiers.PartitionID, _ error) {
	if c.unused {
		return nil, nil
	}
	own, err := ReadHistory(c.files, c.dir)
	if err != nil {
		return nil, err
	}
	left, err := c.hasLeft(ctx, own, found.Claim)
	if err != nil {
		return nil, err
	}
	if _, beyond := c.firstUnknownStart(own, found.Claim); left || beyond && c.lineagesDiffer(found) {
		return nil, c.refusal()
	}
	if c.shared {
		return nil, nil
	}
	return c.replacedLogs(ctx, own.Claim, found), nil
}

// hasLeft reports whether the directory has continued from an earlier state than that of the source.
func (c HistoryCheck) hasLeft(ctx context.Context, own History, source *compare.Claim) (bool, error) {
	start, beyond := c.firstUnknownStart(own, source)
	if left := own.Claim.HasLeft(source); left || !beyond {
		return left, nil
	}
	extent, err := ExtentOf(ctx, c.source, nil)
	return extent.Exceeds(start.Progress), err
}

// firstUnknownStart is compare.Starts.FirstUnknownTo, unless the directory's own rebuild has already continued the
// source. That was checked before it began.
func (c HistoryCheck) firstUnknownStart(own History, source *compare.Claim) (_ compare.Start, ok bool) {
	start, ok := own.Starts.FirstUnknownTo(source, own.Claim)
	return start, ok && !strings.HasPrefix(c.ownHolder(source), "rebuild-")
}

// ownHolder returns the start or the rebuild of the directory that holds a claim, or "".
func (c HistoryCheck) ownHolder(claim *compare.Claim) string {
	starts, _ := ReadStarts(c.files, c.dir) // a corrupt file proves as little as a missing one
	for _, start := range starts {
		if claim.Is(compare.NewHolder(claim.Generation, start)) {
			return start
		}
	}
	return ""
}

// lineagesDiffer reports whether a classic log and the source have different leader epochs at the same offset.
func (c HistoryCheck) lineagesDiffer(found rebuild.History) bool {
	return slices.ContainsFunc(found.Report.Partitions, func(p rebuild.PartitionReport) bool {
		id := tiers.PartitionID{Topic: p.ID, Index: p.Index}
		dir, gen, theirs := broker.PartitionDir(c.dir, id), found.Generations[id], found.Lineages[id]
		ours, err := local.ReadLineage(c.files, dir, gen) // an opening log repairs a corrupt checkpoint
		held := local.Held(c.files, dir, gen, math.MaxInt64)
		if err != nil || p.Seal != nil || len(ours) == 0 || len(theirs) == 0 || len(held) == 0 {
			return false
		}
		from, end := max(p.LogStart, ours[0].Start, theirs[0].Start), min(found.Ends[id], held[0].To)
		return remoteindex.Agree(ours, theirs, from, end) < end
	})
}

// replacedLogs returns the logs of a single node whose offsets another data directory may have assigned again, unless
// their leader epochs show where. own is the directory's claim, and may be nil.
func (c HistoryCheck) replacedLogs(
	ctx context.Context, own *compare.Claim, found rebuild.History,
) (ids []tiers.PartitionID) {
	offsets := found.Report.SumOfLogEnds()
	if own.ReuseIn(found.Claim, offsets) == compare.NoReuse || c.ownHolder(found.Claim) != "" {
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
