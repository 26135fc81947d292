package garbage

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/needed"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The orphan sweep deletes objects without a segment row, which failed uploads and deletions can
// leave. A row is created before its objects and deleted after them. A key is deleted only if:
//
//   - it has exactly the form of a key that this cluster writes;
//   - no row and no manifest of the trash has its segment ID, as read after the partition was listed completely;
//   - no row of its history stands in for lost objects, and no gap in the rows follows its base offset;
//   - it is a day old by the store's clock, which agrees with the local one;
//   - it was uploaded after this control database was created, rebuilt or given the bucket; and
//   - the checks of deleter.Orphans have passed immediately before.

const (
	orphanAge     = 24 * time.Hour
	clockTrust    = time.Hour // maximum skew between the store's clock and the local one
	sweepBatch    = 500       // keys per delete request
	sweepPace     = 100 * time.Millisecond
	maxCandidates = 100_000 // per partition; the rest waits for the next sweep
	maxNamed      = 100     // keys of each kind that a report lists
)

// SweepRequest holds the options of an orphan sweep.
type SweepRequest struct {
	DryRun bool // delete nothing
	// All includes objects that are older than the control database. Review a dry run first.
	All bool
}

// SweepReport is the result of an orphan sweep.
type SweepReport struct {
	SweepRequest
	Began      time.Time
	Took       time.Duration
	Partitions int   // partitions that were listed completely
	Objects    int64 // objects that were listed

	Missing Missing
	Lost    []needed.Loss // policies and trash

	Orphans Keys // without a row and old enough to delete
	Deleted int64
	Young   int64 // without a row and less than a day old, so possibly an upload in progress
	Unknown Keys  // without a row and older than the control database
	Foreign Keys  // under the prefix, but not written by Strandline
	More    bool  // the sweep reached its orphan limit
	Err     error // why the sweep is incomplete, or nil
}

// Keys counts objects and lists the first few keys.
type Keys struct {
	Count, Bytes int64
	First        []string
}

func (k *Keys) add(o remote.Object) {
	k.Count++
	k.Bytes += o.Size
	if len(k.First) < maxNamed {
		k.First = append(k.First, o.Key)
	}
}

// sweeps holds the results of this process's sweeps.
type sweeps struct {
	turn chan struct{} // one token: one sweep at a time

	mu      sync.Mutex
	at      time.Time    // when the last sweep other than a dry run completed, possibly in an earlier process
	last    *SweepReport // the last finished sweep
	failing error        // error of the last sweep that was not a dry run
	totals  SweepTotals
}

// SweepTotals counts objects since the process started.
type SweepTotals struct{ Found, Deleted, Foreign int64 }

// Swept returns the report of the last sweep, nil if there was none.
func (gc *Collector) Swept() *SweepReport {
	gc.sweeps.mu.Lock()
	defer gc.sweeps.mu.Unlock()
	return gc.sweeps.last
}

// SweepTotals returns the cumulative results of all sweeps.
func (gc *Collector) SweepTotals() SweepTotals {
	gc.sweeps.mu.Lock()
	defer gc.sweeps.mu.Unlock()
	return gc.sweeps.totals
}

// Failing returns the error of the last sweep that was not a dry run.
func (gc *Collector) Failing() error {
	gc.sweeps.mu.Lock()
	defer gc.sweeps.mu.Unlock()
	return gc.sweeps.failing
}

// SweptAt returns when the last sweep other than a dry run completed, possibly in an earlier process.
func (gc *Collector) SweptAt() time.Time { return gc.sweeps.lastAt() }

// Sweep implements the broker's Sweep.
func (gc *Collector) Sweep(ctx context.Context, r SweepRequest) (SweepReport, error) {
	const op = "sweep orphaned objects on"
	if gc.o.Cache == nil {
		return SweepReport{}, tiers.E(tiers.InvalidConfig, op, "this node", "no bucket is configured")
	}
	if err := gc.guard.Lost(op, "this node"); err != nil {
		return SweepReport{}, err
	}
	select {
	case gc.sweeps.turn <- struct{}{}:
		defer func() { <-gc.sweeps.turn }()
	default:
		return SweepReport{}, tiers.E(tiers.Conflict, op, "this node", "another sweep for orphaned objects is in progress: wait until it finishes")
	}
	w := &sweeper{gc: gc, bucket: gc.o.Cache.Bucket(), rep: SweepReport{SweepRequest: r, Began: gc.o.Now()}}
	w.fail(w.run(ctx))
	w.rep.Took = gc.o.Now().Sub(w.rep.Began)
	w.rep.Err = errors.Join(w.errs...)
	gc.noteSweep(w.rep)
	if m := w.rep.Missing; m.Count > 0 {
		gc.o.Log.Error("the sweep found segments missing from the bucket", "missing", m.Count, "repaired", m.Repaired,
			"partitions", m.Partitions)
	}
	if !r.DryRun && ctx.Err() == nil && gc.guard.Fenced() == nil {
		gc.stampSweep(gc.o.Now())
	}
	return w.rep, nil
}

func (gc *Collector) noteSweep(r SweepReport) {
	gc.sweeps.mu.Lock()
	defer gc.sweeps.mu.Unlock()
	gc.sweeps.last = &r
	t := &gc.sweeps.totals
	t.Deleted += r.Deleted
	if !r.DryRun {
		gc.sweeps.failing = r.Err
		t.Found += r.Orphans.Count
		t.Foreign = r.Foreign.Count
	}
}

// maxSweepErrors is the number of failed partitions that ends a sweep.
const maxSweepErrors = 10

// sweeper is one sweep. It belongs to one goroutine.
type sweeper struct {
	gc          *Collector
	bucket      remote.Bucket
	rep         SweepReport
	errs        []error
	oldest      time.Time // keys that were written later are too young
	since       time.Time // keys that were written earlier are unknown
	pendingRows pendingRows

	live map[string]*livePartition // by key prefix
}

func (w *sweeper) fail(err error) {
	if err != nil {
		w.errs = append(w.errs, err)
	}
}

// run sweeps everything. Its error ends the sweep; those of single partitions do
// not.
func (w *sweeper) run(ctx context.Context) error {
	now, err := w.storeClock(ctx)
	if tiers.KindOf(err) == tiers.Conflict { // nothing counts as old, but missing objects are still found
		w.fail(err)
		now = time.Time{}
	} else if err != nil {
		return err
	}
	w.oldest = now.Add(-orphanAge)
	if s := w.gc.o.RowsSince; !s.IsZero() {
		w.since = s.Add(clockTrust)
	}
	if suspended := w.gc.o.Suspended; suspended != nil && suspended() {
		w.since = now
	}
	w.fail(w.expired(ctx, remote.SelfTestPrefix))
	w.fail(w.expired(ctx, remote.ProducersPrefix))
	w.fail(w.readLive(ctx))
	w.fail(w.walObjects(ctx))
	topics, err := w.below(ctx, remote.TopicsPrefix, func(prefix string) bool {
		_, err := remote.ParseTopicPrefix(prefix)
		return err == nil
	})
	if err != nil {
		return err
	}
	for _, topic := range topics {
		if err := w.topic(ctx, topic); err != nil {
			return err
		}
	}
	if err := w.checkSuspects(ctx); err != nil {
		return err
	}
	return w.findLost(ctx)
}

// storeClock returns the earlier of the store's time and the node's, or an error if they differ too much.
func (w *sweeper) storeClock(ctx context.Context) (time.Time, error) {
	before := w.gc.o.Now()
	at, err := remote.Clock(ctx, w.bucket)
	after := w.gc.o.Now()
	switch {
	case err != nil:
		return at, err
	case at.Before(before.Add(-clockTrust)) || at.After(after.Add(clockTrust)):
		return at, tiers.E(tiers.Conflict, "sweep orphaned objects in", w.bucket.String(),
			"the object store's clock shows %s and this machine's %s: correct the clocks; nothing was deleted", at.UTC().Format(time.RFC3339), after.UTC().Format(time.RFC3339))
	}
	if earlier := w.gc.o.Clock.Earlier(after); earlier.Before(at) {
		return earlier, nil
	}
	return at, nil
}

// below lists the expected key prefixes under prefix, and reports everything else as foreign.
func (w *sweeper) below(ctx context.Context, prefix string, ours func(string) bool) ([]string, error) {
	var dirs []string
	for o, err := range w.bucket.List(ctx, remote.ListOptions{Prefix: prefix, Delimiter: "/"}) {
		switch {
		case err != nil:
			return nil, w.unlisted(prefix, err)
		case o.IsPrefix && ours(o.Key):
			dirs = append(dirs, o.Key)
		default:
			w.rep.Foreign.add(o)
		}
	}
	return dirs, nil
}

func (w *sweeper) unlisted(prefix string, err error) error {
	return tiers.E(tiers.RemoteUnavailable, "sweep orphaned objects in", prefix, "listing %s failed, so nothing under this prefix was deleted: %w", w.bucket, err)
}

var partitionPrefix = regexp.MustCompile(`^topics/[0-9a-f]{32}/[0-9]{10}/$`)

// topic sweeps the partitions of a topic. Its error ends the sweep.
func (w *sweeper) topic(ctx context.Context, prefix string) error {
	partitions, err := w.below(ctx, prefix, partitionPrefix.MatchString)
	if err != nil {
		w.skipLive(prefix)
	}
	w.fail(err)
	for _, p := range partitions {
		if err := w.stopReason(ctx); err != nil {
			return err
		}
		w.fail(w.partition(ctx, p))
	}
	return w.stopReason(ctx)
}

// stopReason returns an error if the sweep must stop.
func (w *sweeper) stopReason(ctx context.Context) error {
	switch {
	case ctx.Err() != nil:
		return tiers.E(tiers.TimedOut, "sweep orphaned objects in", w.bucket.String(), "the sweep was interrupted: %w", context.Cause(ctx))
	case w.gc.guard.Fenced() != nil:
		return tiers.Unlabeled(tiers.RemoteUnavailable, tiers.E(tiers.Other, "sweep orphaned objects in", w.bucket.String(), "the sweep stopped because this node was fenced and no longer serves requests"))
	case len(w.errs) >= maxSweepErrors:
		return tiers.E(tiers.RemoteUnavailable, "sweep orphaned objects in", w.bucket.String(), "the sweep stopped after %d errors", len(w.errs))
	}
	return nil
}

// partition lists a partition and deletes its orphans.
func (w *sweeper) partition(ctx context.Context, prefix string) error {
	expected, err := w.expect(ctx, prefix)
	if err != nil {
		return err
	}
	f := finding{sweeper: w, rows: w.rowsOf()}
	for o, err := range w.bucket.List(ctx, remote.ListOptions{Prefix: prefix}) {
		if err != nil {
			return w.unlisted(prefix, err)
		}
		expected.unseen.See(o)
		if err := f.see(ctx, o); err != nil {
			return err
		}
	}
	w.rep.Partitions++
	expected.conclude()
	// A listed key that has no row after the listing is an orphan.
	f.rows = w.rowsOf()
	var orphans []string
	for _, c := range f.candidates {
		named, err := f.rows.name(ctx, c.name)
		switch {
		case err != nil:
			return err
		case !named:
			w.rep.Orphans.add(c.Object)
			orphans = append(orphans, c.Key)
		}
	}
	return w.delete(ctx, deleter.Orphans, orphans)
}

// finding is the result of listing a partition.
type finding struct {
	*sweeper
	rows       rowsOf
	candidates []candidate
}

// candidate is a key of this cluster that has no row and is old enough to delete.
type candidate struct {
	remote.Object
	name remote.SegmentName
}

func (f *finding) see(ctx context.Context, o remote.Object) error {
	f.rep.Objects++
	name, bad := remote.ParseKey(o.Key)
	if bad != nil {
		f.rep.Foreign.add(o)
		return nil //nolint:nilerr // a stranger's object is a finding, not a failure
	}
	named, err := f.rows.name(ctx, name)
	switch {
	case err != nil:
		return err
	case named:
	case o.Modified.IsZero() || !o.Modified.Before(f.oldest):
		f.rep.Young++
	case o.Modified.Before(f.since) && !f.rep.All:
		f.rep.Unknown.add(o)
	case len(f.candidates) == maxCandidates:
		f.rep.More = true
	default:
		f.candidates = append(f.candidates, candidate{o, name})
	}
	return nil
}

// expired deletes the leftovers under prefix that are more than a day old.
func (w *sweeper) expired(ctx context.Context, prefix string) error {
	var left []string
	for o, err := range w.bucket.List(ctx, remote.ListOptions{Prefix: prefix}) {
		if err != nil {
			return w.unlisted(prefix, err)
		}
		if deleter.Leftovers.Covers(o.Key) && o.Modified.Before(w.oldest) && len(left) < maxCandidates {
			left = append(left, o.Key)
			w.rep.Orphans.add(o)
		}
	}
	return w.delete(ctx, deleter.Leftovers, left)
}

// String returns a one-line summary of the report.
func (r SweepReport) String() string {
	parts := []string{fmt.Sprintf("%s (%d bytes) among %s of %s, %d deleted; kept %d that %s less than a day old, %d that %s the control database and %d not written by Strandline",
		human.Count(r.Orphans.Count, "orphaned object"), r.Orphans.Bytes, human.Count(r.Objects, "object"), human.Count(r.Partitions, "partition"), r.Deleted,
		r.Young, human.Plural(r.Young, "is", "are"), r.Unknown.Count, human.Plural(r.Unknown.Count, "predates", "predate"), r.Foreign.Count)}
	if r.Missing.Count > 0 {
		parts = append(parts, r.Missing.String())
	}
	if r.DryRun {
		parts = append(parts, "dry run")
	}
	if r.Err != nil {
		parts = append(parts, "the sweep is incomplete: "+r.Err.Error())
	}
	return strings.Join(parts, "; ")
}

// walObjects sweeps the WAL objects that were never committed, under the same conditions as segments.
func (w *sweeper) walObjects(ctx context.Context) error {
	if w.gc.wal == nil {
		return nil
	}
	found, err := w.gc.wal.Compare(ctx)
	if err != nil {
		return w.unlisted(remote.WALPrefix, err)
	}
	w.rep.Objects += int64(found.Listed)
	for _, id := range found.Lacking {
		if p := w.live[remote.PartitionPrefix(id)]; p != nil {
			p.suspects.WAL = true
		}
	}
	var orphans []string
	for _, o := range found.Uncommitted {
		switch {
		case o.Modified.IsZero() || !o.Modified.Before(w.oldest):
			w.rep.Young++
		case o.Modified.Before(w.since) && !w.rep.All:
			w.rep.Unknown.add(o)
		default:
			w.rep.Orphans.add(o)
			orphans = append(orphans, o.Key)
		}
	}
	return w.delete(ctx, deleter.Orphans, orphans)
}
