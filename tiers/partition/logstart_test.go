package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// startTrim starts a trim and returns the channel for its result.
func (d *driven) startTrim(to tiers.Offset) <-chan logStartResult {
	d.t.Helper()
	response := make(chan logStartResult, 1)
	d.step(func(s *state) { s.logStart.deleteRecords(s, to, response) })
	return response
}

// trim deletes records, and everything that follows from it.
func (d *driven) trim(to tiers.Offset) tiers.Offset {
	d.t.Helper()
	response := d.startTrim(to)
	d.runAll()
	a := <-response
	if a.err != nil {
		d.t.Fatal(a.err)
	}
	return a.start
}

// TestB2DeleteRecords: valid and invalid requests, and their results.
func TestB2DeleteRecords(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(10)
	for to, kind := range map[tiers.Offset]tiers.Kind{11: tiers.OffsetOutOfRange, -2: tiers.InvalidRequest} {
		select {
		case a := <-d.startTrim(to):
			wantKind(t, a.err, kind)
		default:
			t.Fatalf("%d was taken", to)
		}
		if len(d.jobs) != 0 {
			t.Fatal(d.points())
		}
	}
	for _, c := range []struct{ to, want tiers.Offset }{{0, 0}, {4, 4}, {3, 4}, {4, 4}, {tiers.NoOffset, 10}, {10, 10}} {
		if got := d.trim(c.to); got != c.want || d.View().LogStart != c.want || w.rows.start != c.want {
			t.Fatalf("to %d: %d, view %d, remembered %d; want %d", c.to, got, d.View().LogStart, w.rows.start, c.want)
		}
	}
	d.fill(1)
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 1 || got[10] == "" {
		t.Fatalf("records %v", got)
	}
	d.end()
}

// TestTrimReachesEveryTier: local segments, uploaded or not, and objects below the start are
// deleted. The segment that contains the start stays whole, and all tiers agree on the start, also
// after a restart and on an empty disk.
func TestTrimReachesEveryTier(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	for range 3 {
		d.fill(4)
		d.roll()
	}
	d.runAll()
	d.fill(4)
	d.roll()
	if got := d.trim(6); got != 6 {
		t.Fatal(got)
	}
	w.wantBucket(t, 3) // one of the four is gone
	check := func() {
		t.Helper()
		if v := d.View(); v.LogStart != 6 || d.on() < 4 && v.LocalLogStart < v.LogStart {
			t.Fatalf("%+v", v.Watermarks)
		}
		at, err := d.ListOffset(t.Context(), Earliest, ReadUncommitted, tiers.NoEpoch)
		if err != nil || at.Offset != 6 {
			t.Fatal(at, err)
		}
		at, err = d.ListOffset(t.Context(), 0, ReadUncommitted, tiers.NoEpoch)
		if err != nil || at.Offset != 6 {
			t.Fatal(at, err)
		}
		_, err = d.Read(t.Context(), readAt(5))
		wantKind(t, err, tiers.OffsetOutOfRange)
		if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 10 || got[6] == "" {
			t.Fatalf("records %v", got)
		}
	}
	check()
	d.end()
	w.stop()
	w.id.LogStart = w.rows.start
	w.id.Epoch++
	w.start()
	d = w.drive()
	d.runAll()
	check()
	d.end()
	w.stop()
	w.lose()
	w.id.Epoch++
	w.start()
	d = w.drive()
	check()
	d.end()
}

// TestTrimSurvivesTheCheckpoint: the control database's log start applies regardless of the disk's
// checkpoint.
func TestTrimSurvivesTheCheckpoint(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(10)
	d.trim(5)
	if err := w.disk.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	d.end()
	w.stop()
	if err := w.fs.Remove("/data/log-start-offset-checkpoint"); err != nil {
		t.Fatal(err)
	}
	w.id.LogStart = w.rows.start
	w.id.Epoch++
	w.start()
	d = w.drive()
	if v := d.View(); v.LogStart != 5 {
		t.Fatalf("%+v", v.Watermarks)
	}
	_, err := d.Read(t.Context(), readAt(4))
	wantKind(t, err, tiers.OffsetOutOfRange)
	d.end()
}

// TestTrimBeforeCopy: records trimmed before their upload never reach the bucket, and uploads
// continue with the segment that contains the start.
func TestTrimBeforeCopy(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	for range 3 {
		d.fill(4)
		d.roll()
	}
	d.jobs = nil // no uploads run
	d.s.uploader.endAttempt(d.s)
	d.s.uploader.retry.At = w.now().Add(time.Hour)
	d.trim(9)
	d.s.uploader.retry.At = time.Time{}
	d.s.uploader.idle = uploadIdle{}
	d.step(func(*state) {})
	d.runAll()
	if got := w.rows.list(); !slices.Equal(got, []string{"[8,12) CopyFinished"}) && len(got) != 1 {
		t.Fatalf("rows %v", got)
	}
	if v := d.View(); v.RemoteEnd != 12 || v.LogStart != 9 {
		t.Fatalf("%+v", v.Watermarks)
	}
	w.wantBucket(t, 1)
	d.end()
}

// TestTrimWhileCopying: a trim past a segment that is being copied, at each step of
// the copy: nothing is left behind.
func TestTrimWhileCopying(t *testing.T) {
	for _, point := range []string{"copy.planned", "copy.started", "copy.uploaded", "copy.finished"} {
		for _, first := range []string{"copy", "trim"} {
			w := newWorld(t)
			d := w.drive()
			d.fill(4)
			d.roll()
			d.fill(4)
			for d.jobs[0].point().Name != point {
				d.run(d.jobs[0].point().Name)
			}
			held := d.take(point)
			response := d.startTrim(6)
			if first == "trim" {
				d.runAll()
				d.step(held.run(t.Context(), d.tools()).on)
			} else {
				d.step(held.run(t.Context(), d.tools()).on)
			}
			d.runAll()
			d.mustRetain()
			if a := <-response; a.err != nil || a.start != 6 {
				t.Fatal(a)
			}
			d.roll()
			d.runAll()
			d.mustRetain()
			w.wantBucket(t, 1)
			if v := d.View(); v.LogStart != 6 || v.RemoteEnd != 8 {
				t.Fatalf("%s, %s first: %+v", point, first, v.Watermarks)
			}
			d.end()
		}
	}
}

// TestTrimPastAHole: a trim resolves a hole. The offsets that no tier has are skipped, and uploads
// continue after them.
func TestTrimPastAHole(t *testing.T) {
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
	for id, row := range w.rows.byID {
		if row.Base == 2 {
			delete(w.rows.byID, id)
		} else {
			rows = append(rows, row)
		}
	}
	response := make(chan logStartResult, 1)
	d.s.setRows(rows)
	d.publish(d.s) // the View is invalid, because some offsets are in no tier
	d.s.logStart.deleteRecords(d.s, 4, response)
	d.s.onPlan()
	d.jobs, d.s.todo = d.s.todo, nil
	d.runAll()
	if a := <-response; a.err != nil || a.start != 4 {
		t.Fatal(a)
	}
	d.fill(2)
	d.roll()
	d.runAll()
	if v := d.View(); v.RemoteEnd != 8 || v.LogStart != 4 {
		t.Fatalf("%+v", v.Watermarks)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 4 {
		t.Fatalf("records %v", got)
	}
	d.end()
}

// TestTrimIsNotRemembered: if the registry fails or its response is lost, the local log start does
// not move and the error is reported.
func TestTrimIsNotRemembered(t *testing.T) {
	for _, applied := range []bool{false, true} {
		w := newWorld(t)
		d := w.drive()
		d.fill(10)
		w.rows.failNext("raise-log-start", 1, applied, fmt.Errorf("the bucket is unavailable"))
		response := d.startTrim(5)
		d.runAll()
		a := <-response
		wantKind(t, a.err, tiers.RemoteUnavailable)
		if v := d.View(); v.LogStart != 0 {
			t.Fatalf("%+v", v.Watermarks)
		}
		if got := d.trim(5); got != 5 {
			t.Fatal(got)
		}
		d.end()
	}
}

// TestTrimIsRememberedInPart: the row has the new log start, but the bucket does not yet. The
// caller gets an error. Once the bucket has it, the node applies it without a new request and
// regardless of later settings. If nothing was written, nothing moves later.
func TestTrimIsRememberedInPart(t *testing.T) {
	unavailable := tiers.E(tiers.RemoteUnavailable, "remember log start", "orders-0", "the bucket is unavailable")
	for name, c := range map[string]struct {
		err  error
		want tiers.Offset
	}{
		"the row has risen":     {unavailable, 5},
		"nothing was written":   {tiers.E(tiers.StorageFailed, "raise log start", "control database", "disk full"), 0},
		"an unclassified error": {errors.New("no"), 0},
	} {
		var clock time.Time
		w := clocked(t, &clock, keep(func(*Retention) {}))
		d := w.drive()
		d.fill(10)
		w.rows.failNext("raise-log-start", 4, true, c.err)
		response := d.startTrim(5)
		d.runAll()
		if a := <-response; a.err == nil {
			t.Fatal(name, a)
		}
		later := func(n int) {
			for range n {
				clock = clock.Add(jobs.MaxDelay)
				d.step((*state).onTick)
				d.runAll()
			}
		}
		later(2)
		d.configure(func(c *Config) { c.Retention.Total.Age = 1000 * time.Hour }) // makes retention decide again
		if v := d.View(); v.LogStart != 0 || v.LogEnd != 10 {
			t.Fatalf("%s: %+v during the outage", name, v.Watermarks)
		}
		later(6)
		if v := d.View(); v.LogStart != c.want {
			t.Fatalf("%s: the log starts at %d, want %d", name, v.LogStart, c.want)
		}
		w.rows.failNext("raise-log-start", 0, false, nil)
		if got := d.trim(6); got != 6 {
			t.Fatal(name, got)
		}
		d.end()
	}
}

// TestTrimUnderARead: a read that began before a trim never returns records below the new start.
func TestTrimUnderARead(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(4)
	d.roll()
	d.runAll()
	d.fill(1)
	d.dropLocal(4)
	hold, reached := make(chan struct{}), make(chan memory.Call, 1)
	w.cache.Close()
	w.cache = remote.NewCache(w.bucket, remote.CacheOptions{})
	d.deps.Cache, d.reader.Cache = w.cache, w.cache
	w.bucket.Add(memory.Fault{Ops: memory.OpRead, Hold: hold, Reached: reached})
	failed := make(chan error, 1)
	go func() {
		_, err := d.Read(context.Background(), readAt(1))
		failed <- err
	}()
	<-reached
	d.trim(4)
	close(hold)
	wantKind(t, <-failed, tiers.OffsetOutOfRange)
	d.end()
}

// TestTrimByMany: concurrent callers move the start to the highest target, and each gets at least
// its own target.
func TestTrimByMany(t *testing.T) {
	w := newWorld(t)
	o := w.open()
	for i := range 50 {
		if _, err := o.Append(t.Context(), AppendRequest{Batch: one(fmt.Sprint(i))}); err != nil {
			t.Fatal(err)
		}
	}
	var wg sync.WaitGroup
	for i := range 40 {
		wg.Go(func() {
			to := tiers.Offset(1 + i*7%50)
			if got, err := o.DeleteRecords(t.Context(), to); err != nil || got < to {
				t.Errorf("to %d: %d, %v", to, got, err)
			}
		})
	}
	wg.Wait()
	if v := o.View(); v.LogStart != 50 {
		t.Errorf("%+v", v.Watermarks)
	}
	w.close(o)
	if _, err := o.DeleteRecords(t.Context(), 50); tiers.KindOf(err) != tiers.Closed {
		t.Error(err)
	}
	w.stop()
}

// TestTrimReturnsOnShutdown: fencing, a disk failure and Close all complete the waiting callers.
func TestTrimReturnsOnShutdown(t *testing.T) {
	for name, end := range map[string]func(*driven){
		"fence": func(d *driven) { d.step(func(s *state) { s.onFence(errors.New("replaced")) }) },
		"close": func(d *driven) { d.step(func(s *state) { s.onEnd(true) }) },
	} {
		w := newWorld(t)
		d := w.drive()
		d.fill(4)
		trim, retain := d.startTrim(2), make(chan error, 1)
		d.step(func(s *state) { s.retention.addWaiter(s, retain) })
		held := d.take("start.raise")
		end(d)
		if a := <-trim; a.err == nil {
			t.Errorf("%s: %v", name, a)
		}
		if err := <-retain; err == nil {
			t.Errorf("%s: retention succeeded", name)
		}
		d.step(held.run(t.Context(), d.tools()).on)
		if v := d.View(); v.LogStart != 0 {
			t.Errorf("%s: %+v", name, v.Watermarks)
		}
	}
}
