package rebuild

// If only the bucket is lost, the control database is the newest source of everything but the records. A promotion
// that keeps it reads the backup as usual, and then replaces the backup's facts with the database's (KEEP-1).
//
// The database cannot simply continue on the backup. Its segment rows name objects that the backup lacks, its pending
// deletions name segments that the backup needs, and its WAL index hides records that only the backup's WAL has. The
// rows therefore come from the backup. Those of the database show which offsets were assigned or discarded.
//
// The promotion's snapshot has the whole result. A rebuild in place that finds this snapshot to be the newest needs no
// surviving database, which an interruption may have renamed (KEEP-5).

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Kept is what a promotion that keeps the database's facts leaves to the operator. Report.Notes describes each
// finding, and the partitions' gaps are the records that neither the backup nor the disk has.
type Kept struct {
	BackupOf     string         `json:"backup_of"`               // the location of the lost bucket
	AwaitedNodes []tiers.NodeID `json:"awaited_nodes,omitempty"` // of a cluster, whose disks have the newest records
	Erasures     []string       `json:"erasures,omitempty"`      // the requests that had not ended at the round
	LostTrash    []string       `json:"lost_trash,omitempty"`    // topics whose later removals cannot be undone
	Transactions []string       `json:"transactions,omitempty"`  // transactional IDs whose commits may be partial
	Compacted    []string       `json:"compacted,omitempty"`     // topics in which deleted keys can return
	Groups       []string       `json:"groups,omitempty"`        // that move back to earlier offsets
	Reassigning  []string       `json:"reassigning,omitempty"`   // partitions whose reassignment must be repeated
}

// keeping is the state of a pass that keeps the database's facts.
type keeping struct {
	record   promotion.Record
	findings Kept
	// resumed means that the bucket's snapshot already has the database's facts.
	resumed bool
	tails   map[tiers.PartitionID]promotion.Tail
	// uploads has the database's finished rows of the current histories.
	uploads   map[tiers.PartitionID][]tiers.RemoteSegment
	backupWAL *wal.Recovery // nil unless the database's index has replaced it
	// withoutLog has the end of each classic partition that is not on the disk, and so lacks its newest records.
	withoutLog map[tiers.PartitionID]*plan.Judgment
	// lacking names a partition that may end up without records from after the round.
	lacking string
}

// keepDatabase replaces the facts in r.state and the WAL's index with those of the surviving database.
func (r *run) keepDatabase(ctx context.Context) error {
	record, err := promotion.Of(r.state)
	switch {
	case err != nil || r.reader != nil:
		return err
	case r.resumes(record):
		r.kept = &keeping{record: record, resumed: true, withoutLog: map[tiers.PartitionID]*plan.Judgment{}}
		r.kept.indexTails()
		r.opts.RolledBack, r.opts.Uncompared = "", ""
		return cmp.Or(json.Unmarshal(record.Findings, &r.kept.findings), r.wal.Verify(ctx, r.bucket))
	case !r.opts.InPlace && len(record.Tails) > 0: // the report will end each log where the bucket does
		record.Tails = nil
		return record.AddTo(&r.state)
	case !r.opts.KeepDatabase:
		return nil
	}
	s, round := cmp.Or(r.opts.Survivor, &Survivor{Err: errors.New("there is none")}), r.state
	err = s.Err
	if err == nil {
		err = r.checkSurvivor(s.State)
	}
	if err != nil {
		return unusable(err)
	}
	r.kept = &keeping{uploads: finishedUploads(s.State), withoutLog: map[tiers.PartitionID]*plan.Judgment{}}
	if err := r.keepFacts(s.State); err != nil {
		return err
	}
	groups := slices.Clone(r.state.Groups)
	r.restoreOffsets() // as of the round, so before the WAL's index is replaced
	r.state.Groups = groups
	if err := r.keepWAL(ctx, s); err != nil {
		return err
	}
	if err := r.keepErasures(round); err != nil {
		return err
	}
	r.kept.findings.LostTrash, err = trash.Stored{Bucket: r.bucket, State: &r.state}.LackingSince(ctx, round)
	return err
}

// resumes reports whether the bucket's snapshot is that of a promotion which kept the database, and is still current.
func (r *run) resumes(record promotion.Record) bool {
	previous := r.opts.PreviousSnapshots
	if s := r.opts.Survivor; s != nil {
		previous = s.State.Snapshots
	}
	if r.opts.Backup != nil || previous > r.state.Snapshots {
		return false
	}
	wroteSnapshot := record.Generation > 0 && record.Generation == r.journal.SnapshotGeneration
	return wroteSnapshot && r.opts.InPlace && !r.opts.AcceptLoss
}

func unusable(cause error) error {
	return tiers.E(tiers.Conflict, "keep the control database", "", "%w; to return to the backup's topics and "+
		"settings, run `strandline rebuild --promote --in-place`", cause)
}

func (k *keeping) indexTails() {
	k.tails = map[tiers.PartitionID]promotion.Tail{}
	for _, t := range k.record.Tails {
		k.tails[t.Partition()] = t
	}
}

func (r *run) keepWAL(ctx context.Context, s *Survivor) error {
	next, err := r.wal.FromStore(ctx, r.bucket, s.WALCheckpoint, s.WALEntries)
	switch {
	case tiers.KindOf(err) == tiers.RemoteUnavailable || next == nil && err == nil:
		return err
	case err != nil:
		return unusable(err)
	case next.Sequence() < r.wal.Sequence():
		return unusable(errors.New("its write-ahead log is older than the backup"))
	}
	// A corrupt object is a loss like a missing one, so every pass must find it.
	if err := cmp.Or(r.wal.Verify(ctx, r.bucket), next.Verify(ctx, r.bucket)); err != nil {
		return err
	}
	r.kept.backupWAL, r.wal = r.wal, next
	r.walLoss, r.report.CommitLogIncomplete = nil, false
	return nil
}

// keepFacts takes everything but the segment rows and the groups' offsets from the database.
func (r *run) keepFacts(database control.State) (err error) {
	k, round, histories := r.kept, r.state, database.Histories()
	database.Segments, database.Offsets = nil, nil
	r.state = database.Clone()
	r.state.NextProducer = max(database.NextProducer, round.NextProducer)
	r.state.Segments = round.Segments
	for i, row := range round.Segments {
		if histories.Doomed(row) { // the topic was deleted or purged since the round
			r.state.Segments[i].State = tiers.DeleteStarted
		}
	}
	r.state.Offsets = slices.DeleteFunc(round.Offsets, func(o control.OffsetCommit) bool {
		return histories[o.Partition] != o.Gen
	})
	if k.record, err = promotion.Of(r.state); err != nil { // an earlier promotion may have left something to do
		return err
	}
	k.indexTails()
	inSync := inSyncReplicas(r.state)
	for id, rows := range k.uploads {
		last, _ := plan.Uploads{Rows: slices.Values(rows)}.Tail()
		earlier, epoch := k.tails[id], last.Epochs.Last()
		same := earlier.End == last.End && earlier.Epoch == epoch // other replicas may be in sync by now
		if same || earlier.Gen != last.Gen || earlier.End < last.End {
			k.tails[id] = promotion.Tail{
				Topic: id.Topic, Index: id.Index, Gen: last.Gen, End: last.End, Epoch: epoch, InSync: inSync[id],
			}
		}
	}
	deletion, err := suspension.Read(r.state)
	k.findings.BackupOf = deletion.Origin.Bucket
	if r.opts.Backup != nil {
		k.findings.BackupOf = r.opts.Backup.Of
	}
	return err
}

// concludeKeeping chooses the groups' offsets and reports the findings, once the partitions are reconciled.
func (r *run) concludeKeeping() error {
	k := r.kept
	if !k.resumed {
		r.keepOffsets()
		if k.lacking != "" {
			k.findings.Transactions = r.opts.Survivor.Transactions
		}
		if err := r.findCompacted(); err != nil {
			return err
		}
	}
	r.report.Kept = &k.findings
	if k.lacking == "" {
		r.report.OffsetsFrom = fromDatabase
	}
	r.noteKept()
	return nil
}

// keepOffsets takes the database's offsets, unless a group would then skip the input of results that are lost.
func (r *run) keepOffsets() {
	database := r.opts.Survivor.State
	groups := map[string]bool{}
	for _, o := range database.Offsets {
		groups[o.Group] = true
	}
	partitions := partitionsOf(r.state)
	// A topic whose deletion is under way gets the database's offsets, for its trash.
	deleting := func(o control.OffsetCommit) bool { return partitions[o.Partition].Gen == 0 }
	r.state.Offsets = slices.DeleteFunc(r.state.Offsets, func(o control.OffsetCommit) bool {
		return !groups[o.Group] || deleting(o)
	})
	for i, o := range r.state.Offsets { // out of range, a consumer would skip to the end
		if start := partitions[o.Partition].LogStart; o.Offset < start {
			r.state.Offsets[i].Offset, r.state.Offsets[i].Epoch = start, tiers.NoEpoch
		}
	}
	r.state.Offsets, r.kept.findings.Groups = mergeOffsets(r.state, database, r.kept.lacking == "")
	for _, o := range database.Offsets {
		if deleting(o) {
			r.state.Offsets = append(r.state.Offsets, o)
		}
	}
	r.state.Sort()
	for i := range r.state.Topics { // a group beyond the end would skip the next records
		t := &r.state.Topics[i]
		for _, p := range t.Partitions {
			id := tiers.PartitionID{Topic: t.ID, Index: p.Index}
			if log := r.kept.withoutLog[id]; log != nil {
				r.clamp(t, id, p.Gen, log)
			}
		}
	}
}

// noteNames adds a note that ends with the first of some names, unless there are none.
func (r *run) noteNames(names []string, text string) {
	const most = 100
	if len(names) > most {
		names = append(names[:most:most], fmt.Sprintf("and %d more", len(names)-most))
	}
	if len(names) > 0 {
		r.report.Note("%s: %s", text, strings.Join(names, ", "))
	}
}

func (r *run) noteKept() {
	k, note := r.kept, r.noteNames
	var nodes []string
	for _, id := range k.findings.AwaitedNodes {
		nodes = append(nodes, fmt.Sprint(id))
	}
	if len(nodes) > 0 {
		r.report.noteRoutine("this command cannot see the nodes' disks, which have the records from after the round "+
			"unless they were evicted; start these nodes with their data directories: %s", strings.Join(nodes, ", "))
	}
	r.noteKeptErasures()
	note(k.findings.LostTrash, "the trash of removals after the round is lost, so they cannot be undone in these topics")
	note(k.findings.Compacted, keysCanReturn)
	note(k.findings.Transactions, k.lacking+" may lack records, so committed transactions of these IDs may be partial")
	note(k.findings.Groups, k.lacking+" may lack records from after the round, so these groups move back to the "+
		"backup's offsets or the log start, and can process records again")
	note(k.findings.Reassigning, "these object-first partitions keep both their old and their new replicas, so repeat "+
		"their reassignment once `strandline status --check` passes")
}

// storeKept restores the database's format level, and adds the promotion's record to the state.
func (r *run) storeKept(ctx context.Context, j *control.Journal, claim *control.Claim) (err error) {
	k := r.kept
	if k == nil {
		return nil
	}
	if !k.resumed {
		if err := j.Format.Require(ctx, format.Level(r.opts.Survivor.FormatLevel)); err != nil {
			return err
		}
	}
	k.record.Generation = claim.Generation()
	histories := r.state.Histories()
	k.record.Tails = slices.SortedFunc(maps.Values(k.tails), func(a, b promotion.Tail) int {
		return control.ComparePartitions(a.Partition(), b.Partition())
	})
	k.record.Tails = slices.DeleteFunc(k.record.Tails, func(t promotion.Tail) bool {
		return histories[t.Partition()] != t.Gen
	})
	if k.record.Findings, err = json.Marshal(k.findings); err != nil {
		return err
	}
	return k.record.AddTo(&r.state)
}
