package rebuild

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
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
}

// Run rebuilds into s, which must be empty and is unused in a dry run. On error the report is
// partial. Error kinds: Conflict if the store is not empty, UnknownTopicOrPartition if the bucket
// holds no cluster, RemoteUnavailable.
func Run(ctx context.Context, b remote.Bucket, s control.Store, o Options) (Report, error) {
	o.Progress = cmp.Or(o.Progress, new(Progress))
	r := &run{bucket: &counted{Bucket: b}, opts: o, began: o.Now()}
	rep := &r.report
	*rep = Report{
		Bucket: b.String(), DryRun: o.DryRun, InPlace: o.InPlace, Partitions: []PartitionReport{}, Orphans: []Object{}, Offsets: []OffsetReport{}, Notes: []string{},
		Groups: []GroupReport{},
	}
	err := r.all(ctx, s)
	rep.Seconds = o.Now().Sub(r.began).Seconds()
	rep.Lists, rep.Gets, rep.Stats = r.bucket.lists.Load(), r.bucket.gets.Load(), r.bucket.stats.Load()
	return *rep, err
}

// run is one rebuild in progress. Its fields belong to the goroutine of Run.
type run struct {
	bucket *counted
	opts   Options
	began  time.Time
	report Report

	state   control.State
	journal control.JournalReport
	wal     *wal.Recovery
	walLoss []error
	lost    []remote.SegmentMeta // the ranges of classic partitions whose loss is accepted
	// generation is the claim generation before this run took the claim.
	generation int64
	gcPercent  int // to restore; 0 if limitGarbage has changed nothing
}

func (r *run) all(ctx context.Context, s control.Store) error {
	if s != nil {
		if err := CheckEmpty(ctx, s); err != nil {
			return err
		}
	}
	claim, err := r.fence(ctx)
	if err != nil {
		return err
	}
	if err := r.fenceWAL(ctx, claim); err != nil {
		return err
	}
	defer r.restoreCollector()
	if err := r.read(ctx); err != nil {
		return err
	}
	if claim == nil && !r.opts.DryRun { // both the claim and the journal are lost
		if claim, err = r.acquire(ctx, r.state.Cluster); err != nil {
			return err
		}
	}
	r.noteWaitingSwitches()
	if r.opts.DryRun {
		return nil
	}
	r.opts.Progress.enter("writing the control database")
	if err := r.saveWAL(ctx, claim); err != nil {
		return err
	}
	if err := r.storeLost(ctx); err != nil {
		return err
	}
	j := control.NewJournal(r.bucket, s, claim, r.opts.Log)
	if err := j.Format.Resume(ctx); err != nil { // first, because a level may add tables
		return err
	}
	r.markErases()
	r.dropOutdatedRoster()
	if err := s.Load(ctx, r.state); err != nil {
		return err
	}
	level := j.Format.Level()
	if err := errors.Join(j.Snapshot(ctx), claim.Release(ctx)); err != nil {
		// The store is complete, and the next start repeats both steps.
		r.report.Note("failed to record the rebuild in the bucket; the next startup retries: %v", err)
	}
	if raised := j.Format.Level(); raised > level {
		r.report.Note("the size of the snapshot raised the format level to %d, so older releases can no longer use this cluster", raised)
	}
	return nil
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

// fence records the previous claim holder and, unless this is a dry run, takes over the claim. The
// result is nil in a dry run, and if the bucket names no cluster.
func (r *run) fence(ctx context.Context) (*control.Claim, error) {
	rec, ok, err := control.ReadClaim(ctx, r.bucket)
	switch {
	case err != nil && tiers.KindOf(err) != tiers.CorruptMessage:
		return nil, unavailable(r.bucket, err)
	case !ok: // ReadJournal reports a corrupt claim
		return r.replaceClaim(ctx)
	}
	r.generation = rec.Generation
	r.report.Holder = &rec
	if r.opts.DryRun {
		return nil, nil
	}
	return r.acquire(ctx, rec.Cluster)
}

// replaceClaim takes a missing claim for the cluster in the journal, and fails if the claim is corrupt.
// It must precede the commit log's fence. Otherwise a failed rebuild would stop a running cluster, and a
// node that started during the rebuild would not be fenced.
func (r *run) replaceClaim(ctx context.Context) (*control.Claim, error) {
	if r.opts.DryRun {
		return nil, nil
	}
	st, _, err := control.ReadOutline(ctx, r.bucket)
	if err != nil || st.Cluster == "" {
		return nil, err
	}
	return r.acquire(ctx, st.Cluster)
}

func (r *run) acquire(ctx context.Context, cluster string) (*control.Claim, error) {
	return control.AcquireClaim(ctx, r.bucket, control.ClaimOptions{
		Cluster: cluster, Node: r.opts.Node, Instance: cmp.Or(r.opts.Instance, "rebuild-"+uuid.NewString()), Known: r.opts.Known, NewLine: true, Now: r.opts.Now, Log: r.opts.Log,
		Replaces: r.opts.Replaces,
	})
}

// read reconstructs r.state from the bucket.
func (r *run) read(ctx context.Context) error {
	r.opts.Progress.enter("reading the commit log and the snapshot")
	err := r.readWAL(ctx)
	if err != nil {
		return err
	}
	if r.state, r.journal, err = control.ReadJournal(ctx, r.bucket); err != nil {
		return err
	}
	r.report.Cluster, r.report.Journal = r.state.Cluster, r.journal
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
	found, err := r.gather(ctx, listed)
	if err != nil {
		return err
	}
	r.adoptSeals()
	if err := r.regenerateMetadata(ctx, found); err != nil {
		return unavailable(r.bucket, err)
	}
	r.restoreOffsets()
	r.reconcile(found)
	r.finishOffsets()
	if r.state.Cluster == "" {
		r.state.Cluster = tiers.TopicID(uuid.New()).String()
		r.report.Note("no cluster id was found in the bucket; assigned the new id %s", r.state.Cluster)
	}
	r.report.Cluster = r.state.Cluster
	_, r.state.NextProducer = r.state.Unused() // more IDs may have been assigned after the snapshot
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
		rows[s.Partition.Topic] = append(rows[s.Partition.Topic], &finding{segment: s, row: true, rowState: s.State})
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
			finds[i], err = findTopic(gctx, r.bucket, id, rows[id], r.opts.Progress)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, unavailable(r.bucket, err)
	}
	return finds, nil
}

func unavailable(b remote.Bucket, err error) error {
	if tiers.KindOf(err) != tiers.Other {
		return err
	}
	return tiers.E(tiers.RemoteUnavailable, "rebuild from", b.String(), "%w", err)
}
