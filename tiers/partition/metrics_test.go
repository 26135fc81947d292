package partition

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestMetrics: what owners count, summed up over all of them, and gauges that go
// back when the owner is closed.
func TestMetrics(t *testing.T) {
	w := newWorld(t)
	clock := time.Unix(1000, 0)
	w.now = func() time.Time { return clock }
	reg := prometheus.NewRegistry()
	m := NewMetrics(reg)
	w.tweak = func(d *Deps) { d.Metrics = m }
	d := w.drive()
	d.fill(2)
	want := func(when string, stalled, lag float64) {
		t.Helper()
		if got := testutil.ToFloat64(m.set.CopiesStalled); got != stalled {
			t.Errorf("%s: %v stalled, want %v", when, got, stalled)
		}
		if got := testutil.ToFloat64(m.set.CopyLag); got != lag {
			t.Errorf("%s: lag %v, want %v", when, got, lag)
		}
	}
	size := float64(2 * len(one("record 0")))
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Times: 2, Err: remote.ErrUnavailable})
	d.roll()
	want("rolled", 0, size)
	for range 2 {
		d.runAll()
		want("failed", 1, size)
		clock = clock.Add(time.Minute)
		d.step((*state).onTick)
	}
	d.runAll()
	want("copied", 0, 0)
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Err: remote.ErrUnavailable})
	d.fill(2)
	d.roll()
	d.runAll()
	want("failed again", 1, size)
	d.dropLocal(2)
	mustRead(t, d.Owner, readAt(0))
	mustRead(t, d.Owner, readAt(2))
	d.end()
	want("closed", 0, 0)
	for name, want := range map[string]float64{
		"ok": testutil.ToFloat64(m.set.Copies.WithLabelValues("ok")) - 1, "failed": testutil.ToFloat64(m.set.Copies.WithLabelValues("failed")) - 3,
		"local": testutil.ToFloat64(m.set.Reads.WithLabelValues("local")) - 1, "remote": testutil.ToFloat64(m.set.Reads.WithLabelValues("remote")) - 1,
	} {
		if want != 0 {
			t.Errorf("%s is off by %v", name, want)
		}
	}
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if !strings.HasPrefix(f.GetName(), "strandline_") || f.GetHelp() == "" {
			t.Errorf("collector %s, help %q", f.GetName(), f.GetHelp())
		}
	}
	problems, err := testutil.GatherAndLint(reg)
	if err != nil || len(problems) > 0 {
		t.Fatal(problems, err)
	}
	w.bucket.Clear()
}

// TestStalledNoMore: uploads stop counting as stalled after one succeeds, regardless of
// configuration changes, or when nothing is left to upload.
func TestStalledNoMore(t *testing.T) {
	for name, end := range map[string]func(*world, *driven){
		"other settings, then copied": func(_ *world, d *driven) {
			c := d.s.config
			c.Retention.Total.Bytes = 1 << 40
			d.step(func(s *state) { _ = s.onConfigure(c) })
		},
		"trimmed": func(_ *world, d *driven) {
			d.step(func(s *state) { s.logStart.deleteRecords(s, 2, make(chan logStartResult, 1)) })
		},
		"paused": func(_ *world, d *driven) {
			c := d.s.config
			c.Retention.CopyPaused = true
			d.step(func(s *state) { _ = s.onConfigure(c) })
		},
	} {
		w := newWorld(t)
		m := NewMetrics(prometheus.NewRegistry())
		w.tweak = func(d *Deps) { d.Metrics = m }
		d := w.drive()
		d.fill(2)
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Err: remote.ErrUnavailable})
		d.roll()
		d.runAll()
		if v := d.View(); v.Copying == nil || testutil.ToFloat64(m.set.CopiesStalled) != 1 {
			t.Errorf("%s: copies do not fail", name)
		}
		end(w, d)
		d.runAll()
		if v := d.View(); v.Copying != nil || testutil.ToFloat64(m.set.CopiesStalled) != 0 {
			t.Errorf("%s: %v, %v stalled", name, v.Copying, testutil.ToFloat64(m.set.CopiesStalled))
		}
		d.end()
		if got := testutil.ToFloat64(m.set.CopiesStalled); got != 0 {
			t.Errorf("%s, and closed: %v stalled", name, got)
		}
	}
}

// TestStalledAfterUnreadRows: that the rows could not be read before hides no copy that fails.
func TestStalledAfterUnreadRows(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.step(reloadDone{Err: remote.ErrUnavailable}.on)
	d.fill(2)
	w.bucket.Add(memory.Fault{Ops: memory.OpPut, Err: remote.ErrUnavailable})
	d.s.catalog.RetryNow()
	d.roll()
	d.runAll()
	if d.View().Copying == nil {
		t.Error("failing uploads are not reported")
	}
	d.end()
}
