package partition

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/wallclock"
)

// goPolicy is a policy written in Go. As a shadow policy it keeps everything, or fails if its settings
// request that.
type goPolicy func(p *plugins.Pass) ([]plugins.Decision, error)

func (f goPolicy) Retain(_ context.Context, _ Policy, p *plugins.Pass) (Answer, error) {
	ds, err := f(p)
	return Answer{Decisions: ds, Reasons: []string{"", "because"}}, err
}

func (goPolicy) Shadow(_ context.Context, policy Policy, p *plugins.Pass) (Answer, error) {
	if policy.Settings == "fail" {
		return Answer{}, plugins.Fail(plugins.Trap, "unreachable")
	}
	return Answer{Decisions: make([]plugins.Decision, len(p.Segments))}, nil
}

func (goPolicy) Note(Judgement) {}

// greedy wants every segment to expire, the active one too.
func greedy(p *plugins.Pass) ([]plugins.Decision, error) {
	return slices.Repeat([]plugins.Decision{{Action: plugins.Expire, Reason: 1}}, len(p.Segments)), nil
}

// withPolicy is a partition with n segments of two records in both tiers, and a policy that
// is past its probation.
func withPolicy(t *testing.T, n int, p *goPolicy, change func(*Retention)) (*world, *driven, *time.Time) {
	t.Helper()
	clock := new(time.Time)
	w := clocked(t, clock, keep(func(r *Retention) {
		r.Policy, r.Envelope.Percent = Policy{Module: "sha256:1", Settings: "{}"}, 100
		change(r)
	}))
	w.tweak = func(d *Deps) {
		d.Policies = goPolicy(func(pass *plugins.Pass) ([]plugins.Decision, error) { return (*p)(pass) })
	}
	d := w.drive()
	for i := range n {
		d.stamped(hour.Add(-time.Duration(n-i)*time.Hour), 1)
	}
	d.runAll()
	d.s.policy.passes = probation
	return w, d, clock
}

func nothing(*Retention) {}

// TestPolicyDecides: what a policy lets expire goes the way of retention, limits do not
// count beside it, and what it frees stays in the bucket.
func TestPolicyDecides(t *testing.T) {
	p := goPolicy(func(p *plugins.Pass) ([]plugins.Decision, error) {
		ds := make([]plugins.Decision, len(p.Segments))
		ds[0].Action, ds[1].Action, ds[2].Action = plugins.Expire, plugins.DropLocal, plugins.DropLocal
		return ds, nil
	})
	w, d, _ := withPolicy(t, 4, &p, func(r *Retention) { r.Total.Age, r.Local.Bytes = time.Minute, 0 })
	d.mustRetain()
	if v := d.View(); v.LogStart != 2 || v.LocalLogStart != 6 || w.rows.start != 2 || v.Hold != nil {
		t.Errorf("%+v, remembered %d", v.Watermarks, w.rows.start)
	}
	w.wantBucket(t, 3)
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 6 {
		t.Errorf("%d records", len(got))
	}
	if last := d.s.policy.last; last.Expired != 1 || last.Freed != 2 || len(last.Cuts) != 0 {
		t.Errorf("%+v", last)
	}
	d.end()
}

// TestPolicyGetsTopicAndDiskFlags: flags convey the state that segments do not.
func TestPolicyGetsTopicAndDiskFlags(t *testing.T) {
	var reported plugins.PassFlags
	p := goPolicy(func(p *plugins.Pass) ([]plugins.Decision, error) {
		reported = p.Flags
		return make([]plugins.Decision, len(p.Segments)), nil
	})
	_, d, _ := withPolicy(t, 1, &p, nothing)
	d.mustRetain()
	if reported != 0 {
		t.Errorf("flags %b of a topic that is not compacted", reported)
	}
	d.s.config.Keyed = true
	d.s.full = func() error { return errors.New("full") }
	d.mustRetain()
	if reported != plugins.PassCompacted|plugins.PassPressure {
		t.Errorf("flags %b of a compacted topic on a full disk", reported)
	}
	d.end()
}

// TestPolicyProbation: nothing expires in the first passes, nor in those after a change.
func TestPolicyProbation(t *testing.T) {
	p := goPolicy(greedy)
	_, d, _ := withPolicy(t, 3, &p, nothing)
	d.s.policy.passes = 0
	for again := range 2 {
		for range probation {
			d.mustRetain()
			if v := d.View(); v.LogStart != tiers.Offset(6*again) {
				t.Fatalf("%+v", v.Watermarks)
			}
		}
		d.mustRetain()
		if v := d.View(); v.LogStart != 6 {
			t.Fatalf("%+v", v.Watermarks)
		}
		c := d.s.config
		c.Retention.Policy.Settings = `{"days":3}`
		d.step(func(s *state) { _ = s.onConfigure(c) })
		d.runAll()
	}
	d.end()
}

// TestShadowPolicy: a shadow policy is only compared with the active one, also during probation.
func TestShadowPolicy(t *testing.T) {
	p := goPolicy(greedy)
	_, d, _ := withPolicy(t, 3, &p, func(r *Retention) { r.Shadow = Policy{Module: "sha256:shadow", Settings: "{}"} })
	d.s.policy.passes = probation - 1
	d.mustRetain()
	if x := d.s.policy.shadow; x.Passes != 1 || x.Differs != 1 || len(x.Last) != 3 || x.Last[1] != (Difference{2, plugins.Expire, plugins.Keep}) {
		t.Errorf("%+v", x)
	}
	d.mustRetain()
	d.mustRetain()
	if x, v := d.s.policy.shadow, d.View(); x.Passes != 3 || x.Differs != 2 || v.LogStart != 6 {
		t.Errorf("%+v, %+v", x, v.Watermarks)
	}
	d.reconfigure(func(r *Retention) { r.Shadow.Settings = "fail" })
	d.mustRetain()
	if x, v := d.s.policy.shadow, d.View(); x.Passes != 0 || plugins.ClassOf(x.Err) != plugins.Trap || v.Hold != nil || d.s.policy.passes < probation {
		t.Errorf("%+v, hold %v", x, v.Hold)
	}
	d.end()
}

// TestPolicyFails: while a policy fails, neither it nor the limits expire anything. It is retried
// with backoff, and retention resumes when it succeeds.
func TestPolicyFails(t *testing.T) {
	calls := 0
	good := goPolicy(greedy)
	p := goPolicy(func(*plugins.Pass) ([]plugins.Decision, error) {
		calls++
		return nil, plugins.Fail(plugins.Trap, "unreachable")
	})
	w, d, clock := withPolicy(t, 3, &p, func(r *Retention) { r.Total.Age = time.Minute })
	if err := d.retain(); plugins.ClassOf(err) != plugins.Trap {
		t.Fatalf("retention returned %v", err)
	}
	calls = 1
	for _, pause := range []time.Duration{time.Minute, 2 * time.Minute, 4 * time.Minute} {
		since := d.View().Hold
		if since == nil || since.Failures != calls || since.Next.Sub(*clock) != pause {
			t.Fatalf("hold %+v after %d invocations, want a pause of %s", since, calls, pause)
		}
		*clock = clock.Add(pause - time.Second)
		d.step(func(s *state) { s.retention.startPass(s) }) // for another reason
		d.runAll()
		if calls != since.Failures {
			t.Fatalf("invoked again before %s", pause)
		}
		*clock = clock.Add(time.Second)
		d.step((*state).onTick)
		d.runAll()
	}
	if v := d.View(); v.LogStart != 0 || v.LocalLogStart != 0 {
		t.Fatalf("%+v", v.Watermarks)
	}
	w.wantBucket(t, 3)
	p = good
	d.mustRetain() // an explicit request skips the backoff
	if v := d.View(); v.LogStart != 6 || v.Hold != nil {
		t.Errorf("%+v, hold %+v", v.Watermarks, v.Hold)
	}
	d.end()
}

// TestBusyIsNoFailure: busy results do not increase the backoff, so the first real failure is
// retried after the initial delay.
func TestBusyIsNoFailure(t *testing.T) {
	class := plugins.Busy
	p := goPolicy(func(*plugins.Pass) ([]plugins.Decision, error) { return nil, plugins.Fail(class, "no response") })
	_, d, clock := withPolicy(t, 3, &p, nothing)
	for range 10 {
		_ = d.retain() // It fails.
	}
	if h := d.View().Hold; h == nil || h.Next.Sub(*clock) != busyHold {
		t.Errorf("hold %+v while others run", h)
	}
	class = plugins.Trap
	_ = d.retain() // It fails.
	if h := d.View().Hold; h == nil || h.Failures != 1 || h.Next.Sub(*clock) != firstHold {
		t.Errorf("hold %+v after the first failure, want a pause of %s", h, firstHold)
	}
	d.end()
}

// setClock moves the time that people see, and not the one that measures how much of it
// passes: t has both, in the form of package time.
func setClock(t time.Time, by time.Duration) time.Time {
	*(*uint64)(unsafe.Pointer(&t)) += uint64(by/time.Second) << 30
	return t
}

// TestPolicyWhenTheClockWasSet: nothing expires until it has gone on steadily (ER4).
func TestPolicyWhenTheClockWasSet(t *testing.T) {
	p := goPolicy(func(p *plugins.Pass) ([]plugins.Decision, error) {
		return make([]plugins.Decision, len(p.Segments)), nil
	})
	_, d, clock := withPolicy(t, 3, &p, nothing)
	*clock = time.Now()
	d.mustRetain()
	p = greedy
	*clock = setClock(clock.Add(time.Minute), 2*time.Hour)
	for range 2 {
		d.mustRetain()
		if cuts := d.s.policy.last.Cuts; d.View().LogStart != 0 || len(cuts) == 0 || cuts[0].Rule != plugins.Floor {
			t.Errorf("%+v, cut by %v", d.View().Watermarks, cuts)
		}
		*clock = clock.Add(time.Second)
	}
	*clock = clock.Add(wallclock.StableAfter)
	d.mustRetain()
	if v := d.View(); v.LogStart != 6 {
		t.Errorf("%+v", v.Watermarks)
	}
	d.end()
}

// TestPolicyFailsOnAFullDisk: what is in the bucket leaves the disk then, and no record
// is lost.
func TestPolicyFailsOnAFullDisk(t *testing.T) {
	p := goPolicy(func(*plugins.Pass) ([]plugins.Decision, error) { return nil, plugins.Fail(plugins.Fuel, "too much") })
	_, d, _ := withPolicy(t, 3, &p, nothing)
	_ = d.retain() // It fails.
	if v := d.View(); v.LocalLogStart != 0 {
		t.Fatalf("%+v", v.Watermarks)
	}
	d.s.full = func() error { return errors.New("full") }
	_ = d.retain() // It fails.
	if v := d.View(); v.LogStart != 0 || v.LocalLogStart != 6 {
		t.Errorf("%+v", v.Watermarks)
	}
	if got := readAll(t, d.Owner, ReadUncommitted); len(got) != 6 {
		t.Errorf("%d records", len(got))
	}
	d.end()
}

// TestPolicyResultIsLate: a result is checked against changes made during the evaluation.
func TestPolicyResultIsLate(t *testing.T) {
	for _, c := range []struct {
		name  string
		does  func(w *world, d *driven)
		start tiers.Offset // afterwards, without another question
	}{
		{"nothing", func(*world, *driven) {}, 6},
		{"a trim into a segment", func(_ *world, d *driven) { d.startTrim(3); d.runUntil("policy.ask") }, 3},
		{"a trim to the end of one", func(_ *world, d *driven) { d.startTrim(4); d.runUntil("policy.ask") }, 6},
		{"a new segment", func(_ *world, d *driven) { d.stamped(hour, 1) }, 6},
		{"a legal hold", func(_ *world, d *driven) { d.reconfigure(func(r *Retention) { r.LegalHold = true }) }, 0},
		{"a protected group", func(_ *world, d *driven) { d.reconfigure(func(r *Retention) { r.Groups = "slow" }) }, 0},
		{"another policy", func(_ *world, d *driven) { d.reconfigure(func(r *Retention) { r.Policy.Module = "sha256:2" }) }, 0},
		{"no policy", func(_ *world, d *driven) { d.reconfigure(func(r *Retention) { r.Policy = Policy{} }) }, 0},
		{"another history", func(_ *world, d *driven) { d.s.history++ }, 0},
		{"another leader epoch", func(_ *world, d *driven) { d.s.id.Epoch++ }, 0},
		{"rows that are not known", func(_ *world, d *driven) { d.s.catalog.Invalidate() }, 0},
		{"the end", func(_ *world, d *driven) { d.step(func(s *state) { s.onFence(errors.New("replaced")) }) }, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := goPolicy(greedy)
			w, d, _ := withPolicy(t, 3, &p, nothing)
			d.step(func(s *state) { s.retention.startPass(s) })
			home := d.take("policy.ask").run(t.Context(), d.tools())
			c.does(w, d)
			d.jobs = slices.DeleteFunc(d.jobs, func(j job) bool { return j.point().Name == "policy.ask" })
			d.step(home.on)
			for len(d.jobs) > 0 && d.jobs[0].point().Name == "start.raise" {
				d.run("start.raise")
			}
			if got := max(d.s.logStart.target, d.View().LogStart); got != c.start {
				t.Errorf("the log starts at %d, want %d", got, c.start)
			}
		})
	}
}

func (d *driven) reconfigure(change func(*Retention)) {
	d.t.Helper()
	c := d.s.config
	change(&c.Retention)
	d.step(func(s *state) {
		if err := s.onConfigure(c); err != nil {
			d.t.Fatal(err)
		}
	})
}

// runUntil runs jobs, but for those at the point.
func (d *driven) runUntil(point string) {
	d.t.Helper()
	for {
		i := slices.IndexFunc(d.jobs, func(j job) bool { return j.point().Name != point })
		if i < 0 {
			return
		}
		d.run(d.jobs[i].point().Name)
	}
}

// TestPolicyOfAQuietTopic: where nothing is copied, the active segment is closed by its age
// all the same, or its records would never be the policy's to decide about.
func TestPolicyOfAQuietTopic(t *testing.T) {
	p := goPolicy(greedy)
	_, d, clock := withPolicy(t, 0, &p, nothing)
	c := d.s.config
	c.Remote, c.Local.SegmentAge = false, time.Hour
	d.step(func(s *state) { _ = s.onConfigure(c) })
	d.fill(2)
	d.mustRetain()
	if v := d.View(); v.LogStart != 0 {
		t.Fatalf("%+v", v.Watermarks)
	}
	*clock = clock.Add(2 * time.Hour)
	d.step((*state).onTick)
	d.runAll()
	if v := d.View(); v.LogStart != 2 {
		t.Errorf("%+v", v.Watermarks)
	}
	d.end()
}

// TestAskPolicy: the result has the policy's decisions and the envelope's cuts, and nothing is
// applied.
func TestAskPolicy(t *testing.T) {
	response := greedy
	p := goPolicy(func(p *plugins.Pass) ([]plugins.Decision, error) { return response(p) })
	w := newWorld(t)
	w.config.Remote = false // a segment that is being copied does not expire
	w.config.Retention = keep(func(r *Retention) { r.Envelope.Percent = 100 })
	w.tweak = func(d *Deps) { d.Policies = p }
	o := w.open()
	defer w.close(o)
	for range 2 {
		if _, err := o.Append(t.Context(), AppendRequest{Batch: one("x")}); err != nil {
			t.Fatal(err)
		}
		if err := o.Roll(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	_, err := o.AskPolicy(t.Context(), Policy{})
	wantKind(t, err, tiers.InvalidRequest) // the topic has none
	got, err := o.AskPolicy(t.Context(), Policy{Module: "sha256:1"})
	if err != nil || len(got) != 3 {
		t.Fatalf("%+v, %v", got, err)
	}
	for i, rule := range []plugins.Rule{"", "", plugins.Prefix} {
		if x := got[i]; x.Action != plugins.Expire || x.Why != "because" || x.Rule != rule || x.Base != tiers.Offset(i) {
			t.Errorf("segment %d: %+v, want rule %q", i, x, rule)
		}
	}
	if v := o.View(); v.LogStart != 0 {
		t.Errorf("%+v", v.Watermarks)
	}
	response = goPolicy(func(*plugins.Pass) ([]plugins.Decision, error) {
		return nil, plugins.Fail(plugins.Busy, "it is being loaded")
	})
	_, err = o.AskPolicy(t.Context(), Policy{Module: "sha256:1"})
	wantKind(t, err, tiers.TimedOut)
	if !strings.Contains(err.Error(), "retry shortly") {
		t.Error(err)
	}
}

// TestAskPolicyOnProbation: for the topic's own policy, the result shows what the next pass does,
// and that pass agrees. For another policy, it shows what would happen after probation.
func TestAskPolicyOnProbation(t *testing.T) {
	p := goPolicy(greedy)
	w, d, _ := withPolicy(t, 3, &p, nothing)
	d.s.policy.passes = 0
	d.mustRetain()
	if cuts := d.s.policy.last.Cuts; len(cuts) == 0 || cuts[0].Rule != plugins.Probation {
		t.Errorf("the pass was cut by %v", cuts)
	}
	d.end()
	o := w.open()
	defer w.close(o)
	for policy, rule := range map[Policy]plugins.Rule{{}: plugins.Probation, w.config.Retention.Policy: plugins.Probation, {Module: "sha256:2"}: ""} {
		if got, err := o.AskPolicy(t.Context(), policy); err != nil || got[0].Rule != rule || got[0].Action != plugins.Expire {
			t.Errorf("%+v: %+v, %v, want rule %q", policy, got, err, rule)
		}
	}
}
