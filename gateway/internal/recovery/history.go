package recovery

// After the promotion of a backup, the offsets that followed its round are assigned again. A data directory that has
// run since then diverges from the original bucket and from every later backup of it. No log shows that: object-first
// records keep their leader epoch, and the first different ones may be evicted. The directory therefore remembers the
// history of the claim under which it ran.

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// HistoryFile has the holders of the claim under which a data directory last ran.
// docs/internals/format/checkpoints.md has the format.
const HistoryFile = "claim-history"

// ReadHistory returns the claim under which a data directory last ran, or nil if that is not recorded.
func ReadHistory(files fsys.FS, dir string) (*compare.Claim, error) {
	path := dir + "/" + HistoryFile
	raw, err := fsys.ReadFile(files, path)
	claim := compare.ParseClaim(string(raw))
	if err == nil && claim == nil {
		err = errors.New("the file is corrupt")
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, tiers.E(tiers.StorageFailed, "read", path, "%w; without this file, nothing shows whether the "+
			"directory has diverged from the bucket, so delete it only if it has not", err)
	}
	return claim, nil
}

// WriteHistory records the claim under which a data directory runs. It should precede any new record.
func WriteHistory(files fsys.FS, dir string, claim *compare.Claim) error {
	earlier, _ := ReadHistory(files, dir) // the directory has been accepted, so a new file replaces a damaged one
	path := dir + "/" + HistoryFile
	if err := fsys.WriteFileAtomic(files, path, []byte(claim.Remembering(earlier).String()+"\n"), 0o600); err != nil {
		return tiers.E(tiers.StorageFailed, "write", path, "%w", err)
	}
	return nil
}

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

// findDiverged returns the store that has left the history of a copy, or "". A cluster's database counts only against a
// backup, because the holder of a live bucket's claim already shows whether it belongs to that.
func (s *Survey) findDiverged(ctx context.Context, b *surveyed) (string, error) {
	var database *compare.Claim
	if b.Backup != nil {
		database = compare.ParseClaim(s.members.Claim.History)
	}
	if s.ranOn == nil && database == nil {
		return "", nil
	}
	claim, err := b.history(ctx)
	switch {
	case err != nil:
		return "", err
	case s.hasOwnState() && s.ranOn.HasLeft(claim):
		return "disk", nil
	case database.HasLeft(claim):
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
	if s.Occupied && s.holder(src.claim) == Ours { // a recovery on another machine has rebuilt it
		return stale.Diverged(opRecover, s.site.Dir, src.url, "start the node with an empty one")
	}
	return stale.Diverged(opRecover, s.site.Dir, src.url, "do the same on the other nodes; then "+next)
}

// CheckHistory returns the rebuild.Options.CheckHistory of a single node's rebuild in place.
func CheckHistory(
	files fsys.FS, dir, bucket string,
) func(*compare.Claim, *rebuild.Report) ([]tiers.PartitionID, error) {
	return func(claim *compare.Claim, rep *rebuild.Report) ([]tiers.PartitionID, error) {
		own, err := ReadHistory(files, dir)
		if own.HasLeft(claim) {
			return nil, stale.Diverged("rebuild", dir, bucket, "rebuild without --in-place")
		}
		return replacedLogs(files, dir, own, claim, rep), err
	}
}

// CheckHistory is the rebuild.Options.CheckHistory of a recovery. The log ends that the rebuild finds can show a
// divergence that the survey has missed.
func (s *Survey) CheckHistory(claim *compare.Claim, rep *rebuild.Report) (replaced []tiers.PartitionID, _ error) {
	if s.hasOwnState() && s.ranOn.HasLeft(claim) {
		return nil, s.diverged("disk", s.sourceOf(Choose(s.Facts)))
	}
	if !s.Shared { // a cluster's replicas compare their logs
		replaced = replacedLogs(s.site.FS, s.site.Dir, s.ranOn, claim, rep)
	}
	return replaced, nil
}

// replacedLogs returns the logs of a single node whose offsets another data directory may have assigned again, unless
// their leader epochs show where. own is the directory's claim, and rep describes the bucket.
func replacedLogs(files fsys.FS, dir string, own, claim *compare.Claim, rep *rebuild.Report) (ids []tiers.PartitionID) {
	starts, _ := ReadStarts(files, dir) // a corrupt file proves as little as a missing one
	holds := func(start string) bool { return claim.Is(compare.NewHolder(claim.Generation, start)) }
	reuse := own.ReuseIn(claim, rep.SumOfLogEnds())
	if reuse == compare.NoReuse || slices.ContainsFunc(starts, holds) {
		return nil
	}
	for _, p := range rep.Partitions {
		id := tiers.PartitionID{Topic: p.ID, Index: p.Index}
		objectFirst := p.Seal != nil && p.LogEnd > p.Seal.Offset
		_, err := files.Stat(broker.PartitionDir(dir, id))
		if (objectFirst || reuse == compare.ReusedEpochs && p.Segments > 0) && !errors.Is(err, fs.ErrNotExist) {
			ids = append(ids, id)
		}
	}
	return ids
}
