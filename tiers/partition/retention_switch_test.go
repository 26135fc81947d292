package partition

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestCopyPaused: while uploads are paused, local segments follow the total limits and remote
// segments stay readable until they expire. Uploads later resume where they stopped.
func TestCopyPaused(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age, r.Local.Age = 10*time.Hour, time.Hour }))
	d := w.drive()
	d.stamped(hour.Add(-5*time.Hour), 1)
	d.runAll()
	d.mustRetain()
	d.step(func(s *state) { s.config.Retention.CopyPaused = true })
	d.stamped(hour.Add(-5*time.Hour), 1)
	d.stamped(hour.Add(-5*time.Hour), 1)
	d.mustRetain()
	if v := d.View(); v.LogStart != 0 || v.LocalLogStart != 2 || v.RemoteEnd != 2 || len(d.jobs) != 0 {
		t.Fatalf("%+v %v", v.Watermarks, d.points())
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 6 {
		t.Fatalf("%d records", len(got))
	}
	d.step(func(s *state) { s.config.Retention.CopyPaused = false })
	d.runAll()
	if v := d.View(); v.RemoteEnd != 6 || v.LogStart != 0 || v.LocalLogStart != 6 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.step(func(s *state) { s.config.Retention.CopyPaused = true })
	d.stamped(hour, 1)
	clock = hour.Add(6 * time.Hour)
	d.mustRetain()
	if v := d.View(); v.LogStart != 6 || v.LocalLogStart != 6 {
		t.Fatalf("%+v", v.Watermarks)
	}
	w.wantBucket(t, 0)
	d.end()
}

// TestPausedDiskKeepsOrder: a disk that nothing is copied from does not
// lose what is older than what the bucket is to keep.
func TestPausedDiskKeepsOrder(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age, r.Local.Age = 3*time.Hour, time.Hour }))
	d := w.drive()
	d.stamped(hour.Add(-2*time.Hour), 1)
	d.runAll()
	d.step(func(s *state) { s.config.Retention.CopyPaused = true })
	d.stamped(hour.Add(-5*time.Hour), 1) // older than what is before it
	d.mustRetain()
	if v := d.View(); v.LogStart != 0 {
		t.Fatalf("%+v", v.Watermarks)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 4 {
		t.Fatalf("%d records", len(got))
	}
	d.end()
}

// TestSwitchedOff: disabling remote storage keeps remote segments readable, unless the topic
// requests their deletion. In that case the log start moves to the local log start, and the bucket
// is emptied.
func TestSwitchedOff(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Local.Age = time.Hour }))
	d := w.drive()
	d.stamped(hour.Add(-2*time.Hour), 1)
	d.stamped(hour, 1)
	d.runAll()
	d.step(func(s *state) { s.config.Remote = false })
	d.mustRetain()
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 4 || d.View().LocalLogStart != 2 {
		t.Fatalf("%d records, %+v", len(got), d.View().Watermarks)
	}
	d.step(func(s *state) { s.config.Retention.ForgetRemote = true })
	d.mustRetain()
	d.mustRetain()
	if v := d.View(); v.LogStart != 2 || w.rows.start != 2 {
		t.Fatalf("%+v", v.Watermarks)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 2 || got[2] == "" {
		t.Fatalf("records %v", got)
	}
	w.wantBucket(t, 0)
	d.end()
}

// TestSwitchedOffKeepsWhatTheDiskHasLost: what is in the bucket is to go, and the disk has
// lost something that is there: the partition does not open, for what only the bucket has
// would be deleted. It does once remote storage is switched on again.
func TestSwitchedOffKeepsWhatTheDiskHasLost(t *testing.T) {
	log := func(base int) string { return fmt.Sprintf("/data/orders-0/h1/%020d.log", base) }
	for name, lose := range map[string]func(w *world){
		"a segment was cut": func(w *world) {
			f, err := w.fs.OpenFile(log(0), os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			if err := f.Truncate(10); err != nil {
				t.Fatal(err)
			}
		},
		"the tail is gone": func(w *world) {
			for _, base := range []int{2, 4, 6} {
				if err := w.fs.Remove(log(base)); err != nil {
					t.Fatal(err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			var clock time.Time
			w, d := inBoth(t, &clock, 3, func(r *Retention) { r.ForgetRemote = true })
			d.end()
			w.config.Remote = false
			w.restart(func() { lose(w) })
			_, err := openState(t.Context(), w.id, w.config, w.deps(nil))
			wantKind(t, err, tiers.StorageFailed)
			if !strings.Contains(err.Error(), "remote.storage.enable=true") {
				t.Fatal("it gives no remedy:", err)
			}
			w.wantBucket(t, 3)
			w.config.Remote = true
			d = w.drive()
			d.mustRetain()
			if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 6 {
				t.Fatalf("%d records of 6", len(got))
			}
			d.end()
		})
	}
}

// TestSwitchedOffOpens: a restart resumes disabling remote storage, whether or not some records are
// only in the bucket. A partition without records opens too.
func TestSwitchedOffOpens(t *testing.T) {
	for _, onDisk := range []tiers.Offset{0, 2, 6} {
		var clock time.Time
		w, d := inBoth(t, &clock, 3, func(r *Retention) { r.ForgetRemote = true })
		d.dropLocal(onDisk)
		d.end()
		w.config.Remote = false
		w.restart(func() {})
		d = w.drive()
		d.mustRetain()
		d.mustRetain()
		if v := d.View(); v.LogStart != onDisk || v.LogEnd != 6 {
			t.Fatalf("%+v", v.Watermarks)
		}
		w.wantBucket(t, 0)
		d.end()
		w.restart(w.lose) // nothing is left anywhere
		w.drive().end()
	}
	w := newWorld(t)
	w.config.Remote, w.config.Retention.ForgetRemote = false, true
	w.drive().end()
}

// TestEnableOnALiveTopic: remote storage that is switched on with a tiny
// local limit frees nothing before it is in the bucket.
func TestEnableOnALiveTopic(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(*Retention) {}))
	w.config.Remote = false
	d := w.drive()
	for range 5 {
		d.stamped(hour, 1)
	}
	w.bucket.Add(memory.Fault{Sticky: true, Err: remote.ErrThrottled})
	d.step(func(s *state) {
		c := s.config
		c.Remote, c.Retention.Local.Bytes = true, 1
		if err := s.onConfigure(c); err != nil {
			t.Fatal(err)
		}
	})
	for range 3 {
		d.runAll()
		_ = d.retain() // leftovers of the copies cannot be removed
		// The evictor checks the bucket again, which would hide a wrong decision.
		if to := d.s.retention.localPass(d.s, clock).DropBefore; to != 0 {
			t.Fatalf("retention would evict up to %d before any upload", to)
		}
		clock = clock.Add(10 * time.Minute)
		d.step((*state).onTick)
	}
	if v := d.View(); v.LogStart != 0 || v.LocalLogStart != 0 {
		t.Fatalf("%+v", v.Watermarks)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 10 {
		t.Fatalf("%d records", len(got))
	}
	w.bucket.Clear()
	for range 8 {
		clock = clock.Add(10 * time.Minute)
		d.step((*state).onTick)
		d.runAll()
	}
	if v := d.View(); v.LogStart != 0 || v.LocalLogStart != 8 { // R9: not below the limit
		t.Fatalf("%+v", v.Watermarks)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 10 {
		t.Fatalf("%d records", len(got))
	}
	d.end()
}
