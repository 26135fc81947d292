package partition

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// configure changes the settings in one step of the loop.
func (d *driven) configure(change func(*Config)) {
	d.t.Helper()
	d.step(func(s *state) {
		c := s.config
		change(&c)
		if err := s.onConfigure(c); err != nil {
			d.t.Fatal(err)
		}
	})
}

// TestSwitchBackWhileMarking: remote storage is enabled again, with a small disk, while the job
// that marks rows is in flight. The segments being marked no longer count as uploaded, so the disk
// keeps them until they are uploaded again.
func TestSwitchBackWhileMarking(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 3, func(r *Retention) { r.ForgetRemote = true })
	d.switchOff()
	d.step((*state).onTick)
	d.run("forget.check")
	mark := d.take("remove.mark")
	d.configure(func(c *Config) { c.Remote, c.Retention.ForgetRemote, c.Retention.Local.Bytes = true, false, 0 })
	d.step((*state).onTick)
	if v := d.View(); v.LocalLogStart != 0 {
		t.Fatalf("the disk gave up what is being removed from the bucket: %+v", v.Watermarks)
	}
	d.step(mark.run(t.Context(), d.tools()).on)
	d.runAll()
	d.later(&clock, time.Minute)
	d.later(&clock, 10*time.Minute)
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 6 {
		t.Fatalf("%d records of 6, rows %v", len(got), w.rows.list())
	}
	w.wantBucket(t, 3)
	d.end()
}

// TestChecksOfAnEarlierSwitchOff: a verification from one disabling of remote storage is not reused
// in the next, because the segment may have been evicted in between.
func TestChecksOfAnEarlierSwitchOff(t *testing.T) {
	var clock time.Time
	_, d := inBoth(t, &clock, 2, func(r *Retention) { r.ForgetRemote = true })
	d.switchOff()
	d.step((*state).onTick)
	lookup := d.take("forget.check").run(t.Context(), d.tools())
	d.configure(func(c *Config) { c.Remote, c.Retention.Local.Bytes = true, 0 })
	d.step((*state).onTick)
	d.switchOff()
	d.step(lookup.on)
	if slices.Contains(d.points(), "remove.mark@0") || len(d.s.disabler.verified) > 0 {
		t.Fatalf("a stale check was applied: %v", d.points())
	}
	d.end()
}

// TestRowsAreNotReadWhileTheyAreMarked: rows that were read before a mark and came
// home after it would count as cover what is being removed.
func TestRowsAreNotReadWhileTheyAreMarked(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 2, func(r *Retention) { r.ForgetRemote = true })
	d.switchOff()
	d.step((*state).onTick)
	d.run("forget.check")
	d.step(func(s *state) { s.catalog.Invalidate() })
	if !slices.Contains(d.points(), "remove.mark@0") || slices.Contains(d.points(), "index.reload@-1") {
		t.Fatalf("jobs %v", d.points())
	}
	d.run("remove.mark")
	reload := d.take("index.reload")
	response := d.startTrim(4)
	d.run("start.raise")
	<-response
	d.run("remove.drop")
	if slices.Contains(d.points(), "remove.mark@2") || slices.Contains(d.points(), "remove.row@0") {
		t.Fatalf("rows are written while they are read: %v", d.points())
	}
	d.step(reload.run(t.Context(), d.tools()).on)
	d.runAll()
	w.wantBucket(t, 0)
	d.end()
}

// TestRemovalDoesNotSpin: the loop sleeps while a deletion is in flight, or after it was rejected
// because another node leads the partition.
func TestRemovalDoesNotSpin(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 2, func(*Retention) {})
	response := d.startTrim(4)
	d.run("start.raise")
	<-response
	sleeps := func(when string) {
		t.Helper()
		if wake := d.s.untilWake(); wake < time.Second {
			t.Fatalf("%s the loop wakes after %s", when, wake)
		}
	}
	sleeps("while rows are marked")
	d.run("remove.mark")
	sleeps("while objects are removed")
	w.rows.fault = func(op string) (bool, error) {
		return false, tiers.E(tiers.StaleFence, op, place, "another node leads")
	}
	d.run("remove.drop")
	d.run("remove.row")
	sleeps("after a rejection")
	d.step((*state).onTick)
	sleeps("after a rejection and a tick")
	d.end()
}

// TestFailedMarkIsReadAgain: after DeleteStarted fails, the reloaded rows determine the segment's
// state.
func TestFailedMarkIsReadAgain(t *testing.T) {
	for _, applied := range []bool{false, true} {
		var clock time.Time
		w, d := inBoth(t, &clock, 3, func(*Retention) {})
		response := d.startTrim(2)
		d.run("start.raise")
		<-response
		w.rows.failNext("delete-started", 1, applied, errors.New("response lost"))
		d.run("remove.mark")
		d.runAll()
		d.later(&clock, time.Minute)
		d.later(&clock, time.Minute)
		w.wantBucket(t, 2)
		if v := d.View(); v.RemoteEnd != 6 {
			t.Fatalf("applied %v: %+v", applied, v.Watermarks)
		}
		d.end()
	}
}

// TestStartBeyondCopies: the log start is remembered beyond all that was copied, and
// the disk has lost its tail: nothing is missing, so the log starts there.
func TestStartBeyondCopies(t *testing.T) {
	var clock time.Time
	w, d := inBoth(t, &clock, 3, func(*Retention) {})
	d.end()
	w.stop()
	w.rows.start, w.id.LogStart = 6, 6
	for _, base := range []int{2, 4, 6} {
		for _, kind := range []string{"log", "index", "timeindex", "snapshot", "txnindex"} {
			_ = w.fs.Remove(fmt.Sprintf("/data/orders-0/h1/%020d.%s", base, kind))
		}
	}
	w.id.Epoch++
	w.start()
	d = w.drive()
	if v := d.View(); v.LogStart != 6 || v.LogEnd != 6 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.fill(1)
	d.end()
}

// switchOff switches remote storage off.
func (d *driven) switchOff() {
	d.t.Helper()
	d.configure(func(c *Config) { c.Remote = false })
}
