package partition

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestR6LocalRetention: what is in the bucket and over the local limit leaves the
// disk; what is not in the bucket stays; the log start stays, and so does every
// record.
func TestR6LocalRetention(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Local.Age = time.Hour }))
	d := w.drive()
	d.stamped(hour.Add(-3*time.Hour), 2)
	d.stamped(hour.Add(-2*time.Hour), 2)
	w.bucket.Add(memory.Fault{Key: "topics/", Ops: memory.OpPut, Skip: 2, Sticky: true, Err: remote.ErrUnavailable})
	d.runAll() // one segment is copied
	d.mustRetainOr(remote.ErrUnavailable)
	if v := d.View(); v.LocalLogStart != 4 || v.LogStart != 0 || v.RemoteEnd != 4 {
		t.Fatalf("%+v", v.Watermarks)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 8 {
		t.Fatalf("%d records", len(got))
	}
	w.bucket.Clear()
	clock = clock.Add(time.Minute)
	d.step((*state).onTick)
	d.runAll() // a copy that ends has the disk freed
	if v := d.View(); v.LocalLogStart != 8 || v.LogStart != 0 || v.RemoteEnd != 8 {
		t.Fatalf("%+v", v.Watermarks)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 8 {
		t.Fatalf("%d records", len(got))
	}
	d.end()
}

// TestR6ActiveSegment: a quiet topic's active segment is closed when it is due, gets
// into the bucket and leaves the disk in a later pass.
func TestR6ActiveSegment(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Local.Age = time.Hour }))
	d := w.drive()
	d.must(build(batch.Builder{ProducerID: -1}, hour.Add(-2*time.Hour).UnixMilli(), "a", "b"))
	d.mustRetain()
	d.mustRetain()
	if v := d.View(); v.LocalLogStart != 2 || v.LogStart != 0 || v.RemoteEnd != 2 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.end()
}

// TestR6OneRollPerPass: if everything expires immediately, appends during a pass do not create a
// segment per batch.
func TestR6OneRollPerPass(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Local.Bytes = 0 }))
	d := w.drive()
	clock = clock.Add(retainEvery)
	for range 10 {
		d.fill(1)
		d.step((*state).onTick)
		d.runAll()
	}
	w.wantBucket(t, 1)
	clock = clock.Add(retainEvery)
	d.step((*state).onTick)
	d.runAll()
	w.wantBucket(t, 2)
	d.end()
}

// TestR7TotalByAge: what is older than retention.ms goes from both tiers, in order,
// and the first segment that is not due ends it.
func TestR7TotalByAge(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age = 2 * time.Hour }))
	d := w.drive()
	for _, age := range []int{5, 3, 1, 4} {
		d.stamped(hour.Add(-time.Duration(age)*time.Hour), 1)
	}
	d.runAll()
	d.mustRetain()
	if v := d.View(); v.LogStart != 4 || v.LocalLogStart != 4 || d.on() != 4 || w.rows.start != 4 {
		t.Fatalf("%+v, remembered %d", v.Watermarks, w.rows.start)
	}
	w.wantBucket(t, 2)
	_, err := d.Read(t.Context(), readAt(3))
	wantKind(t, err, tiers.OffsetOutOfRange)
	d.end()
}

// TestOwnerKeepsAtLeastRetentionBytes: the size rule, with each byte counted once: four segments in
// the bucket, all of which are on disk too, and the active one, which is only there.
// A limit of nothing has that closed, copied and deleted as well.
func TestOwnerKeepsAtLeastRetentionBytes(t *testing.T) {
	for _, c := range []struct {
		limit float64 // in segments
		start tiers.Offset
		left  int
	}{{5, 0, 4}, {4.5, 0, 4}, {4, 2, 3}, {3.5, 2, 3}, {3, 4, 2}, {0, 10, 0}} {
		var clock time.Time
		w := clocked(t, &clock, keep(func(*Retention) {}))
		d := w.drive()
		for range 4 {
			d.stamped(hour, 1)
		}
		d.runAll()
		size := d.s.local.Segments()[0].Size
		d.must(build(batch.Builder{ProducerID: -1}, hour.UnixMilli(), "record 8", "x"))
		d.s.config.Retention.Total.Bytes = int64(c.limit * float64(size))
		d.s.config.Retention.Local.Bytes = d.s.config.Retention.Total.Bytes
		d.mustRetain()
		if v := d.View(); v.LogStart != c.start || v.LogEnd != 10 {
			t.Errorf("limit %.1f segments: log [%d,%d), want a start of %d", c.limit, v.LogStart, v.LogEnd, c.start)
		}
		w.wantBucket(t, c.left)
		d.end()
	}
}

// TestSizeIsCountedOnce: while it is not known what the bucket holds, no
// size pass runs; once it is, local copies of what the bucket holds do not count.
func TestSizeIsCountedOnce(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(*Retention) {}))
	d := w.drive()
	for range 6 {
		d.stamped(hour, 1)
	}
	d.runAll()
	size := d.s.local.Segments()[0].Size
	d.s.config.Retention.Total.Bytes = 7 * size
	d.end()
	w.config.Retention = d.s.config.Retention
	w.stop()
	w.id.Epoch++
	w.start()
	d = w.drive()
	d.step(func(s *state) { s.catalog.Invalidate() })
	hold := d.take("index.reload")
	d.s.config.Retention.Total.Bytes = size
	d.step(func(s *state) { s.retention.startPass(s) })
	if len(d.jobs) != 0 || d.View().LogStart != 0 {
		t.Fatalf("a size pass ran without knowing the rows: %v", d.points())
	}
	d.s.config.Retention.Total.Bytes = 7 * size
	d.step(hold.run(t.Context(), d.tools()).on)
	for range 3 {
		d.mustRetain()
	}
	if v := d.View(); v.LogStart != 0 {
		t.Fatalf("%+v", v.Watermarks)
	}
	w.wantBucket(t, 6)
	d.end()
}

// TestHoleInTheCover: bytes after a gap are also counted once.
func TestHoleInTheCover(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(*Retention) {}))
	d := w.drive()
	for range 6 {
		d.stamped(hour, 1)
	}
	d.runAll()
	size := d.s.local.Segments()[0].Size
	var rows []tiers.RemoteSegment
	for row := range d.s.index().All() {
		if row.Base != 2 {
			rows = append(rows, row)
		} else {
			delete(w.rows.byID, row.ID)
		}
	}
	d.s.setRows(rows)
	d.s.config.Retention.Total.Bytes, d.s.config.Remote = 6*size, false
	d.step(func(s *state) { s.retention.startPass(s) })
	if v := d.View(); v.LogStart != 0 || d.s.logStart.target > 0 {
		t.Fatalf("%+v, wants %d", v.Watermarks, d.s.logStart.target)
	}
	d.end()
}

// TestStartBeforeDelete: the log start is remembered and seen by readers
// before the first object goes; at every step a reader at the start is served.
func TestStartBeforeDelete(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age = time.Hour }))
	d := w.drive()
	for range 5 {
		d.stamped(hour, 1)
	}
	d.runAll()
	d.stamped(hour.Add(2*time.Hour), 1)
	d.runAll()
	clock = hour.Add(2 * time.Hour)
	d.step(func(s *state) { s.retention.startPass(s) })
	if got := d.points(); !slices.Equal(got, []string{"start.raise@10"}) {
		t.Fatalf("jobs %v", got)
	}
	wantStart := func(want tiers.Offset, objects int) {
		t.Helper()
		if v := d.View(); v.LogStart != want || len(w.bucket.Keys("")) != 2*objects {
			t.Fatalf("log start %d with %d objects", v.LogStart, len(w.bucket.Keys("")))
		}
		res, err := d.Read(t.Context(), readAt(want))
		if err != nil || len(res.Records) == 0 {
			t.Fatalf("read at %d: %v", want, err)
		}
	}
	wantStart(0, 6)
	d.run("start.raise")
	wantStart(10, 6)
	if w.rows.start != 10 {
		t.Fatalf("remembered %d", w.rows.start)
	}
	d.run("remove.mark")
	wantStart(10, 6)
	d.run("remove.drop")
	wantStart(10, 1)
	w.wantBucket(t, 1)
	d.end()
}

// TestR8NotRemembered: a start that cannot be remembered removes nothing, and is
// tried again.
func TestR8NotRemembered(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age = time.Hour }))
	d := w.drive()
	d.stamped(hour.Add(-2*time.Hour), 1)
	d.runAll()
	w.rows.failNext("raise-log-start", 2, false, errors.New("the bucket is unavailable"))
	if err := d.retain(); err == nil || !strings.Contains(err.Error(), "bucket is unavailable") {
		t.Fatal(err)
	}
	if v := d.View(); v.LogStart != 0 || d.on() != 0 {
		t.Fatalf("%+v", v.Watermarks)
	}
	w.wantBucket(t, 1)
	for range 4 {
		clock = clock.Add(d.s.untilWake())
		d.step((*state).onTick)
		d.runAll()
	}
	if v := d.View(); v.LogStart != 2 {
		t.Fatalf("%+v", v.Watermarks)
	}
	w.wantBucket(t, 0)
	d.end()
}

// TestStraddlingSegment: a segment of an epoch that the log start has passed
// goes with the others.
func TestStraddlingSegment(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(*Retention) {}))
	d := w.drive()
	d.must(one("a"), one("b"))
	d.end()
	w.stop()
	w.id.Epoch = 2
	w.start()
	d = w.drive()
	d.must(one("c"), one("d"))
	d.roll()
	d.runAll()
	d.trim(3)
	if got := d.View().Lineage; len(got) != 1 || got[0].Epoch != 2 {
		t.Fatalf("lineage %s", got)
	}
	w.wantBucket(t, 1)
	d.trim(4)
	d.mustRetain()
	w.wantBucket(t, 0)
	d.end()
}

// TestNoPartitionStarves: segments that close after the start are
// freed like all others, also when copies fail now and then.
func TestNoPartitionStarves(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Local.Bytes = 1000 }))
	d := w.drive()
	for i := range 60 {
		d.stamped(hour, 1)
		if i%7 == 3 {
			w.bucket.Add(memory.Fault{Ops: memory.OpPut, Err: remote.ErrUnavailable})
		}
		d.runAll()
		clock = clock.Add(6 * time.Minute)
		d.step((*state).onTick)
		d.runAll()
		var size, waiting int64
		for _, seg := range d.s.local.Segments() {
			size += seg.Size
			if seg.Next > d.View().RemoteEnd {
				waiting += seg.Size
			}
		}
		if size > 1000+200+waiting {
			t.Fatalf("round %d: %d bytes on disk, %d wait for a copy", i, size, waiting)
		}
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 120 {
		t.Fatalf("%d records", len(got))
	}
	d.end()
}

// TestRetainIsOffByDefault: the zero value of Retention keeps everything.
func TestRetainIsOffByDefault(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.stamped(time.UnixMilli(5), 3)
	d.runAll()
	d.mustRetain()
	if v := d.View(); v.LogStart != 0 || v.LocalLogStart != 0 {
		t.Fatalf("%+v", v.Watermarks)
	}
	w.wantBucket(t, 1)
	d.end()
}

// TestInvalidRows: invalid rows block retention, which is reported to callers. Deletions that do
// not depend on them continue.
func TestInvalidRows(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 3, func(r *Retention) { r.Total.Age, r.Local.Age = time.Hour, time.Hour })
	d.dropLocal(2)
	bad := tiers.RemoteSegment{ID: w.newID(), Partition: w.id.ID, Gen: 1, Base: 9, End: 3}
	w.rows.byID[bad.ID] = bad
	clock = hour.Add(2 * time.Hour)
	d.step(func(s *state) { s.catalog.Invalidate() })
	if err := d.retain(); err == nil || !strings.Contains(err.Error(), "metadata is invalid") {
		t.Fatal(err)
	}
	if v := d.View(); v.LogStart != 0 || v.LocalLogStart != 6 {
		t.Fatalf("%+v", v.Watermarks)
	}
	delete(w.rows.byID, bad.ID)
	w.rows.failNext("segments", 1, false, errors.New("the database is locked"))
	d.step(func(s *state) { s.catalog.Invalidate() })
	if err := d.retain(); err == nil || !strings.Contains(err.Error(), "is locked") {
		t.Fatal(err)
	}
	d.mustRetain()
	if v := d.View(); v.LogStart != 6 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.end()
}

// TestRetentionIsTakenBack: retention waits for a trim in progress, and then the limit is lifted.
// Retention's target is discarded, and the trim's applies.
func TestRetentionIsTakenBack(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 3, func(r *Retention) { r.Total.Age = time.Hour })
	clock = hour.Add(2 * time.Hour)
	first, second := d.startTrim(1), d.startTrim(2)
	d.step(func(s *state) { s.retention.startPass(s) })
	d.step(func(s *state) {
		c := s.config
		c.Retention.Total.Age = plan.Forever
		if err := s.onConfigure(c); err != nil {
			t.Fatal(err)
		}
	})
	d.runAll()
	if a, b := <-first, <-second; a.err != nil || b.err != nil || b.start != 2 {
		t.Fatal(a, b)
	}
	d.mustRetain()
	if v := d.View(); v.LogStart != 2 {
		t.Fatalf("%+v", v.Watermarks)
	}
	w.wantBucket(t, 2)
	d.end()
}

// TestRetainEndsWhatIsDue: one call closes the active segment, has it copied if
// segments are, and returns when all of it is gone; local limits only empty the disk.
func TestRetainEndsWhatIsDue(t *testing.T) {
	for name, c := range map[string]struct {
		remote bool
		change func(*Retention)
		start  tiers.Offset
	}{
		"copied":           {true, func(r *Retention) { r.Total.Age, r.Local.Age = time.Hour, time.Hour }, 4},
		"by size":          {true, func(r *Retention) { r.Total.Bytes, r.Local.Bytes = 0, 0 }, 4},
		"from disk only":   {true, func(r *Retention) { r.Local.Age = time.Hour }, 0},
		"on disk only":     {false, func(r *Retention) { r.Total.Age = time.Hour }, 4},
		"on disk, by size": {false, func(r *Retention) { r.Total.Bytes = 0 }, 4},
	} {
		w := newWorld(t)
		w.config.Remote, w.config.Retention = c.remote, keep(c.change)
		o := w.open()
		for i := range 4 {
			old := build(batch.Builder{ProducerID: -1}, hour.Add(-2*time.Hour).UnixMilli(), fmt.Sprint(i))
			if _, err := o.Append(t.Context(), AppendRequest{Batch: old}); err != nil {
				t.Fatal(err)
			}
			if i == 1 {
				if err := o.Roll(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := o.Retain(t.Context()); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if v := o.View(); v.LogStart != c.start || v.LocalLogStart != 4 || v.LogEnd != 4 {
			t.Errorf("%s: %+v", name, v.Watermarks)
		}
		w.close(o)
		w.stop()
	}
}

// TestRetainReportsPendingUpload.
func TestRetainReportsPendingUpload(t *testing.T) {
	w := newWorld(t)
	w.config.Retention = keep(func(r *Retention) { r.Total.Bytes, r.Local.Bytes = 0, 0 })
	w.bucket.Add(memory.Fault{Key: "topics/", Ops: memory.OpPut, Sticky: true, Err: remote.ErrUnavailable})
	o := w.open()
	if _, err := o.Append(t.Context(), AppendRequest{Batch: one("a")}); err != nil {
		t.Fatal(err)
	}
	err := o.Retain(t.Context())
	wantKind(t, err, tiers.RemoteUnavailable)
	if !strings.Contains(err.Error(), "must be uploaded first") || o.View().LogStart != 0 {
		t.Errorf("%v; %+v", err, o.View().Watermarks)
	}
	w.bucket.Clear()
	if err := o.Retain(t.Context()); err != nil || o.View().LogStart != 1 {
		t.Errorf("%v; %+v", err, o.View().Watermarks)
	}
	w.close(o)
	w.stop()
}
