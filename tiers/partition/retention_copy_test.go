package partition

import (
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// TestRetainWhileCopying: no segment at or after the one being uploaded is deleted, in either order
// of events.
func TestRetainWhileCopying(t *testing.T) {
	for _, point := range []string{"copy.planned", "copy.started", "copy.uploaded", "copy.finished"} {
		var clock time.Time
		w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age, r.Local.Age = time.Hour, time.Hour }))
		d := w.drive()
		d.stamped(hour.Add(-2*time.Hour), 1)
		for len(d.jobs) > 0 && d.jobs[0].point().Name != point {
			d.run(d.jobs[0].point().Name)
		}
		held := d.take(point)
		d.step(func(s *state) { s.retention.startPass(s) })
		d.runAll()
		if v := d.View(); v.LogStart != 0 || v.LocalLogStart != 0 {
			t.Fatalf("%s: %+v", point, v.Watermarks)
		}
		d.step(held.run(t.Context(), d.tools()).on)
		d.runAll()
		d.mustRetain()
		if v := d.View(); v.LogStart != 2 {
			t.Fatalf("%s: %+v", point, v.Watermarks)
		}
		w.wantBucket(t, 0)
		d.end()
	}
}

// TestRetainBehindACopy: a gap in the bucket is being filled when a trim passes it and the next
// segment. That segment stays until the upload ends, and earlier segments are deleted immediately.
func TestRetainBehindACopy(t *testing.T) {
	for _, point := range []string{"copy.planned", "copy.started", "copy.uploaded", "copy.finished"} {
		var clock time.Time
		w, d := inBoth(t, &clock, 3, func(*Retention) {})
		w.punch(d, 2)
		for d.jobs[0].point().Name != point {
			d.run(d.jobs[0].point().Name)
		}
		held := d.take(point)
		response := d.startTrim(6)
		d.runAll()
		if a := <-response; a.err != nil || a.start != 6 {
			t.Fatalf("%s: %+v", point, a)
		}
		if got := w.finished(); !slices.Contains(got, 4) || slices.Contains(got, 0) {
			t.Fatalf("%s: rows at %d", point, got)
		}
		d.step(held.run(t.Context(), d.tools()).on)
		d.runAll()
		d.mustRetain()
		w.wantBucket(t, 0)
		d.end()
	}
}

// punch deletes the row at base and its objects without the owner's knowledge.
func (w *world) punch(d *driven, base tiers.Offset) {
	w.t.Helper()
	var rows []tiers.RemoteSegment
	for row := range d.s.index().All() {
		if row.Base != base {
			rows = append(rows, row)
			continue
		}
		delete(w.rows.byID, row.ID)
		if err := w.bucket.Delete(w.t.Context(), remote.SegmentKey(row), remote.MetaKey(row)); err != nil {
			w.t.Fatal(err)
		}
	}
	d.step(func(s *state) { s.setRows(rows) })
}

// finished are the bases of the rows that are read.
func (w *world) finished() (bases []tiers.Offset) {
	for _, row := range w.rows.byID {
		if row.State == tiers.CopyFinished {
			bases = append(bases, row.Base)
		}
	}
	return bases
}
