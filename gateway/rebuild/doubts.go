package rebuild

// A node writes its bucket in an order that keeps it consistent at every moment. A copy of the bucket has
// no such order, so its metadata can be complete in itself and still be older than its records. This file
// collects the evidence of that.

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/tiers"
)

// Doubt is something that a rebuild guessed, ignored or could not explain.
type Doubt struct {
	Kind DoubtKind `json:"kind"`
	What string    `json:"what"`
}

// DoubtKind classifies a Doubt. Later releases may add kinds.
type DoubtKind string

// The kinds of doubt.
const (
	NoSnapshot       DoubtKind = "no-snapshot"
	OutdatedMetadata DoubtKind = "outdated-metadata"
	IgnoredWrites    DoubtKind = "ignored-writes"
	UncommittedWAL   DoubtKind = "uncommitted-wal"
	EarlierGuess     DoubtKind = "earlier-guess"
)

func (k DoubtKind) summary() string {
	return cmp.Or(map[DoubtKind]string{
		NoSnapshot:       "there is no metadata snapshot",
		OutdatedMetadata: "the metadata is older than the records",
		IgnoredWrites:    "the writes of another owner of the bucket were ignored",
		UncommittedWAL:   "WAL objects lack their commits",
		EarlierGuess:     "an earlier rebuild guessed topic settings",
	}[k], string(k))
}

func (r *Report) doubt(kind DoubtKind, format string, args ...any) {
	r.Doubts = append(r.Doubts, Doubt{kind, fmt.Sprintf(format, args...)})
}

// intact reports whether the journal is one history without gaps. It can still lack its newest changes.
func (r *run) intact() bool {
	j := r.journal
	return j.Snapshot != "" && len(j.Damaged)+len(j.Missing)+len(j.Ignored) == 0
}

// deleted reports whether the journal shows that a topic was deleted: by a change, by segment rows that
// outlived the topic, or by the highest leader epoch in which it was written. A deletion raises NextEpoch
// above the topic's epochs, and a topic that is created later starts there.
func (r *run) deleted(id tiers.TopicID, epoch tiers.LeaderEpoch, rows []tiers.RemoteSegment) bool {
	// A kept database is newer than the bucket, so it has every topic of the bucket that is not deleted.
	return r.kept != nil || r.deletionRecorded(id, epoch, rows)
}

// deletionRecorded is deleted for a topic on disk, which may be newer than even a kept database.
func (r *run) deletionRecorded(id tiers.TopicID, epoch tiers.LeaderEpoch, rows []tiers.RemoteSegment) bool {
	return (r.kept != nil || r.intact()) && epoch < r.state.NextEpoch || slices.Contains(r.journal.Deleted, id) ||
		slices.ContainsFunc(rows, func(s tiers.RemoteSegment) bool { return s.Partition.Topic == id })
}

// doubtJournal examines the journal and the commit log.
func (r *run) doubtJournal() {
	if r.kept != nil {
		return
	}
	if r.journal.Snapshot == "" {
		r.report.doubt(NoSnapshot, "without a snapshot, topics and their settings, users, ACLs and erase requests can "+
			"be missing; if the bucket is a copy, copy cluster/ again")
	}
	if n := len(r.journal.Ignored) + r.wal.Superseded; n > 0 {
		r.report.doubt(IgnoredWrites, "ignored %s that a node wrote after a rebuild or take-over had replaced it, so its "+
			"later settings and object-first records are not restored; if the bucket is a copy that was rebuilt "+
			"before, restore from a copy without that rebuild's objects",
			human.Count(n, "metadata or commit-log object"))
	}
}

// doubtSnapshotAge compares the upload times of the segments that the snapshot lacks. If they span
// several snapshot intervals, later snapshots were written and are missing.
func (r *run) doubtSnapshotAge() {
	const intervals, clockSkew, usualInterval = 3, time.Minute, 5 * time.Minute
	interval := cmp.Or(time.Duration(r.deletion.Origin.SnapshotMs)*time.Millisecond, r.opts.SnapshotEvery, usualInterval)
	if span := r.lastAdopted.Sub(r.firstAdopted); r.intact() && span > intervals*interval+clockSkew {
		r.report.doubt(OutdatedMetadata, "segments were uploaded for %s after the newest snapshot, although one is "+
			"written every %s, so later changes of settings can be missing", span.Round(time.Second), interval)
	}
}

// compareWithDisk reports the evidence that the data directory is newer than the bucket's metadata.
func (r *run) compareWithDisk() {
	report := func(format string, args ...any) { r.report.doubt(OutdatedMetadata, format, args...) }
	if r.report.CopyOf != "" { // a copy is expected to lag, and suspends deletions anyway
		report = r.report.Note
	}
	if why := r.opts.RolledBack; why != "" {
		advice := "later changes of topics and settings are reverted, and must be repeated"
		if r.opts.DryRun {
			advice = "to keep later changes of topics and settings, run `strandline recover` or " +
				"`strandline serve --take-over` instead"
		}
		report("the bucket is older than the previous control database (%s); %s", why, advice)
	}
	disk := r.opts.Disk
	if disk.Logs == nil {
		disk.Logs = map[tiers.PartitionID]compare.Log{}
		for id, epoch := range r.opts.OnDisk {
			disk.Logs[id] = compare.Log{Epoch: epoch}
		}
	}
	age := compare.Stores(r.metadataFor(disk), disk)
	for _, why := range age.First {
		report("%s", why)
	}
	for _, why := range age.Unread {
		report("%s, so it may be newer than the metadata", why)
	}
	if why := r.opts.Uncompared; why != "" {
		r.report.Uncompared = why
		r.report.Note("the bucket could not be compared with the previous control database (%s); if the bucket was "+
			"rolled back, later changes of topics and settings are reverted", why)
	}
}

// noteLongerLogs names the local logs that a rebuild in place cannot continue, because they have evicted records that
// the bucket lacks, or go beyond its WAL. A recovery lists those records itself, and a copy is expected to lag.
func (r *run) noteLongerLogs() {
	if r.opts.Held == nil || r.opts.Recovering || r.kept != nil || r.report.CopyOf != "" {
		return
	}
	histories := r.metadataFor(r.opts.Disk).Topics
	for _, p := range r.report.Partitions {
		id := tiers.PartitionID{Topic: p.ID, Index: p.Index}
		log, found := r.opts.Disk.Logs[id]
		if !found || !p.whole() || log.History < histories[p.ID].Histories[p.Index] { // or it is purged
			continue
		}
		end, followsWAL := max(p.LogEnd, log.Start), p.Seal != nil && p.Seal.Epoch <= log.Epoch
		if followsWAL { // during a switch, the bucket can still lack classic records
			end = max(end, p.Seal.Offset)
		}
		held := r.opts.Held(id, log.History, end)
		if len(held) > 0 && (held[0].From > end || followsWAL && held[0].To > end) {
			r.report.longer++
			r.report.Note("the disk shows that the bucket lacks records of %s-%d from offset %d on", p.Topic, p.Index, end)
		}
	}
}

// metadataFor returns the evidence of the rebuilt metadata about the topics on a disk.
func (r *run) metadataFor(disk compare.Store) compare.Store {
	epochs := map[tiers.TopicID]tiers.LeaderEpoch{}
	for id, log := range disk.Logs {
		if newest, seen := epochs[id.Topic]; !seen || log.Epoch > newest {
			epochs[id.Topic] = log.Epoch
		}
	}
	topics := map[tiers.TopicID]compare.Topic{}
	for id, epoch := range epochs {
		if epoch == tiers.NoEpoch { // nothing shows that the topic is older than the metadata
			epoch = math.MaxInt32
		}
		if t := r.topic(id); t != nil {
			known := compare.Topic{Name: t.Name}
			for _, p := range t.Partitions {
				known.Histories = append(known.Histories, p.Gen)
			}
			topics[id] = known
		} else if r.deletionRecorded(id, epoch, r.state.Segments) {
			topics[id] = compare.Topic{Deleted: true}
		}
	}
	return compare.Store{Topics: topics}
}

// adopted notes the upload of a segment that the snapshot lacks.
func (r *run) adopted(at time.Time) {
	if r.firstAdopted.IsZero() || at.Before(r.firstAdopted) {
		r.firstAdopted = at
	}
	if at.After(r.lastAdopted) {
		r.lastAdopted = at
	}
}

// addPartitions extends a topic to include a partition that only its records show.
func (r *run) addPartitions(t *control.Topic, index int32) {
	if int(index) >= len(t.Partitions) && !r.revived[t.ID] {
		r.report.doubt(OutdatedMetadata, "partition %s-%d has records, but is missing from the metadata", t.Name, index)
	}
	for len(t.Partitions) <= int(index) {
		t.Partitions = append(t.Partitions, control.Partition{Index: int32(len(t.Partitions))})
	}
}

// recognizeCopy reports a bucket that was copied while a node was using the original.
func (r *run) recognizeCopy(ctx context.Context) error {
	if b := r.opts.Backup; b != nil { // a round has the whole commit log, and may have WAL objects that followed it
		r.report.CopyOf = b.Of
		return nil
	}
	if r.kept != nil {
		r.report.CopyOf = r.kept.findings.BackupOf
		return nil
	}
	if r.overtaken {
		return nil
	}
	origin := r.deletion.Origin.Bucket
	moved := origin != "" && origin != suspension.Location(r.bucket.String())
	// Records leave the WAL well within an hour, so an older object is a leftover.
	since := time.UnixMilli(0)
	for _, s := range r.state.Segments {
		if at := s.CreatedAt.Add(-time.Hour); at.After(since) {
			since = at
		}
	}
	n, span, err := r.wal.UncommittedSince(ctx, r.bucket, since)
	r.report.UncommittedObjects = max(n, r.wal.Uncommitted)
	if n > 0 && moved || span > time.Minute { // a crash interrupts only the writes of a moment
		r.report.doubt(UncommittedWAL, "no commit refers to %s: if the bucket is a copy, it either lacks the commits of "+
			"acknowledged records, or has kept objects that the original deleted", human.Count(n, "WAL object"))
	} else if ignored := r.report.UncommittedObjects; ignored > 0 {
		r.report.Note("ignored %s that no commit refers to; a crash leaves such objects behind for writes that were "+
			"not yet acknowledged", human.Count(ignored, "WAL object"))
	}
	stopped := r.report.Holder != nil && r.report.Holder.Released && r.lastAdopted.IsZero() && r.wal.Entries+n == 0
	if moved && !stopped {
		r.report.CopyOf = origin
	}
	return err
}
