package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/acceptedloss"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

const (
	// parallel bounds the listings and reads in progress at once.
	parallel = 16
)

// Options configure a rebuild.
type Options struct {
	DryRun bool
	// AcceptLoss gives up the offsets that the bucket lacks.
	AcceptLoss bool
	// InPlace keeps the local records. Known log start offsets and committed offsets are
	// preserved regardless of the bucket's contents.
	InPlace bool
	Node    tiers.NodeID // leads every partition from now on
	// KeepReplicas leaves replicated partitions on their nodes instead of giving them to Node.
	KeepReplicas bool
	// Recovering means that the nodes will continue each object-first partition after its longest log on disk. Every
	// partition of a cluster then waits for its replicas.
	Recovering bool
	// Instance is written to the claim. The rebuilt data directory must record it to take over
	// the claim. If empty, a random value is used.
	Instance string
	// Known identifies the instances whose claim may be taken over. Nil allows any.
	Known func(instance string) bool
	// Replaces, if set, is the PutID of the only claim that may be taken over.
	Replaces string
	Now      func() time.Time
	Log      hclog.Logger
	Progress *Progress // optional

	// Inspected, if set, replaces the read-only pass. It serves one Run on the same bucket.
	Inspected *Inspection
	// Defaults are the node's default topic settings, for Report.Suspended.
	Defaults map[string]string
	// SnapshotEvery is the previous node's snapshot interval, unless the bucket records it. 0: five minutes.
	SnapshotEvery time.Duration
	// Backup is set if the bucket is a backup.
	Backup *Backup
	// Survivor is set for the promotion of a backup in place.
	Survivor *Survivor
	// KeepDatabase takes all facts but the records from Survivor, which must then be usable.
	KeepDatabase bool
	// Held returns the offsets of a history that are on disk, as local.Held does. It is nil if the disks are those of
	// other machines.
	Held func(id tiers.PartitionID, gen tiers.HistoryGen, from tiers.Offset) []local.Range
	// OnDisk has the newest leader epoch of each local log that InPlace keeps. Disk takes precedence.
	OnDisk map[tiers.PartitionID]tiers.LeaderEpoch
	// Disk is the evidence of those logs.
	Disk compare.Store
	// NodeLogs are the logs of one of a cluster's nodes. The report names the purges that only they show.
	NodeLogs map[tiers.PartitionID]compare.Log
	// DiskSawAllStarts means that the stores have not run on without the data directory of Disk.
	DiskSawAllStarts bool
	// CheckHistory, if set, reviews the bucket's claim and the read-only pass. It can refuse a history from which those
	// logs have diverged, or return the ones that the caller must not keep as they are.
	CheckHistory func(context.Context, History) (SuspectLogs, error)
	// Remembered is as in control.ClaimOptions.
	Remembered *compare.Claim
	// RolledBack, if set, is why the bucket is older than the control database that InPlace replaces.
	RolledBack string
	// PreviousSnapshots is the number of snapshots that this database has written, if RolledBack is set.
	PreviousSnapshots int64
	// Uncompared, if set, is why it is unknown whether the bucket is older than that database.
	Uncompared string
}

// Run rebuilds into s, which must be empty and is unused in a dry run. On error the report is
// partial. Error kinds: Conflict if the store is not empty, UnknownTopicOrPartition if the bucket
// holds no cluster, RemoteUnavailable.
func Run(ctx context.Context, b remote.Bucket, s control.Store, o Options) (Report, error) {
	if s != nil {
		if err := CheckEmpty(ctx, s); err != nil {
			return Report{}, err
		}
	}
	if o.Inspected == nil || o.DryRun {
		inspected, rep, err := Inspect(ctx, b, o)
		if err != nil || o.DryRun {
			return rep, err
		}
		o.Inspected = inspected
	}
	r := &o.Inspected.run
	o.Progress = r.opts.Progress
	r.bucket.Bucket, r.opts = b, o
	return r.finish(r.claimAndRestore(ctx, s))
}

// Inspection holds the findings of a read-only pass.
type Inspection struct{ run run }

// SurvivorContinues reports whether Options.Survivor has proved to be a later state of the bucket's cluster. The
// receiver may be nil.
func (in *Inspection) SurvivorContinues() bool { return in != nil && in.run.survivorContinues }

// Suspects returns the result of Options.CheckHistory. The receiver may be nil.
func (in *Inspection) Suspects() SuspectLogs {
	if in == nil {
		return SuspectLogs{}
	}
	return in.run.suspects
}

// Inspect reads the bucket without writing to it, and returns the error with which Run would refuse it.
func Inspect(ctx context.Context, b remote.Bucket, o Options) (*Inspection, Report, error) {
	o.Progress = cmp.Or(o.Progress, new(Progress))
	in := &Inspection{run{bucket: &counted{Bucket: b}, opts: o, began: o.Now()}}
	rep, err := in.run.finish(in.run.inspect(ctx))
	if refusal := in.run.refusal(); err == nil && refusal != nil && (!o.DryRun || o.Recovering) {
		err = fmt.Errorf("%w; nothing was changed", refusal)
	}
	if err != nil {
		return nil, rep, err
	}
	return in, rep, nil
}

// finish ends a pass and returns its report.
func (r *run) finish(err error) (Report, error) {
	r.restoreCollector()
	rep := r.report
	rep.Notes = append(rep.Notes, r.historyNotes...)
	rep.noteReplaced(r.suspects.Replaced)
	rep.Seconds = r.opts.Now().Sub(r.began).Seconds()
	rep.Lists, rep.Gets, rep.Stats = r.bucket.lists.Load(), r.bucket.gets.Load(), r.bucket.stats.Load()
	return rep, err
}

// run is one rebuild in progress. Its fields belong to the goroutine of Run.
type run struct {
	suspects     SuspectLogs // see Inspection.Suspects
	historyNotes []string    // see History.Note

	bucket *counted
	opts   Options
	began  time.Time
	reader *ReadOptions // nil unless Read has started the run

	verified  map[tiers.SegmentID]*finding // by an earlier pass
	assigned  string                       // the cluster ID, if the bucket had none
	gcPercent int                          // to restore; 0 if limitGarbage has changed nothing
	pass
}

// pass holds the findings of one reading of the bucket.
type pass struct {
	claimed bool // the pass may write
	report  Report

	state     control.State
	journal   control.JournalReport
	wal       *wal.Recovery
	walLoss   []error
	lost      []remote.SegmentMeta // the ranges of classic partitions whose loss is accepted
	lostInWAL []acceptedloss.Loss  // and those of object-first ones
	repeats   []repeat

	resumptions []acceptedloss.Continuation // see noteResumption

	// walDamaged means that missing WAL objects stay in the index.
	walDamaged bool
	// generation is the claim generation before this run took the claim.
	generation int64
	reached    compare.Progress  // by the bucket, before any facts of a surviving database replace its own
	start      *compare.Progress // for the mark in the claim; nil if it needs none

	survivorContinues bool                                    // see Inspection.SurvivorContinues
	surviving         map[tiers.PartitionID]control.Partition // of Options.Survivor, once they are needed
	salvages          []salvage
	released          *wal.Released                               // once it is needed
	parts             map[string]part                             // of damaged segments, by their own keys
	survivingUploads  map[tiers.PartitionID][]tiers.RemoteSegment // of Options.Survivor, once they are needed

	lostTails    []promotion.Tail // see noteLostTail
	lostRewrites []tiers.TopicID  // see recordLostRewrites
	lostDisks    int              // the partitions that a recovery continues without their last in-sync replica's records

	deletion suspension.Record
	kept     *keeping               // nil unless the surviving database's facts are kept
	revived  map[tiers.TopicID]bool // topics that only their records show
	// The upload times of the segments that the snapshot lacks.
	firstAdopted, lastAdopted time.Time

	// For a Reading.
	overtaken bool // the commit log has grown since it was read
	late      []tiers.RemoteSegment
	lineages  map[tiers.PartitionID]tiers.Lineage
	takenOver []tiers.SegmentID                  // see Reading.TakenOver
	doubted   map[tiers.TopicID]suspension.Cause // the suspensions that the bucket records
	metadata  map[string][]byte                  // the regenerated objects, by key
}

// CheckEmpty returns Conflict if s is not empty. Run checks this too; call it before writing
// other files next to the store.
func CheckEmpty(ctx context.Context, s control.Store) error {
	st, err := s.Dump(ctx)
	if err != nil {
		return err
	}
	if len(st.Topics) > 0 || len(st.Segments) > 0 || st.Rev > 0 {
		return tiers.E(tiers.Conflict, "rebuild", "",
			"the control database already holds a cluster with %s: rebuild into an empty directory or database, or serve this one", human.Count(len(st.Topics), "topic"))
	}
	return nil
}

// read reconstructs r.state from the bucket.
func (r *run) read(ctx context.Context) error {
	r.limitGarbage() // a second pass decodes the snapshot beside the findings of the first
	r.opts.Progress.enter("reading the commit log and the snapshot")
	err := r.readWAL(ctx)
	if err != nil {
		return err
	}
	if r.state, r.journal, err = control.ReadJournal(ctx, r.bucket); err != nil {
		return err
	}
	r.report.Cluster, r.report.Journal = r.state.Cluster, r.journal
	r.reached = compare.Progress{Snapshots: r.state.Snapshots, Commits: r.wal.Sequence(), Revision: int64(r.state.Rev)}
	uploads := stale.NewUploadCount(r.state.Topics)
	if err := r.keepDatabase(ctx); err != nil {
		return err
	}
	if r.deletion, err = suspension.Read(r.state); err != nil {
		return err
	}
	r.doubted = maps.Clone(r.deletion.Suspended)
	r.doubtJournal()
	r.limitGarbage()
	r.generation = max(r.generation, r.journal.Newest)
	r.opts.Progress.enter("reading segment metadata")
	listed, err := r.listTopics(ctx)
	if err != nil {
		return err
	}
	if r.state.Cluster == "" && len(listed)+len(r.wal.Partitions()) == 0 {
		return tiers.E(tiers.UnknownTopicOrPartition, "rebuild", r.bucket.String(),
			"the bucket holds no cluster: check the bucket and the prefix of the URL")
	}
	found, err := r.gather(ctx, r.selectTopics(listed))
	if err == nil {
		err = r.leaveOutLate(ctx, found)
	}
	if err != nil {
		return err
	}
	r.adoptSeals()
	if err := r.regenerateMetadata(ctx, found); err != nil {
		return unavailable(r.bucket, err)
	}
	r.completeProgress(uploads, found)
	if r.kept == nil || r.kept.resumed {
		r.restoreOffsets()
	}
	if err := r.reconcile(ctx, found); err != nil {
		return err
	}
	if r.kept == nil {
		r.consultSurvivor()
	} else if err := r.concludeKeeping(); err != nil {
		return err
	}
	if err := cmp.Or(r.recordLostTails(), r.noteOutdatedReplicas(), r.notePromotedCompacted()); err != nil {
		return err
	}
	if err := r.recordLostRewrites(); err != nil {
		return err
	}
	r.finishOffsets()
	return r.conclude(ctx)
}

// conclude completes the state and the report once the partitions are reconciled.
func (r *run) conclude(ctx context.Context) error {
	if r.state.Cluster == "" {
		r.assigned = tiers.TopicID(uuid.New()).String()
		r.state.Cluster = r.assigned
	}
	if r.assigned != "" {
		r.report.Note("no cluster id was found in the bucket; assigned the new id %s", r.state.Cluster)
	}
	r.report.Cluster = r.state.Cluster
	_, r.state.NextProducer = r.state.Unused() // more IDs may have been assigned after the snapshot
	r.noteWaitingSwitches()
	r.notePausedUploads()
	if r.kept == nil {
		r.doubtSnapshotAge()
	}
	lost, err := r.policies().LostPolicies(ctx, r.bucket)
	if err != nil {
		return err
	}
	recovering := r.reader == nil || r.selective() // as opposed to checking or copying the bucket
	for _, l := range lost {
		if recovering && l.OnlyForRollback() { // a fault would stop an automatic rebuild or an import
			r.report.Note("%s", l)
		} else {
			r.report.MissingPolicies = append(r.report.MissingPolicies, l.Keys...)
		}
	}
	if err := r.recognizeCopy(ctx); err != nil {
		return err
	}
	r.compareWithDisk()
	r.noteLongerLogs()
	if err := r.suspendDeletion(); err != nil {
		return err
	}
	r.state.Sort()
	return r.state.Valid()
}

// listTopics returns the ids of the topics that have objects, in order.
func (r *run) listTopics(ctx context.Context) ([]tiers.TopicID, error) {
	var out []tiers.TopicID
	for o, err := range r.bucket.List(ctx, remote.ListOptions{Prefix: remote.TopicsPrefix, Delimiter: "/"}) {
		if err != nil {
			return nil, unavailable(r.bucket, err)
		}
		id, err := remote.ParseTopicPrefix(o.Key)
		if !o.IsPrefix || err != nil {
			r.report.orphan(o.Key, o.Size, "the key is not under any topic's prefix")
			continue
		}
		out = append(out, id)
	}
	return out, nil
}

// gather examines the objects of every topic, several topics at a time. The findings take over the
// segment rows, so that they are in memory only once. r.state keeps those of deleted topics.
func (r *run) gather(ctx context.Context, listed []tiers.TopicID) ([]*topicFinds, error) {
	rows := make(map[tiers.TopicID][]*finding)
	for _, s := range r.state.Segments {
		f := r.verified[s.ID]
		if f == nil || f.rowState != s.State {
			f = &finding{segment: s, row: true, rowState: s.State}
		}
		rows[s.Partition.Topic] = append(rows[s.Partition.Topic], f)
	}
	r.state.Segments = nil
	for id, found := range rows {
		if r.topic(id) == nil {
			for _, f := range found {
				r.state.Segments = append(r.state.Segments, f.segment)
			}
		}
		if !slices.Contains(listed, id) {
			listed = append(listed, id) // all of its objects are missing
		}
	}
	finds := make([]*topicFinds, len(listed))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i, id := range listed {
		g.Go(func() (err error) {
			finds[i], err = r.findTopic(gctx, id, rows[id])
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, unavailable(r.bucket, err)
	}
	r.verified = nil
	if !r.claimed && (r.reader == nil || r.reader.Facts == nil) {
		r.verified = verifiedAmong(finds)
	}
	return finds, nil
}

func unavailable(b remote.Bucket, err error) error {
	if tiers.KindOf(err) != tiers.Other {
		return err
	}
	return tiers.E(tiers.RemoteUnavailable, "rebuild from", b.String(), "%w", err)
}
