package partition

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// inBoth is a log of n closed segments of two records each, all of them in both
// tiers, with a clock that stands still.
func inBoth(t *testing.T, clock *time.Time, n int, change func(*Retention)) (*world, *driven) {
	t.Helper()
	w := clocked(t, clock, keep(change))
	d := w.drive()
	for range n {
		d.stamped(hour, 1)
		d.runAll()
	}
	return w, d
}

// later moves the clock and lets everything happen that is due then.
func (d *driven) later(clock *time.Time, by time.Duration) {
	d.t.Helper()
	*clock = clock.Add(by)
	d.step((*state).onTick)
	d.runAll()
}

// TestR11Batches: many segments are deleted in few steps, each within the store's limit for one
// request. Uploads continue meanwhile.
func TestR11Batches(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 450, func(*Retention) {})
	response := d.startTrim(900)
	d.run("start.raise")
	<-response
	steps := map[string]int{}
	for len(d.jobs) > 0 {
		point := d.jobs[0].point().Name
		steps[point]++
		if j, ok := d.jobs[0].(deleteJob); ok && len(j.Rows) > catalog.StepSegments {
			t.Fatalf("%d segments at once", len(j.Rows))
		}
		d.run(point)
		d.fill(1)
	}
	if steps["remove.mark"] != 3 || steps["remove.drop"] != 3 || steps["remove.row"] != 3 {
		t.Fatalf("steps %v", steps)
	}
	if len(w.rows.byID) != 0 {
		t.Fatalf("rows %v", w.rows.list())
	}
	w.wantBucket(t, 0)
	d.end()
}

// TestStubbornKey: a key that cannot be deleted holds up no other, however
// many there are, and is tried until it can, alone.
func TestStubbornKey(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 50, func(*Retention) {})
	var stubborn []string
	for _, i := range []int{4, 5, 40, 99} { // of three segments
		stubborn = append(stubborn, w.bucket.Keys("")[i])
	}
	for _, key := range stubborn {
		w.bucket.Add(memory.Fault{Ops: memory.OpDelete, Key: key, Sticky: true, Err: remote.ErrDenied})
	}
	response := d.startTrim(100)
	d.runAll()
	if a := <-response; a.err != nil {
		t.Fatal("a trim waits for objects:", a.err)
	}
	for range 4 {
		d.later(&clock, 3*time.Second)
	}
	if n := len(w.rows.byID); n != 3 {
		t.Fatalf("%d segments are left, three cannot go", n)
	}
	calls := len(w.bucket.Calls(memory.OpDelete, ""))
	d.later(&clock, time.Hour)
	if n := len(w.bucket.Calls(memory.OpDelete, "")) - calls; n == 0 || n > 6 {
		t.Fatalf("%d deletes of three segments", n)
	}
	if n := strings.Count(w.noise.String(), "remote segment deletion failed"); n == 0 || n > 4 {
		t.Fatalf("logged %d times:\n%s", n, w.noise)
	}
	w.bucket.Clear()
	d.later(&clock, time.Hour)
	w.wantBucket(t, 0)
	if len(w.rows.byID) != 0 || len(d.s.catalog.Deletions()) != 0 {
		t.Fatalf("rows %v", w.rows.list())
	}
	d.end()
}

// TestStubbornKeysOnly: keys that cannot be deleted hold up no other when a job
// meets nothing else, neither those that failed with them nor what expires later.
func TestStubbornKeysOnly(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 30, func(*Retention) {})
	for _, key := range w.bucket.Keys("")[:8] { // of the first four segments
		w.bucket.Add(memory.Fault{Ops: memory.OpDelete, Key: key, Sticky: true, Err: remote.ErrDenied})
	}
	for _, upTo := range []tiers.Offset{20, 40, 60} {
		d.trim(upTo)
		for range 60 {
			d.later(&clock, time.Minute)
		}
		if n, want := len(w.rows.byID), 4+30-int(upTo)/2; n != want {
			t.Fatalf("the log starts at %d, %d segments are left, want %d", upTo, n, want)
		}
	}
	w.bucket.Clear()
	d.later(&clock, time.Hour)
	w.wantBucket(t, 0)
	d.end()
}

// TestR11BucketDown: an unavailable bucket gets few requests, however many deletions are pending.
func TestR11BucketDown(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 40, func(*Retention) {})
	d.trim(1)
	w.bucket.Add(memory.Fault{Ops: memory.OpDelete, Sticky: true, Err: remote.ErrUnavailable})
	d.startTrim(80)
	d.runAll()
	calls := len(w.bucket.Calls(memory.OpDelete, ""))
	for range 60 {
		d.later(&clock, time.Second)
	}
	if n := len(w.bucket.Calls(memory.OpDelete, "")) - calls; n < 3 || n > 2*6*catalog.GiveUpAfter {
		t.Fatalf("%d requests in a minute", n)
	}
	w.bucket.Clear()
	for range 5 {
		d.later(&clock, time.Minute)
	}
	w.wantBucket(t, 0)
	d.end()
}

// TestR11Fenced: a former leader deletes nothing and stops retrying.
func TestR11Fenced(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 4, func(*Retention) {})
	response := d.startTrim(4)
	d.run("start.raise")
	<-response
	w.rows.epoch++
	retain := make(chan error, 1)
	d.step(func(s *state) { s.retention.addWaiter(s, retain) })
	d.run("remove.mark")
	wantKind(t, <-retain, tiers.NotLeader)
	d.later(&clock, time.Hour)
	if len(d.jobs) != 0 || len(w.bucket.Keys("")) != 8 || len(w.rows.byID) != 4 {
		t.Fatalf("jobs %v, rows %v", d.points(), w.rows.list())
	}
	d.end()
}

// TestR11ClaimIsCheckedRightBefore: the claim may be lost between any two batches.
func TestR11ClaimIsCheckedRightBefore(t *testing.T) {
	var clock time.Time
	lost := errors.New("the claim belongs to another node")
	var claim error
	w := clocked(t, &clock, keep(func(*Retention) {}))
	w.tweak = func(d *Deps) { d.MayDelete = func(context.Context) error { return claim } }
	d := w.drive()
	for range 2 {
		d.stamped(hour, 1)
	}
	d.runAll()
	response := d.startTrim(4)
	d.run("start.raise")
	<-response
	d.run("remove.mark")
	claim = lost
	d.run("remove.drop")
	d.later(&clock, time.Minute)
	if len(w.bucket.Keys("")) != 4 {
		t.Fatal("objects were deleted without the claim")
	}
	claim = nil
	d.later(&clock, time.Minute)
	w.wantBucket(t, 0)
	d.end()
}

// TestAfterAReload: the response to DeleteStarted was lost, and the reloaded rows show that it
// succeeded. Readers of the earlier View still get the deletion delay.
func TestAfterAReload(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 2, func(r *Retention) { r.Delay = time.Minute })
	response := d.startTrim(2)
	d.run("start.raise")
	<-response
	w.rows.failNext("delete-started", 1, true, errors.New("response lost"))
	d.run("remove.mark")
	d.step(func(s *state) { s.catalog.Invalidate() })
	d.run("index.reload")
	d.later(&clock, 10*time.Second) // the pause after the failure is over
	if len(w.bucket.Keys("")) != 4 {
		t.Fatal("objects went under readers")
	}
	d.later(&clock, time.Minute)
	d.later(&clock, time.Minute)
	w.wantBucket(t, 1)
	d.end()
}

// TestSlowRead: a read is retried each time its objects are deleted, and reports what happened to
// its offset.
func TestSlowRead(t *testing.T) {
	for name, call := range map[string]func(context.Context, *driven) (any, error){
		"read": func(ctx context.Context, d *driven) (any, error) {
			r, err := d.Read(ctx, readAt(0))
			return len(r.Records), err
		},
		"time": func(ctx context.Context, d *driven) (any, error) {
			at, err := d.ListOffset(ctx, hour.UnixMilli(), ReadUncommitted, tiers.NoEpoch)
			return at.Offset, err
		},
		"newest": func(ctx context.Context, d *driven) (any, error) {
			at, err := d.ListOffset(ctx, MaxTimestamp, ReadUncommitted, tiers.NoEpoch)
			return at.Offset, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			var clock time.Time
			w, d := inBoth(t, &clock, 3, func(*Retention) {})
			d.dropLocal(6)
			hold, reached := make(chan struct{}), make(chan memory.Call, 9)
			w.bucket.Add(memory.Fault{Ops: memory.OpRead, Hold: hold, Reached: reached})
			type response struct {
				got any
				err error
			}
			replies := make(chan response)
			go func() {
				got, err := call(t.Context(), d)
				replies <- response{got, err}
			}()
			<-reached
			d.trim(2)
			w.wantBucket(t, 2)
			close(hold)
			a := <-replies
			if name == "read" {
				wantKind(t, a.err, tiers.OffsetOutOfRange)
			} else if a.err != nil || a.got.(tiers.Offset) < 2 {
				t.Fatalf("%v, %v", a.got, a.err)
			}
			d.end()
		})
	}
}

// TestDuplicatesGo: of two complete copies of a segment, which a start that took
// over may find, one stays; nothing that is read is touched.
func TestDuplicatesGo(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 3, func(*Retention) {})
	d.dropLocal(6)
	d.end()
	w.stop()
	var duplicateRow tiers.RemoteSegment
	for _, row := range w.rows.byID {
		if row.Base == 2 {
			duplicateRow = row
		}
	}
	first := duplicateRow
	duplicateRow.ID = w.newID()
	for _, key := range []func(tiers.RemoteSegment) string{remote.SegmentKey, remote.MetaKey} {
		b, ok := w.bucket.Bytes(key(first))
		if !ok {
			t.Fatal("no object")
		}
		if _, err := w.bucket.Put(t.Context(), key(duplicateRow), remote.BytesBody(b), remote.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	w.rows.byID[duplicateRow.ID] = duplicateRow
	w.id.Epoch++
	w.start()
	d = w.drive()
	d.runAll()
	w.wantBucket(t, 3)
	if _, ok := w.rows.byID[first.ID]; ok {
		t.Fatal("the older one stays, the later one is read")
	}
	if v := d.View(); v.RemoteEnd != 6 || v.LogStart != 0 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.end()
}

// TestDiskIsHeldAgainstCopies: after remote storage is disabled, a remote segment is deleted only
// if the disk has the same records. Otherwise the mismatch is reported, and the segment is deleted
// once the disk matches again.
func TestDiskIsHeldAgainstCopies(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 3, func(r *Retention) { r.ForgetRemote = true })
	const name = "/data/orders-0/h1/00000000000000000002.log"
	flip := func() { // the last byte, so the batch's checksum fails
		t.Helper()
		f, err := w.fs.OpenFile(name, fsys.ReadWrite, 0)
		if err != nil {
			t.Fatal(err)
		}
		info, err := f.Stat()
		if err != nil {
			t.Fatal(err)
		}
		var b [1]byte
		if _, err = f.ReadAt(b[:], info.Size()-1); err == nil {
			b[0] ^= 1
			_, err = f.WriteAt(b[:], info.Size()-1)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	flip()
	d.step(func(s *state) {
		c := s.config
		c.Remote = false
		if err := s.onConfigure(c); err != nil {
			t.Fatal(err)
		}
	})
	d.later(&clock, time.Second)
	if got := fmt.Sprint(w.rows.list()); got != "[[2,4) copy-finished]" {
		t.Fatal(got)
	}
	w.wantBucket(t, 1)
	if n := strings.Count(w.noise.String(), "keeping the remote copy"); n != 1 {
		t.Fatalf("logged %d times\n%s", n, w.noise)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 6 {
		t.Fatalf("%d records", len(got))
	}
	flip()
	d.later(&clock, recheckAfter)
	w.wantBucket(t, 0)
	if v := d.View(); v.LogStart != 0 || v.LogEnd != 6 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.end()
}

// TestSwitchedOnAgain: enabling remote storage again cancels the remaining deletions, and deleted
// segments are uploaded again.
func TestSwitchedOnAgain(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 3, func(r *Retention) { r.ForgetRemote, r.Delay = true, time.Minute })
	set := func(on bool) {
		d.step(func(s *state) {
			c := s.config
			c.Remote = on
			if err := s.onConfigure(c); err != nil {
				t.Fatal(err)
			}
		})
	}
	set(false)
	d.step((*state).onTick)
	d.run("forget.check")
	for _, p := range []string{"remove.mark", "forget.check"} {
		d.run(p)
	}
	set(true)
	d.runAll()
	for range 3 {
		d.later(&clock, time.Minute)
	}
	if v := d.View(); v.RemoteEnd != 6 || v.LogStart != 0 {
		t.Fatalf("%+v, rows %v", v.Watermarks, w.rows.list())
	}
	w.wantBucket(t, 3)
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 6 {
		t.Fatalf("%d records", len(got))
	}
	d.end()
}

// TestDeleteWaitsForReaders: objects stay for the delay after their rows
// went, so a reader that began before ends well.
func TestDeleteWaitsForReaders(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age, r.Delay = time.Hour, time.Minute }))
	d := w.drive()
	d.stamped(hour.Add(-2*time.Hour), 1)
	d.runAll()
	d.step(func(s *state) { s.retention.startPass(s) })
	d.run("start.raise")
	d.run("remove.mark")
	if len(d.jobs) != 0 || len(w.bucket.Keys("")) != 2 {
		t.Fatalf("jobs %v, %d objects", d.points(), len(w.bucket.Keys("")))
	}
	if wake := d.s.untilWake(); wake != time.Minute {
		t.Fatalf("wakes after %s", wake)
	}
	clock = clock.Add(time.Minute)
	d.step((*state).onTick)
	d.run("remove.drop")
	w.wantBucket(t, 0)
	d.end()
}

// TestR11LeftoversAfterARestart: whatever step a removal was cut off at, the next
// life ends it, and leaves the others alone.
func TestR11LeftoversAfterARestart(t *testing.T) {
	for _, steps := range [][]string{{"start.raise"}, {"start.raise", "remove.mark"}} {
		for _, op := range []string{"", "delete-started", "delete-finished"} {
			var clock time.Time
			w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age, r.Delay = time.Hour, time.Minute }))
			d := w.drive()
			d.stamped(hour, 1)
			d.stamped(hour, 1)
			d.stamped(hour.Add(2*time.Hour), 1)
			d.runAll()
			clock = hour.Add(2 * time.Hour)
			d.step(func(s *state) { s.retention.startPass(s) })
			for _, s := range steps {
				d.run(s)
			}
			if op != "" {
				w.rows.failNext(op, 1, true, errors.New("response lost"))
				clock = clock.Add(time.Minute)
				d.step((*state).onTick)
				if len(d.jobs) > 0 {
					d.run(d.jobs[0].point().Name)
				}
			}
			w.rows.failNext("", 0, false, nil)
			w.id.LogStart = w.rows.start
			w.crash(w.fs.KillCopy())
			d = w.drive()
			d.mustRetain()
			clock = clock.Add(time.Minute)
			d.mustRetain()
			if v := d.View(); v.LogStart != 4 {
				t.Fatalf("%+v", v.Watermarks)
			}
			w.wantBucket(t, 1)
			d.end()
		}
	}
}

// TestDeletesAreRetried: failed deletions are retried until they succeed. A key that always fails
// does not block the others.
func TestDeletesAreRetried(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age = time.Hour }))
	d := w.drive()
	for range 4 {
		d.stamped(hour, 1)
	}
	d.runAll()
	clock = hour.Add(2 * time.Hour)
	stubborn := w.bucket.Keys("")[2]
	w.bucket.Add(memory.Fault{Ops: memory.OpDelete, Key: stubborn, Sticky: true, Err: remote.ErrDenied})
	if err := d.retain(); !errors.Is(err, remote.ErrDenied) {
		t.Fatal(err)
	}
	for range 12 {
		clock = clock.Add(time.Minute)
		d.step((*state).onTick)
		d.runAll()
	}
	if n := len(w.bucket.Keys("")); n > 2 {
		t.Fatalf("%d objects are left", n)
	}
	w.bucket.Clear()
	for range 2 {
		clock = clock.Add(time.Minute)
		d.step((*state).onTick)
		d.runAll()
	}
	w.wantBucket(t, 0)
	if len(w.rows.byID) != 0 || len(d.s.catalog.Deletions()) != 0 {
		t.Fatalf("rows %v", w.rows.list())
	}
	d.end()
}

// TestMayDeleteIsCalled: without the claim nothing is deleted.
func TestMayDeleteIsCalled(t *testing.T) {
	var clock time.Time
	lost := errors.New("the claim belongs to another node")
	w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age = time.Hour }))
	w.tweak = func(d *Deps) { d.MayDelete = func(context.Context) error { return lost } }
	d := w.drive()
	d.stamped(hour.Add(-2*time.Hour), 1)
	d.runAll()
	if err := d.retain(); !errors.Is(err, lost) {
		t.Fatal(err)
	}
	if len(w.bucket.Keys("")) != 2 {
		t.Fatalf("objects %v", w.bucket.Keys(""))
	}
	d.end()
}
