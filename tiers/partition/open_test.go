package partition

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// restart stops the process and starts the next; change comes in between.
func (w *world) restart(change func()) {
	w.t.Helper()
	w.stop()
	change()
	w.id.Epoch++
	w.start()
}

// lose simulates the loss of the disk.
func (w *world) lose() {
	w.fs = mem.New()
	w.files = w.fs
}

// copied is a world whose log is [0,6), copied up to 4, and closed.
func copied(t *testing.T) *world {
	t.Helper()
	w := newWorld(t)
	d := w.drive()
	d.must(idempotent(5, 0, 0, "0"), one("1"))
	d.roll()
	d.must(idempotent(5, 0, 1, "2"), one("3"))
	d.roll()
	d.runAll()
	d.must(one("4"), one("5"))
	d.end()
	return w
}

// TestReopen: everything is there, in the next leader epoch (T6).
func TestReopen(t *testing.T) {
	w := copied(t)
	w.restart(func() {})
	d := w.drive()
	v := d.View()
	if v.LogEnd != 6 || v.HighWatermark != 6 || v.RemoteEnd != 4 || v.Lineage.String() != "{1:0, 2:6}" || v.Epoch != 2 {
		t.Fatalf("%+v %s", v.Watermarks, v.Lineage)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 6 {
		t.Fatal(got)
	}
	d.must(idempotent(5, 0, 2, "6"))
	d.end()
}

// The disk is lost. The log continues at the end of the remote segments, with their epochs and
// producers, and records are served from the bucket.
func TestLostDisk(t *testing.T) {
	w := copied(t)
	w.restart(w.lose)
	d := w.drive()
	v := d.View()
	if v.LogStart != 0 || v.LocalLogStart != 4 || v.LogEnd != 4 || v.RemoteEnd != 4 || v.Lineage.String() != "{1:0, 2:4}" {
		t.Fatalf("%+v %s", v.Watermarks, v.Lineage)
	}
	calls := d.append(idempotent(5, 0, 1, "2"), idempotent(5, 0, 2, "new"), idempotent(5, 0, 9, "x"))
	if calls[0].err != nil || calls[0].result.Base != 2 {
		t.Errorf("a duplicate of what is in the bucket: %+v, %v", calls[0].result, calls[0].err)
	}
	if calls[1].err != nil || calls[1].result.Base != 4 {
		t.Errorf("the producer goes on: %+v, %v", calls[1].result, calls[1].err)
	}
	wantKind(t, calls[2].err, tiers.OutOfOrderSequence)
	if got := fmt.Sprint(readAll(t, d.Owner, ReadUncommitted)); got != "map[0:0 1:1 2:2 3:3 4:new]" {
		t.Error(got)
	}
	d.roll()
	d.runAll()
	if v := d.View(); v.RemoteEnd != 5 {
		t.Errorf("remote end %d", v.RemoteEnd)
	}
	d.end()
}

// TestOffline: the disk is lost and the log end cannot be read from the bucket. Open fails
// explicitly instead of restarting at 0.
func TestOffline(t *testing.T) {
	for _, c := range []struct {
		name string
		set  func(w *world)
		kind tiers.Kind
	}{
		{"bucket down", func(w *world) {
			w.bucket.Add(memory.Fault{Ops: memory.OpAny, Sticky: true, Err: remote.ErrUnavailable})
		}, tiers.RemoteUnavailable},
		{"no bucket", func(w *world) { w.tweak = func(d *Deps) { d.Cache = nil } }, tiers.RemoteUnavailable},
		{"registry down", func(w *world) {
			w.rows.failNext("segments", 1, false, tiers.E(tiers.StorageFailed, "query", "", "locked"))
		}, tiers.StorageFailed},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := copied(t)
			w.restart(w.lose)
			c.set(w)
			_, err := Open(t.Context(), w.id, w.config, w.deps(NewPool(1)))
			wantKind(t, err, c.kind)
			w.cache.Close()
		})
	}
}

// The log start comes from the rows, both with an outdated disk and without a disk.
func TestLogStart(t *testing.T) {
	expire := func(w *world) { // the first segment is gone from the bucket, and the row has moved before (R8)
		w.id.LogStart = 2
		for id, row := range w.rows.byID {
			if row.Base == 0 {
				delete(w.rows.byID, id)
			}
		}
	}
	t.Run("no disk", func(t *testing.T) {
		w := copied(t)
		w.restart(func() { w.lose(); expire(w) })
		d := w.drive()
		if v := d.View(); v.LogStart != 2 || v.LogEnd != 4 || v.Lineage.String() != "{1:2, 2:4}" {
			t.Fatalf("%+v %s", v.Watermarks, v.Lineage)
		}
		d.end()
	})
	t.Run("disk that knows less", func(t *testing.T) {
		w := newWorld(t)
		d := w.drive()
		for range 2 {
			d.fill(2)
			d.roll()
		}
		d.runAll()
		d.dropLocal(2)
		d.end()
		w.restart(func() { expire(w) })
		d = w.drive()
		if v := d.View(); v.LogStart != 2 || v.LocalLogStart != 2 {
			t.Fatalf("%+v", v.Watermarks)
		}
		d.end()
	})
	t.Run("the partition's row", func(t *testing.T) {
		w := copied(t)
		w.id.LogStart = 3
		w.restart(func() {})
		d := w.drive()
		if v := d.View(); v.LogStart != 3 || v.LogEnd != 6 {
			t.Fatalf("%+v", v.Watermarks)
		}
		_, err := d.Read(t.Context(), readAt(2))
		wantKind(t, err, tiers.OffsetOutOfRange)
		d.end()
		w.id.LogStart = 9 // above everything
		w.restart(func() {})
		d = w.drive()
		if v := d.View(); v.LogStart != 9 || v.LogEnd != 9 {
			t.Fatalf("%+v", v.Watermarks)
		}
		d.fill(1)
		d.end()
		w.restart(w.lose)
		d = w.drive()
		if v := d.View(); v.LogStart != 9 || v.LogEnd != 9 {
			t.Fatalf("no disk and nothing above the start: %+v", v.Watermarks)
		}
		d.end()
	})
}

// TestR15MissingIsNotExpired: segments that are missing from the rows above the log start are lost,
// not expired.
func TestR15MissingIsNotExpired(t *testing.T) {
	dropRows := func(w *world) {
		for id, row := range w.rows.byID {
			if row.Base == 0 {
				delete(w.rows.byID, id)
			}
		}
	}
	t.Run("with a disk", func(t *testing.T) {
		w := newWorld(t)
		d := w.drive()
		for range 2 {
			d.fill(2)
			d.roll()
		}
		d.runAll()
		d.dropLocal(2)
		d.end()
		w.restart(func() { dropRows(w) })
		o, err := Open(t.Context(), w.id, w.config, w.deps(NewPool(1)))
		if err != nil {
			t.Fatal(err)
		}
		v := o.View()
		if err := o.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if v.LogStart != 0 || !strings.Contains(w.noise.String(), "records at the start of the log are missing") {
			t.Errorf("%+v, said was %s", v.Watermarks, w.noise.String())
		}
	})
	t.Run("without", func(t *testing.T) {
		w := copied(t)
		w.restart(func() { w.lose(); dropRows(w) })
		wantHole(t, w, 0, 2)
	})
}

// wantHole opens the partition and checks that [from, end) is reported and is not skipped.
func wantHole(t *testing.T, w *world, from, end tiers.Offset) {
	t.Helper()
	d, err := Open(t.Context(), w.id, w.config, w.deps(NewPool(1)))
	if err != nil {
		t.Fatal(err)
	}
	if got, v := d.Damage(), d.View(); len(got) != 1 || got[0].From != from || got[0].End != end || v.LogStart != 0 || v.LogEnd <= end {
		t.Errorf("damage %+v in %+v", got, v.Watermarks)
	}
	_, err = d.Read(t.Context(), ReadRequest{From: from, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1 << 10})
	if err := d.Close(t.Context()); err != nil {
		t.Error(err)
	}
	wantKind(t, err, tiers.NotLeader)
}

func TestEmptyDiskResumesAfterAHole(t *testing.T) {
	w := copied(t)
	w.restart(w.lose)
	row := w.rowAt(t, 0)
	row.End = 1
	w.rows.byID[row.ID] = row
	wantHole(t, w, 1, 2)
}

// TestLostTail: a disk that was restored from an old copy ends below the bucket's
// cover. Nothing is appended in the middle of it.
func TestLostTail(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.must(one("0"), one("1"))
	old := w.fs.SyncedCopy()
	d.roll()
	d.must(one("2"), one("3"))
	d.roll()
	d.runAll()
	d.must(one("lost"))
	d.end()
	w.stop()
	w.id.Epoch++
	w.fs, w.files = old, old
	w.start()
	d = w.drive()
	if v := d.View(); v.LogEnd != 4 || v.LocalLogStart != 4 || v.LogStart != 0 || v.RemoteEnd != 4 {
		t.Fatalf("%+v", v.Watermarks)
	}
	if !strings.Contains(w.noise.String(), "lost its tail") {
		t.Fatal("the problem was not logged")
	}
	d.must(one("4"))
	if got := fmt.Sprint(readAll(t, d.Owner, ReadUncommitted)); got != "map[0:0 1:1 2:2 3:3 4:4]" {
		t.Fatal(got)
	}
	d.end()
}

// TestLostTailOffline: the same without the bucket is an error, not an append in
// the middle.
func TestLostTailOffline(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(1)
	old := w.fs.SyncedCopy()
	d.fill(1)
	d.roll()
	d.runAll()
	d.end()
	w.stop()
	w.id.Epoch++
	w.fs, w.files = old, old
	w.start()
	w.bucket.Add(memory.Fault{Ops: memory.OpAny, Sticky: true, Err: remote.ErrUnavailable})
	_, err := Open(t.Context(), w.id, w.config, w.deps(NewPool(1)))
	wantKind(t, err, tiers.RemoteUnavailable)
	w.bucket.Clear()
	d = w.drive()
	if v := d.View(); v.LogEnd != 2 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.end()
}

// TestLostTailAboveAHole: the local log ends below the remote log but has records that the bucket
// lacks. Resetting it would lose them, so Open uploads them first.
func TestLostTailAboveAHole(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(2)
	old := w.fs.SyncedCopy()
	d.roll()
	d.fill(2)
	d.roll()
	d.runAll()
	d.end()
	w.stop()
	for id, row := range w.rows.byID {
		if row.Base == 0 {
			delete(w.rows.byID, id)
		}
	}
	w.id.Epoch++
	w.fs, w.files = old, old
	w.start()
	w.wantUploadedAtOpen(t, 4)
}

// wantUploadedAtOpen checks that a leader resets its log to end, and that the bucket then has every offset below.
func (w *world) wantUploadedAtOpen(t *testing.T, end tiers.Offset) {
	t.Helper()
	d := w.drive()
	defer d.end()
	v := d.View()
	if v.LogStart != 0 || v.RemoteEnd != end || v.LocalLogStart != end || v.LogEnd != end {
		t.Fatalf("%+v", v.Watermarks)
	}
	if err := upload.CheckRange(t.Context(), d.deps.Cache, v.log.Index, 0, end, v.log.Whole()); err != nil {
		t.Fatal(err)
	}
}

// TestDiscardedTail: the remote log extends beyond the local log in an older leader epoch, so its
// tail was discarded. The local log stays, and R14 hides the tail.
func TestDiscardedTail(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(10)
	d.roll()
	d.runAll()
	w.id.Epoch = 2
	w.rows.epoch = 2
	d.replaceTail(6, 2) // {1:0, 2:6} up to 8, the bucket holds [0,10)
	d.end()
	w.restart(func() {})
	d = w.drive()
	if v := d.View(); v.LogEnd != 8 || v.RemoteEnd != 6 || strings.Contains(w.noise.String(), "lost its tail") {
		t.Fatalf("%+v\n%s", v.Watermarks, w.noise)
	}
	d.end()
}

// TestOpenErrors: what no partition can run with.
func TestOpenErrors(t *testing.T) {
	w := newWorld(t)
	for _, change := range []func(*Config){
		func(c *Config) { c.Local.SegmentBytes = 0 },
		func(c *Config) { c.Ack = 9 },
		func(c *Config) { c.Ack = AckInterval },
	} {
		c := w.config
		change(&c)
		_, err := Open(t.Context(), w.id, c, w.deps(NewPool(1)))
		wantKind(t, err, tiers.InvalidConfig)
		o := w.open()
		wantKind(t, o.Configure(t.Context(), c), tiers.InvalidConfig)
		w.close(o)
	}
	w.id.Epoch = 5
	o := w.open()
	o.mustAppend(t, "a")
	w.close(o)
	w.id.Epoch = 4
	_, err := Open(t.Context(), w.id, w.config, w.deps(NewPool(1)))
	wantKind(t, err, tiers.StaleFence)
	w.id.Epoch = 6
	w.close(w.open())
	w.stop()
}

// A topic whose segments were closed before tiering was switched on,
// with side files missing: all are copied, in order.
func TestOldSegments(t *testing.T) {
	w := newWorld(t)
	w.config.Remote = false
	o := w.open()
	for range 3 {
		for range 2 {
			if _, err := o.Append(t.Context(), AppendRequest{Batch: idempotent(3, 0, int32(o.View().LogEnd), "x")}); err != nil {
				t.Fatal(err)
			}
		}
		if err := o.Roll(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	wantKind(t, o.CopyAll(t.Context()), tiers.InvalidConfig)
	for _, name := range []string{"00000000000000000002.snapshot", "00000000000000000002.index"} {
		if err := w.fs.Remove("/data/orders-0/h1/" + name); err != nil {
			t.Fatal(err)
		}
	}
	c := w.config
	c.Remote = true
	if err := o.Configure(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	if err := o.CopyAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(w.rows.list()); got != "[[0,2) copy-finished [2,4) copy-finished [4,6) copy-finished]" {
		t.Fatal(got)
	}
	w.close(o)
	w.config = c
	w.restart(w.lose)
	o = w.open()
	if got := readAll(t, o, ReadUncommitted); len(got) != 6 {
		t.Fatal(got)
	}
	_, err := o.Append(t.Context(), AppendRequest{Batch: build(batch.Builder{ProducerID: 3, BaseSequence: 6}, 1000, "next")})
	if err != nil {
		t.Fatal("the producer's state is not what the bucket has:", err)
	}
	w.close(o)
}
