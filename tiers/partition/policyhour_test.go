package partition

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// TestPolicyHour: however often passes come, an hour takes three times what one may, also
// across a change of the policy and a restart.
func TestPolicyHour(t *testing.T) {
	p := goPolicy(greedy)
	w, d, clock := withPolicy(t, 20, &p, func(r *Retention) { r.Envelope.Percent, r.Envelope.Grace = 10, grace })
	passes := func(when string, n int, want tiers.Offset) {
		t.Helper()
		for range n {
			d.s.policy.passes = probation
			d.retainAfter(clock, 4*time.Minute)
		}
		if v := d.View(); v.LogStart != want {
			t.Errorf("%s: the log starts at %d, want %d", when, v.LogStart, want)
		}
	}
	passes("one pass", 1, 4)
	passes("an hour", 13, 12) // 6 of 21 segments
	if cuts := d.s.policy.last.Cuts; len(cuts) == 0 || cuts[0].Rule != plugins.Hourly {
		t.Errorf("cuts %+v", cuts)
	}
	d.reconfigure(func(r *Retention) { r.Policy.Settings = `{"days":3}` })
	passes("another policy", 1, 12)
	passes("the next hour", 2, 16) // what the first pass took counts no more
	d.end()
	w.id.LogStart = w.rows.start
	d = w.drive()
	passes("restarted", 14, 16)
	passes("an hour later", 2, 20)
	d.end()
}

// TestPolicyHourWithoutTrash: where a new owner cannot see what went, nothing goes for an
// hour.
func TestPolicyHourWithoutTrash(t *testing.T) {
	p := goPolicy(greedy)
	_, d, clock := withPolicy(t, 20, &p, func(r *Retention) { r.Envelope.Percent = 10 })
	d.retainAfter(clock, time.Hour-time.Second)
	if v := d.View(); v.LogStart != 0 {
		t.Errorf("%+v", v.Watermarks)
	}
	d.retainAfter(clock, time.Second)
	if v := d.View(); v.LogStart != 4 {
		t.Errorf("%+v", v.Watermarks)
	}
	d.end()
}

// TestPolicyHourCountsOnlyExpiredSegments: a log start that cannot be remembered for a while takes
// nothing from what may expire afterwards.
func TestPolicyHourCountsOnlyExpiredSegments(t *testing.T) {
	p := goPolicy(greedy)
	w, d, clock := withPolicy(t, 20, &p, func(r *Retention) { r.Envelope.Percent, r.Envelope.Grace = 10, grace })
	w.rows.failNext("raise-log-start", 6, false, tiers.E(tiers.Conflict, "raise log start", "x", "unavailable"))
	for range 6 {
		*clock = clock.Add(time.Minute)
		if err := d.retain(); err == nil || d.View().LogStart != 0 {
			t.Fatalf("%v, %+v", err, d.View().Watermarks)
		}
	}
	for pass, want := range []tiers.Offset{4, 6, 8, 10, 12, 12} {
		d.retainAfter(clock, time.Minute)
		if v := d.View(); v.LogStart != want {
			t.Errorf("pass %d: the log starts at %d, want %d", pass, v.LogStart, want)
		}
	}
	d.end()
}
