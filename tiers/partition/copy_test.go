package partition

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestCopyInSteps walks through a copy border by border (R2): what is true at
// each, and that RemoteEnd moves with the last one only.
func TestCopyInSteps(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(3)
	d.roll()
	for _, c := range []struct {
		at      string
		rows    string
		objects int
	}{
		{"copy.planned", "[]", 0},
		{"copy.started", "[[0,3) copy-started]", 0},
		{"copy.uploaded", "[[0,3) copy-started]", 2},
		{"copy.finished", "[[0,3) copy-finished]", 2},
	} {
		if got := d.points(); !slices.Equal(got, []string{c.at + "@0"}) {
			t.Fatalf("jobs %v, want %s", got, c.at)
		}
		if rows, objects := fmt.Sprint(w.rows.list()), len(w.bucket.Keys("")); rows != c.rows || objects != c.objects {
			t.Fatalf("at %s: rows %s, %d objects", c.at, rows, objects)
		}
		if end := d.View().RemoteEnd; end != 0 {
			t.Fatalf("at %s: remote end %d", c.at, end)
		}
		d.run(c.at)
	}
	if v := d.View(); v.RemoteEnd != 3 || len(d.jobs) != 0 {
		t.Fatalf("remote end %d, jobs %v", v.RemoteEnd, d.points())
	}
	// The row describes the objects.
	var row tiers.RemoteSegment
	for row = range d.View().log.Index.All() {
	}
	object, _ := w.bucket.Bytes(remote.SegmentKey(row))
	if row.Size != int64(len(object)) || row.CRC32C != remote.CRC32C(object) || row.MaxTimestamp != 1000 || row.Copier != 7 || row.CopierEpoch != 1 {
		t.Fatalf("row %+v for an object of %d bytes", row, len(object))
	}
	metaObject, _ := w.bucket.Bytes(remote.MetaKey(row))
	meta, err := remote.DecodeMeta(metaObject)
	if err != nil || meta.TopicName != "orders" || meta.Cluster != "test-cluster" || meta.Lineage.String() != "{1:0}" || row.MetaSize != int64(len(metaObject)) {
		t.Fatalf("metadata object %+v, error %v", meta, err)
	}
	d.end()
}

// TestCopyInOrder: one at a time, in offset order, only closed segments below the
// last stable offset (R1).
func TestCopyInOrder(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	for range 3 {
		d.fill(2)
		d.roll()
	}
	d.fill(1)
	for _, want := range []tiers.Offset{2, 4, 6} {
		if len(d.jobs) != 1 {
			t.Fatalf("%d jobs at once: %v", len(d.jobs), d.points())
		}
		for range 4 {
			d.run(d.jobs[0].point().Name)
		}
		if end := d.View().RemoteEnd; end != want {
			t.Fatalf("remote end %d, want %d", end, want)
		}
	}
	if len(d.jobs) != 0 {
		t.Fatalf("the active segment is copied: %v", d.points())
	}
	d.end()
}

// replaceTail is what a truncation by a new leader epoch does to the log (T8, T6):
// the log is cut at o, and the node leads on in another epoch.
func (d *driven) replaceTail(o tiers.Offset, records int) {
	d.t.Helper()
	d.step(func(s *state) {
		if err := s.local.TruncateTo(o); err != nil {
			d.t.Fatal(err)
		}
		s.id.Epoch++
		if err := s.local.Assign(s.id.Epoch, o); err != nil {
			d.t.Fatal(err)
		}
	})
	d.fill(records)
}

// A classic log drops a job's upload progress if the log was truncated while
// the job ran (F3).
func TestTruncationDiscardsTheProgressOfARunningUpload(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(120)
	d.roll()
	for _, at := range []string{"copy.planned", "copy.started", "copy.uploaded"} {
		d.run(at)
	}
	d.replaceTail(100, 50) // to 150, beyond the stale end 120
	d.run("copy.finished")
	if v := d.View(); v.RemoteEnd != 0 {
		t.Fatalf("a stale outcome moved the remote end to %d", v.RemoteEnd)
	}
	d.run("index.reload")
	if v := d.View(); v.RemoteEnd != 100 || v.LogEnd != 150 {
		t.Fatalf("remote end %d, log end %d: want what R14 leaves of [0,120)", v.RemoteEnd, v.LogEnd)
	}
	d.end()
}

// The log is truncated while objects are up and FINISHED is not
// written yet.
func TestTruncationBeforeAnUploadIsCommitted(t *testing.T) {
	held := func(t *testing.T) (*world, *driven) {
		t.Helper()
		w := newWorld(t)
		d := w.drive()
		d.fill(50)
		d.roll()
		d.runAll()
		d.fill(70)
		d.roll()
		d.run("copy.planned")
		d.run("copy.started")
		d.replaceTail(100, 30)
		return w, d
	}
	t.Run("finished is accepted", func(t *testing.T) {
		w, d := held(t)
		d.roll()
		d.run("copy.uploaded")
		d.run("copy.finished")
		d.run("index.reload")
		if v := d.View(); v.RemoteEnd != 100 {
			t.Fatalf("remote end %d, want 100 (R14)", v.RemoteEnd)
		}
		w.rows.epoch = d.s.id.Epoch
		d.runAll()
		// Without a roll at 100 the next upload holds [50,130), and covers all.
		if v := d.View(); v.RemoteEnd != 130 {
			t.Fatalf("remote end %d, rows %v", v.RemoteEnd, w.rows.list())
		}
		d.end()
	})
	t.Run("finished is rejected", func(t *testing.T) {
		w, d := held(t)
		w.rows.epoch = d.s.id.Epoch // the control database knows the new epoch
		d.run("copy.uploaded")
		if rows := fmt.Sprint(w.rows.list()); rows != "[[0,50) copy-finished [50,120) copy-started]" {
			t.Fatal(rows)
		}
		if len(d.jobs) != 0 {
			t.Fatalf("a stale copier goes on: %v", d.points())
		}
		if len(w.bucket.Keys("")) != 4 {
			t.Fatal("a stale copier removed objects: the row is not its any more")
		}
		if v := d.View(); v.RemoteEnd != 50 {
			t.Fatalf("remote end %d", v.RemoteEnd)
		}
		d.end()
	})
	t.Run("noticed after the row", func(t *testing.T) {
		w := newWorld(t)
		d := w.drive()
		d.fill(10)
		d.roll()
		d.replaceTail(5, 1)
		d.run("copy.planned")
		d.run("index.reload")
		if got := d.points(); !slices.Contains(got, "remove.mark@0") || slices.Contains(got, "copy.started@0") {
			t.Fatalf("jobs %v", got)
		}
		d.end()
	})
	t.Run("noticed after the objects", func(t *testing.T) {
		w := newWorld(t)
		d := w.drive()
		d.fill(10)
		d.roll()
		d.run("copy.planned")
		d.replaceTail(5, 1)
		d.take("copy.started") // it was planned on the old log: its outcome is stale
		d.step(uploadDone{attempt: *d.s.uploader.current}.on)
		d.run("index.reload")
		d.run("remove.mark")
		d.run("remove.drop")
		d.run("remove.row")
		if rows := w.rows.list(); len(rows) != 0 {
			t.Fatal(rows)
		}
		d.end()
	})
}

// A failure at any call of a copy, and of what cleans up after it,
// ends with exactly one complete set of objects for each segment, every key of
// which a row names.
func TestCopyLeavesNothingBehind(t *testing.T) {
	type failure struct {
		name string
		set  func(w *world)
	}
	var failures []failure
	for _, op := range []memory.Op{memory.OpPut, memory.OpStat, memory.OpReadAt, memory.OpDelete} {
		for skip := range 2 {
			for _, applied := range []bool{false, true} {
				failures = append(failures, failure{fmt.Sprintf("%s %d applied %t", op, skip, applied), func(w *world) {
					w.bucket.Add(memory.Fault{Ops: op, Skip: skip, Applied: applied, Err: remote.ErrUnavailable})
					if op == memory.OpDelete {
						w.bucket.Add(memory.Fault{Ops: memory.OpPut, Skip: 1, Err: remote.ErrDenied})
					}
				}})
			}
		}
	}
	lost := errors.New("connection reset")
	for _, op := range []string{"copy-started", "copy-finished", "delete-started", "delete-finished", "segments"} {
		for _, applied := range []bool{false, true} {
			failures = append(failures, failure{fmt.Sprintf("%s applied %t", op, applied), func(w *world) {
				w.rows.failNext(op, 1, applied, lost)
				if op != "copy-started" && op != "copy-finished" {
					w.bucket.Add(memory.Fault{Ops: memory.OpPut, Skip: 1, Err: remote.ErrDenied})
				}
			}})
		}
	}
	for _, f := range failures {
		t.Run(f.name, func(t *testing.T) {
			w := newWorld(t)
			clock := time.Unix(1000, 0)
			w.now = func() time.Time { return clock }
			d := w.drive()
			f.set(w)
			d.fill(2)
			d.roll()
			d.fill(2)
			d.roll()
			for range 10 { // tries, a minute apart
				d.runAll()
				clock = clock.Add(time.Minute)
				d.step((*state).onTick)
			}
			if rows := w.rows.list(); fmt.Sprint(rows) != "[[0,2) copy-finished [2,4) copy-finished]" {
				t.Errorf("rows %v", rows)
			}
			if keys := w.bucket.Keys(""); !slices.Equal(keys, w.rows.keysOf()) {
				t.Errorf("keys %v\nrows %v", keys, w.rows.keysOf())
			}
			if v := d.View(); v.RemoteEnd != 4 {
				t.Errorf("remote end %d", v.RemoteEnd)
			}
			d.end()
		})
	}
}

// TestR3UnknownOutcome: CopyFinished was written but its response was lost. Nothing is deleted, and
// the registry is queried until it responds.
func TestR3UnknownOutcome(t *testing.T) {
	w := newWorld(t)
	clock := time.Unix(1000, 0)
	w.now = func() time.Time { return clock }
	d := w.drive()
	d.fill(2)
	d.roll()
	d.run("copy.planned")
	d.run("copy.started")
	w.rows.failNext("copy-finished", 1, true, io.ErrUnexpectedEOF)
	d.run("copy.uploaded")
	w.rows.failNext("segments", 1, false, io.ErrUnexpectedEOF)
	d.run("index.reload")
	if len(d.jobs) != 0 {
		t.Fatalf("jobs %v while the outcome is unknown", d.points())
	}
	clock = clock.Add(2 * time.Second)
	d.step((*state).onTick)
	d.run("index.reload")
	if v := d.View(); v.RemoteEnd != 2 || len(d.jobs) != 0 {
		t.Fatalf("remote end %d, jobs %v", v.RemoteEnd, d.points())
	}
	if slices.Contains(w.rows.calls, "delete-started") || len(w.bucket.Keys("")) != 2 {
		t.Fatalf("calls %v", w.rows.calls)
	}
	d.end()
}

// TestR3ResponseLost: CopyFinished was written, its response was lost, and the registry confirms it.
// The upload counts and nothing is deleted.
func TestR3ResponseLost(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(2)
	d.roll()
	w.rows.failNext("copy-finished", 1, true, io.ErrUnexpectedEOF)
	d.runAll()
	if v := d.View(); v.RemoteEnd != 2 || slices.Contains(w.rows.calls, "delete-started") || len(w.bucket.Calls(memory.OpDelete, "")) != 0 {
		t.Fatalf("remote end %d, calls %v", v.RemoteEnd, w.rows.calls)
	}
	d.end()
}

// TestB9RemoteEnd: rows of the bucket do not lift the remote end above what is
// decided.
func TestB9RemoteEnd(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.must(one("0"), txn(0, "1"), one("2"))
	d.step(func(s *state) {
		_ = s.catalog.Add(tiers.RemoteSegment{
			ID: tiers.SegmentID{1}, Partition: w.id.ID, Gen: 1, Base: 0, End: 3, Epochs: tiers.Lineage{{Epoch: 1}}, State: tiers.CopyFinished, Size: 1,
		})
	})
	if v := d.View(); v.RemoteEnd != 1 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.end()
}

// TestR3RetryHasNewID: the key of a failed copy is never written again.
func TestR3RetryHasNewID(t *testing.T) {
	w := newWorld(t)
	clock := time.Unix(1000, 0)
	w.now = func() time.Time { return clock }
	d := w.drive()
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Skip: 1, Err: remote.ErrUnavailable})
	d.fill(2)
	d.roll()
	d.run("copy.planned")
	first := d.s.uploader.current.Row.ID
	d.runAll()
	clock = clock.Add(time.Minute)
	d.step((*state).onTick)
	if d.s.uploader.current == nil || d.s.uploader.current.Row.ID == first {
		t.Fatal("the retry has the same id, or there is none")
	}
	d.runAll()
	d.end()
}

// TestUndoWithoutRow: the row of a failed upload is missing. The registry is queried, and the
// objects are deleted.
func TestUndoWithoutRow(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(2)
	d.roll()
	d.run("copy.planned")
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Skip: 1, Err: remote.ErrDenied})
	d.run("copy.started")
	clear(w.rows.byID)
	if len(w.bucket.Keys("")) != 1 {
		t.Fatal("no object is left to remove")
	}
	d.run("remove.mark")
	d.run("index.reload")
	d.run("remove.drop")
	if len(w.bucket.Keys("")) != 0 || len(d.s.catalog.Deletions()) != 0 {
		t.Fatalf("left: %v, %v", w.bucket.Keys(""), d.s.catalog.Deletions())
	}
	d.end()
}

// TestStaleReload: rows that were read before the log was truncated are read again
// (F4).
func TestStaleReload(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(4)
	d.step(func(s *state) { s.catalog.Invalidate() })
	stale := d.take("index.reload").run(t.Context(), d.tools())
	d.replaceTail(2, 1)
	d.step(stale.on)
	d.run("index.reload")
	if len(d.jobs) != 0 {
		t.Fatal(d.points())
	}
	d.end()
}

// Segments that an earlier owner left in CopyStarted or DeleteStarted are deleted after a restart,
// however long the bucket fails.
func TestLeftoversAreRetried(t *testing.T) {
	w := newWorld(t)
	clock := time.Unix(1000, 0)
	w.now = func() time.Time { return clock }
	d := w.drive()
	d.fill(2)
	d.roll()
	d.run("copy.planned")
	d.run("copy.started") // objects are up, the row is in CopyStarted
	d.end()
	w.stop()

	w.id.Epoch++
	w.start()
	hits := w.bucket.Add(memory.Fault{Ops: memory.OpDelete, Times: 5, Err: remote.ErrUnavailable})
	d = w.drive()
	if !slices.Contains(d.points(), "remove.mark@0") {
		t.Fatalf("jobs %v", d.points())
	}
	for range 8 {
		d.runAll()
		clock = clock.Add(time.Minute)
		d.step((*state).onTick)
	}
	if hits() != 5 {
		t.Fatalf("%d deletes failed, want 5", hits())
	}
	if keys := w.bucket.Keys(""); !slices.Equal(keys, w.rows.keysOf()) || len(keys) != 2 {
		t.Fatalf("keys %v, rows %v", keys, w.rows.list())
	}
	if n := strings.Count(w.noise.String(), "remote segment deletion failed"); n != 1 {
		t.Fatalf("%d warnings for one episode:\n%s", n, w.noise)
	}
	d.end()
}

// TestBucketDown: an unreachable bucket delays uploads, while appends and local reads continue.
// Retries back off, and the failure is logged once.
func TestBucketDown(t *testing.T) {
	w := newWorld(t)
	clock := time.Unix(1000, 0)
	w.now = func() time.Time { return clock }
	d := w.drive()
	w.bucket.Add(memory.Fault{Sticky: true, Err: remote.ErrUnavailable})
	d.fill(2)
	d.roll()
	var waits []time.Duration
	for range 9 {
		d.runAll()
		at := d.s.uploader.retry.At
		waits = append(waits, at.Sub(clock))
		clock = at.Add(-1)
		d.step((*state).onTick)
		if d.s.uploader.current != nil {
			t.Fatal("it is tried again before its time")
		}
		clock = at
		d.step((*state).onTick)
		d.fill(1)
	}
	const s = time.Second
	if want := []time.Duration{s, 2 * s, 4 * s, 8 * s, 16 * s, 32 * s, 60 * s, 60 * s, 60 * s}; !slices.Equal(waits, want) {
		t.Fatalf("waits %v, want %v", waits, want)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 11 {
		t.Fatalf("%d records", len(got))
	}
	if n := strings.Count(w.noise.String(), "segment upload failed"); n != 1 || !strings.Contains(w.noise.String(), "object store unavailable") {
		t.Fatalf("%d warnings for one episode:\n%s", n, w.noise)
	}
	w.bucket.Clear()
	for range 3 {
		d.runAll()
		clock = clock.Add(time.Minute)
		d.step((*state).onTick)
	}
	if v := d.View(); v.RemoteEnd != 2 {
		t.Fatalf("remote end %d after the bucket came back", v.RemoteEnd)
	}
	d.end()
}

func mustRead(t *testing.T, o *Owner, r ReadRequest) ReadResult {
	t.Helper()
	res, err := o.Read(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// TestHoleIsAlarmed: coverage is derived from the rows and the lineage, so a gap in the rows is
// detected (R5). It is logged once if no local segment can fill it (R4).
func TestHoleIsAlarmed(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	for range 3 {
		d.fill(2)
		d.roll()
	}
	d.runAll()
	if err := d.s.local.DropBefore(4); err != nil {
		t.Fatal(err)
	}
	var rows []tiers.RemoteSegment
	for row := range d.s.index().All() {
		if row.Base != 2 {
			rows = append(rows, row)
		}
	}
	d.s.setRows(rows)
	d.publish(d.s)
	d.s.onPlan()
	d.s.uploader.idle = uploadIdle{}
	d.s.onPlan()
	if n := strings.Count(w.noise.String(), "a range of offsets is missing from both"); n != 1 {
		t.Fatalf("%d alarms:\n%s", n, w.noise)
	}
	if !strings.Contains(w.noise.String(), "strandline topic trim") || !strings.Contains(w.noise.String(), "gap_end=4") {
		t.Fatalf("the way out is not named:\n%s", w.noise)
	}
	if v := d.View(); v.RemoteEnd != 2 {
		t.Fatalf("remote end %d", v.RemoteEnd)
	}
	_, err := d.Read(t.Context(), readAt(2))
	wantKind(t, err, tiers.NotLeader) // R15: never out of range
	d.end()
}

// No reload follows once the owner is fenced, so the caller of a repair must not wait for one.
func TestFenceEndsARepairWithAnUnknownOutcome(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	defer d.end()
	gap := upload.Gap{End: 2, Epoch: 1}
	r := &repairUpload{tokens: d.s.tokens(), like: gap.Row(tiers.RemoteSegment{}), files: gap.Files(), done: make(chan error, 1)}
	d.step(func(s *state) { s.uploader.queueRepair(s, r) })
	w.rows.failNext("copy-started", 1, true, io.ErrUnexpectedEOF)
	d.run("copy.planned")
	d.step(func(s *state) { s.onFence(tiers.E(tiers.NotLeader, "serve", place, "fenced")) })
	if len(r.done) == 0 {
		t.Fatal("the repair still waits")
	}
	wantKind(t, <-r.done, tiers.NotLeader)
}
