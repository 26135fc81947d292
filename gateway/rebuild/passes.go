package rebuild

// A rebuild reads the bucket twice. The first pass writes nothing, so a refusal leaves a backup unchanged and
// a running node undisturbed. The second follows the claim and the fence, after which the previous owner
// acknowledges nothing that the pass could miss. Segments are immutable, so it reads only the metadata
// objects that the first pass has not verified.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

// inspections limits the read-only passes. A running node deletes WAL objects while a pass reads them,
// which looks like a loss that the next pass does not find.
const inspections = 3

func (r *run) claimOptions() control.ClaimOptions {
	o := control.ClaimOptions{
		Cluster: r.state.Cluster, Node: r.opts.Node, Instance: cmp.Or(r.opts.Instance, "rebuild-"+uuid.NewString()),
		Known: r.opts.Known, NewLine: true, Now: r.opts.Now, Log: r.opts.Log, Replaces: r.opts.Replaces,
		After: r.generation, NewDatabase: !r.opts.KeepDatabase, Offsets: r.report.SumOfLogEnds(),
		Reached: r.reached, Began: r.start, Remembered: r.opts.Remembered,
	}
	if r.opts.Backup != nil {
		o.CopiedAt = r.opts.Backup.At
	}
	return o
}

// completeProgress adds the uploads to r.reached, and sets r.start, whatever the verdicts on the segments. count
// has the partitions of the bucket's own metadata.
func (r *run) completeProgress(count stale.UploadCount, found []*topicFinds) {
	for _, t := range found {
		for _, f := range t.segments {
			if f.verified { // every start with this snapshot has its rows, so their times show nothing
				count.Add(f.segment, !f.row)
			}
		}
	}
	r.reached.Uploads = count.Sum()

	// A rebuild raises the counters before any node starts, so it needs a mark of its own. One that resumes an earlier
	// attempt has that attempt's.
	switch {
	case !r.opts.KeepDatabase:
		r.start = new(r.reached)
		r.start.Uploads = addAssigned(count, found)
		r.start.Snapshots += r.journal.Skipped // their loss reuses no offset
	case r.kept != nil && !r.kept.resumed:
		database := r.opts.Survivor.State
		count = stale.NewUploadCount(database.Topics)
		for _, row := range database.Segments {
			count.Add(row, true)
		}
		r.start = &compare.Progress{
			Snapshots: database.Snapshots, Commits: r.wal.Sequence(), Revision: int64(database.Rev),
			Uploads: addAssigned(count, found),
		}
	}
}

// addAssigned counts every segment that was found. A lost one keeps its offsets, and a backup can restore it.
func addAssigned(count stale.UploadCount, found []*topicFinds) compare.Uploads {
	for _, t := range found {
		for _, f := range t.segments {
			if f.row || f.valid {
				count.Add(f.segment, true)
			} else if f.described != nil {
				count.Add(*f.described, true)
			}
		}
	}
	return count.Sum()
}

// History is what the read-only pass has found out about the history in the bucket.
type History struct {
	Claim    *compare.Claim // nil if the bucket has lost it
	Progress compare.Progress
	Report   *Report
	// Note adds to the reports of both passes.
	Note func(string)
}

// SuspectLogs are the local logs whose offsets the bucket may have assigned to other records.
type SuspectLogs struct {
	Replaced []tiers.PartitionID // are set aside
	Purged   []tiers.PartitionID // are those of Replaced that have a later purge than the bucket
	Doubted  []tiers.PartitionID // are compared with the bucket when they open
}

// checkHistory passes what the read-only pass has found to Options.CheckHistory.
func (r *run) checkHistory(ctx context.Context, holder *control.ClaimRecord) (err error) {
	if r.opts.CheckHistory == nil {
		return nil
	}
	found := History{Progress: r.reached, Report: &r.report}
	found.Note = func(note string) { r.historyNotes = append(r.historyNotes, note) }
	if holder != nil {
		if found.Claim, err = holder.EvidenceFor(ctx, r.bucket, r.claimOptions()); err != nil {
			return unavailable(r.bucket, err)
		}
	}
	r.suspects, err = r.opts.CheckHistory(ctx, found)
	return err
}

func (r *run) claimAndRestore(ctx context.Context, s control.Store) error {
	claim, err := control.AcquireClaim(ctx, r.bucket, r.claimOptions())
	if err != nil {
		return err
	}
	if err := r.restore(ctx, s, claim); err != nil {
		return fmt.Errorf("%w; the rebuild had already claimed the bucket and fenced any node that was using it, "+
			"so it must be repeated", err)
	}
	return nil
}

// inspect is the read-only pass.
func (r *run) inspect(ctx context.Context) error {
	var holder *control.ClaimRecord
	switch rec, ok, err := control.ReadClaim(ctx, r.bucket); {
	case ok:
		holder = &rec
	case err != nil && (!r.opts.DryRun || tiers.KindOf(err) != tiers.CorruptMessage): // a dry run reports it
		return unavailable(r.bucket, err)
	}
	for range inspections {
		r.begin(holder)
		if err := r.read(ctx); err != nil {
			return err
		}
		if whole := len(r.walLoss) == 0 && !r.walDamaged; whole || holder == nil || holder.Released {
			break
		}
	}
	return r.checkHistory(ctx, holder)
}

// begin discards the findings of the previous pass.
func (r *run) begin(holder *control.ClaimRecord) {
	r.opts.Progress.found.Store(0)
	r.opts.Progress.checked.Store(0)
	r.pass = pass{revived: map[tiers.TopicID]bool{}, report: Report{
		Bucket: r.bucket.String(), DryRun: r.opts.DryRun, InPlace: r.opts.InPlace, Holder: holder,
		Partitions: []PartitionReport{}, Orphans: []Object{}, Offsets: []OffsetReport{}, Notes: []string{},
		Groups: []GroupReport{}, Doubts: []Doubt{}, Suspended: []Suspension{}, MissingPolicies: []string{},
		Backup: r.opts.Backup,
	}}
	r.lineages = map[tiers.PartitionID]tiers.Lineage{}
	if holder != nil {
		r.generation = holder.Generation
	}
}

// refusal returns why the findings must not be stored.
func (r *run) refusal() error {
	if len(r.walLoss) == 0 || r.opts.AcceptLoss {
		return nil
	}
	if r.opts.Recovering { // that command accepts no loss
		command := "rebuild --accept-loss"
		if r.opts.InPlace {
			command += " --in-place"
		}
		if r.opts.Backup != nil {
			command += " --promote"
		}
		return advice.Next(command, tiers.E(tiers.StorageFailed, "rebuild", "", "%w: restore the objects, as --backup "+
			"does if the backup has them, or accept their loss with `strandline %s`", r.walLoss[0], command))
	}
	return tiers.E(tiers.StorageFailed, "rebuild", "",
		"%w: restore the objects, or repeat the rebuild with --accept-loss (--dry-run lists every gap)", r.walLoss[0])
}

// restore is the pass that follows the claim.
func (r *run) restore(ctx context.Context, s control.Store, claim *control.Claim) error {
	// The previous owner's acknowledgements do not depend on the claim.
	if err := wal.Fence(ctx, r.bucket, claim.Check); err != nil {
		return err
	}
	reached, start := r.reached, r.start
	r.begin(r.report.Holder)
	r.claimed, r.generation = true, claim.Generation()-1
	if err := cmp.Or(r.read(ctx), r.refusal()); err != nil {
		return err
	}
	if r.reached != reached || !reflect.DeepEqual(r.start, start) {
		if err := claim.Amend(ctx, r.claimOptions()); err != nil {
			return err
		}
	}
	r.opts.Progress.enter("writing the control database")
	j := control.NewJournal(r.bucket, s, claim, r.opts.Log)
	if err := j.Format.Resume(ctx); err != nil { // first, because a level may add tables
		return err
	}
	if err := r.storeKept(ctx, j, claim); err != nil {
		return err
	}
	if err := r.storeSalvages(ctx); err != nil {
		return unavailable(r.bucket, err)
	}
	if err := r.saveWAL(ctx, claim); err != nil {
		return err
	}
	if err := r.repeatUploads(ctx); err != nil {
		return unavailable(r.bucket, err)
	}
	if err := r.storeLost(ctx); err != nil {
		return err
	}
	r.markErases()
	r.dropOutdatedRoster()
	if err := s.Load(ctx, r.state); err != nil {
		return err
	}
	level := j.Format.Level()
	switch err := errors.Join(j.Snapshot(ctx), claim.Release(ctx)); {
	case err != nil && r.kept != nil && !r.opts.KeepReplicas:
		return err // the surviving database is replaced next, and an interruption would leave only the bucket
	case err != nil:
		// The store is complete, and the next start repeats both steps.
		r.report.Note("failed to record the rebuild in the bucket; the next startup retries: %v", err)
	}
	if raised := j.Format.Level(); raised > level {
		r.report.Note("the size of the snapshot raised the format level to %d, so older releases can no longer use this cluster", raised)
	}
	return nil
}
