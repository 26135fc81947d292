package catalog

import (
	"context"
	"io"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
)

// table is a registry in memory.
type table struct {
	rows map[tiers.SegmentID]tiers.RemoteSegment
	fail error // of the next write, which then changes nothing
}

func (t *table) Segments(context.Context, tiers.PartitionID, tiers.HistoryGen) ([]tiers.RemoteSegment, error) {
	return slices.Collect(maps.Values(t.rows)), nil
}

func (t *table) set(row tiers.RemoteSegment, state tiers.SegmentState) {
	row.State = state
	t.rows[row.ID] = row
}

func (t *table) DeleteStarted(_ context.Context, _ Fence, id tiers.SegmentID) (err error) {
	if err, t.fail = t.fail, nil; err == nil {
		t.set(t.rows[id], tiers.DeleteStarted)
	}
	return err
}

func (t *table) DeleteFinished(_ context.Context, _ Fence, id tiers.SegmentID) error {
	delete(t.rows, id)
	return nil
}

func (t *table) AbortRewrites(context.Context, Fence) error {
	for _, row := range t.rows {
		if row.State == tiers.CopyStarted && row.Generation > 0 {
			t.set(row, tiers.DeleteStarted)
		}
	}
	return nil
}

var (
	fence = Fence{Partition: tiers.PartitionID{Topic: tiers.TopicID{1}}, Gen: 1, Epoch: 1}
	now   = time.Unix(1000, 0)
)

func segment(id byte, generation int64) tiers.RemoteSegment {
	return tiers.RemoteSegment{
		ID: tiers.SegmentID{id}, Partition: fence.Partition, Gen: 1, End: 10, Epochs: tiers.Lineage{{Epoch: 1}}, Size: 1, Generation: generation,
	}
}

type rig struct {
	*Catalog
	t  *testing.T
	db *table
}

func newRig(t *testing.T, finished ...tiers.RemoteSegment) rig {
	t.Helper()
	db := &table{rows: map[tiers.SegmentID]tiers.RemoteSegment{}}
	for _, row := range finished {
		db.set(row, tiers.CopyFinished)
	}
	c := New(Options{
		Fence: fence, Leads: true, Rows: db, Rewrites: db, Log: hclog.NewNullLogger(),
		Now: func() time.Time { return now }, Jitter: func(time.Duration) time.Duration { return 0 },
	})
	if err := c.LoadNow(t.Context()); err != nil {
		t.Fatal(err)
	}
	return rig{c, t, db}
}

// read starts a reload, which must be due, and reads the rows.
func (r rig) read() Loaded {
	r.t.Helper()
	load, due := r.StartLoad(now)
	if !due {
		r.t.Fatal("no reload is due")
	}
	return load.Run(r.t.Context())
}

// mark runs the next step if it marks rows, and reports whether it did.
func (r rig) mark() bool {
	step, _ := r.NextStep(now, func(*Obsolete) time.Time { return time.Time{} })
	if len(step.Rows) == 0 || step.Phase != Unmarked {
		return false
	}
	r.FinishStep(step.Run(r.t.Context(), nil, nil))
	return true
}

func (r rig) wantReadable(seg tiers.RemoteSegment, want bool) {
	r.t.Helper()
	if row, _ := r.Index().Get(seg.ID); row.State == tiers.CopyFinished != want {
		r.t.Fatalf("segment %d is %s in the index", seg.ID[0], row.State)
	}
}

func TestM1WritesAndReloadsDoNotOverlap(t *testing.T) {
	source, rewrite := segment(1, 0), segment(2, 1)
	r := newRig(t, source)
	r.Invalidate()
	early := r.read()

	r.Begin(Cleaner)
	r.db.set(source, tiers.DeleteStarted)
	r.db.set(rewrite, tiers.CopyFinished)
	if err := r.Add(rewrite, source.ID); err != nil {
		t.Fatal(err)
	}
	r.FinishLoad(early, true)
	r.wantReadable(source, false)
	r.wantReadable(rewrite, true)
	if _, due := r.StartLoad(now); due || r.Settled() {
		t.Fatalf("during a write: reload due %t, settled %t", due, r.Settled())
	}

	r.End(Cleaner)
	if r.FinishLoad(r.read(), true); !r.Complete() {
		t.Fatal("the catalog has not settled")
	}
}

func TestInvalidationDuringAReloadIsKept(t *testing.T) {
	r := newRig(t)
	r.Invalidate()
	early := r.read()
	r.db.set(segment(1, 0), tiers.CopyFinished)
	r.Invalidate()
	r.FinishLoad(early, true)
	r.FinishLoad(r.read(), true)
	r.wantReadable(segment(1, 0), true)
}

func TestM2RewriteCommitsAfterTheReload(t *testing.T) {
	for _, commits := range []bool{false, true} {
		source, rewrite := segment(1, 0), segment(2, 1)
		r := newRig(t, source)
		r.Begin(Cleaner)
		r.db.set(rewrite, tiers.CopyStarted)
		r.Unknown(Cleaner)
		r.FinishLoad(r.read(), true)
		if commits {
			r.db.set(source, tiers.DeleteStarted)
			r.db.set(rewrite, tiers.CopyFinished)
		}
		if r.mark() {
			t.Fatal("a row is marked while the outcome of the rewrite is unknown")
		}
		r.FinishLoad(r.read(), true)
		r.wantReadable(source, !commits)
		r.wantReadable(rewrite, commits)
		if list := r.Deletions(); len(list) != 1 || list[0].Row.ID == source.ID != commits || !r.Complete() {
			t.Fatalf("commits %t: deletions %+v, complete %t", commits, list, r.Complete())
		}
	}
}

// A commit that the database applies after the reload must not make the segment count as uploaded
// while its deletion is pending, or its local copy could be evicted.
func TestM3UploadCommitsAfterTheReload(t *testing.T) {
	seg := segment(1, 0)
	r := newRig(t)
	r.Begin(Uploader)
	r.db.set(seg, tiers.CopyStarted)
	r.Unknown(Uploader)
	r.FinishLoad(r.read(), true)

	r.db.set(seg, tiers.CopyFinished)
	if r.db.fail = io.ErrUnexpectedEOF; !r.mark() {
		t.Fatal("the leftover is not deleted")
	}
	r.FinishLoad(r.read(), true)
	r.wantReadable(seg, false)
	if !r.mark() || r.db.rows[seg.ID].State != tiers.DeleteStarted {
		t.Fatalf("the row is %s", r.db.rows[seg.ID].State)
	}
}

func TestFailedMarkOfADerivedDeletionCanBeCanceled(t *testing.T) {
	seg := segment(1, 0)
	r := newRig(t, seg)
	r.SetDerived([]Doomed{{seg, ReasonDisable}})
	r.db.fail = io.ErrUnexpectedEOF
	r.mark()
	r.wantReadable(seg, false)
	if r.SetDerived(nil); len(r.Deletions()) != 1 {
		t.Fatal("the deletion was canceled before its outcome was known")
	}
	r.FinishLoad(r.read(), true)
	r.wantReadable(seg, true)
	if r.SetDerived(nil); len(r.Deletions()) != 0 {
		t.Fatal("the deletion was not canceled")
	}
}

func TestOnlyAnErasureDeletesASparedUpload(t *testing.T) {
	r, upload := newRig(t), segment(1, 0)
	r.db.set(upload, tiers.CopyStarted)
	r.Condemn(upload, ReasonBelow)
	r.Spare(upload.ID)
	if r.mark() {
		t.Fatal("the deletion of a spared upload has begun")
	}
	r.CondemnNow(upload, ReasonErased)
	if !r.mark() {
		t.Fatal("an erased upload is still spared")
	}
}
