package partition

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/plan"
)

const (
	week  = 7 * 24 * time.Hour
	month = 30 * 24 * time.Hour
)

// settable is a partition with three segments on a machine whose clock can be set.
func settable(t *testing.T, remote bool, r Retention) (*world, *driven, *time.Time) {
	t.Helper()
	clock := new(time.Time)
	w := clocked(t, clock, r)
	*clock, w.config.Remote = time.Now(), remote
	d := w.drive()
	for range 3 {
		d.stamped(*clock, 1)
	}
	d.runAll()
	return w, d, clock
}

// TestClockSet: a brief clock error expires nothing by retention.ms in either tier, however many
// passes run meanwhile. A permanent clock change is accepted.
func TestClockSet(t *testing.T) {
	for name, c := range map[string]struct {
		remote    bool
		change    func(*Retention)
		log, disk tiers.Offset // where they begin once the ages have ended
	}{
		"total":     {true, func(r *Retention) { r.Total.Age = week }, 6, 6},
		"local":     {true, func(r *Retention) { r.Local.Age = week }, 0, 6},
		"no copies": {false, func(r *Retention) { r.Total.Age = week }, 6, 6},
	} {
		t.Run(name, func(t *testing.T) {
			w, d, clock := settable(t, c.remote, keep(c.change))
			pass := func(when string, after, set time.Duration, log, disk tiers.Offset) {
				t.Helper()
				*clock = setClock(clock.Add(after), set)
				d.mustRetain()
				d.step(func(s *state) { s.evictor.refresh(s) })
				d.runAll()
				if v := d.View(); v.LogStart != log || v.LocalLogStart != disk {
					t.Errorf("%s: %+v, want the log from %d and the disk from %d on", when, v.Watermarks, log, disk)
				}
			}
			pass("in order", retainEvery, 0, 0, 0)
			pass("wrong", retainEvery, month, 0, 0)
			pass("still wrong", time.Second, 0, 0, 0)
			if n := strings.Count(w.noise.String(), "clock jumped"); n != 1 {
				t.Errorf("logged %d times", n)
			}
			if why := d.whys()[0]; !strings.Contains(why, "clock jumped") {
				t.Error(why)
			}
			pass("right again", time.Second, -month, 0, 0)
			if !d.s.retention.clock.Jumped.IsZero() {
				t.Error("it is not trusted")
			}
			pass("set for good", retainEvery, month, 0, 0)
			pass("steady since", retainEvery/2, 0, c.log, c.disk)
			d.end()
		})
	}
}

// TestClockSetSize: size limits apply regardless of the clock.
func TestClockSetSize(t *testing.T) {
	_, d, clock := settable(t, true, keep(func(r *Retention) { r.Total = plan.Limits{Bytes: 0, Age: week} }))
	*clock = setClock(clock.Add(time.Minute), month)
	d.mustRetain()
	if v := d.View(); v.LogStart != 6 || d.s.retention.clock.Jumped.IsZero() {
		t.Errorf("%+v", v.Watermarks)
	}
	d.end()
}

// behind makes the reference of a driven partition lag behind the node's clock.
func (d *driven) behind(by *time.Duration) {
	d.s.timeBounds = func(now time.Time) (time.Time, time.Time) { return now.Add(-*by), now }
}

func TestRecordsAgeByTheEarlierClock(t *testing.T) {
	for remote, evicted := range map[bool]tiers.Offset{false: 0, true: 6} {
		_, d, clock := settable(t, remote, keep(func(r *Retention) { r.Total.Age, r.Local.Age = week, week }))
		lag := month + time.Hour
		*clock = clock.Add(month)
		d.behind(&lag)
		d.mustRetain()
		if v := d.View(); v.LogStart != 0 || v.LocalLogStart != evicted {
			t.Errorf("while the clocks disagree: %+v", v.Watermarks)
		}
		*clock = clock.Add(2 * week)
		d.mustRetain()
		if v := d.View(); v.LogStart != 6 {
			t.Errorf("once the records are old by both clocks: %+v", v.Watermarks)
		}
		d.end()
	}
}

func TestPolicyDecisionUnderAWrongClockIsDiscarded(t *testing.T) {
	var p goPolicy
	var lag time.Duration
	_, d, clock := withPolicy(t, 3, &p, nothing)
	truth := clock.UnixMilli()
	*clock = clock.Add(month)
	d.behind(&lag)
	p = func(pass *plugins.Pass) ([]plugins.Decision, error) {
		lag = month // the error is found while the policy runs
		if pass.Now > truth {
			return greedy(pass)
		}
		return make([]plugins.Decision, len(pass.Segments)), nil
	}
	d.mustRetain()
	if v := d.View(); v.LogStart != 0 || lag == 0 {
		t.Errorf("%+v", v.Watermarks)
	}
	d.end()
}

func TestTombstoneOutlastsAWrongClock(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		compact := func(lag time.Duration) {
			r.must(r.o.do(r.t.Context(), "set the clock", func(s *state) {
				s.timeBounds = func(now time.Time) (time.Time, time.Time) { return now.Add(-lag), now }
				r.o.deps.TimeBounds = s.timeBounds
			}))
			r.compact()
		}
		r.write("a=1 b=1 | a | c=1")
		compact(month)
		compact(0)
		r.want(1, 2, 3)
		time.Sleep(time.Hour)
		compact(time.Hour)
		r.want(1, 2, 3)
		compact(0)
		r.want(1, 3)
	})
}

func TestCompactionPassUnderAWrongClockIsDiscarded(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		var lag atomic.Int64
		r.usePolicy(func(plugins.Record) (drop bool, err error) {
			return lag.Swap(int64(month)) == 0, nil // the error is found after the first verdict
		})
		r.write("a=1 b=1 c=1 | d=1")
		r.must(r.o.do(r.t.Context(), "set the clock", func(s *state) {
			s.timeBounds = func(now time.Time) (time.Time, time.Time) { return now.Add(-time.Duration(lag.Load())), now }
			r.o.deps.TimeBounds = s.timeBounds
		}))
		r.compact() // repeats the discarded pass
		if lag.Load() == 0 {
			r.t.Error("the policy did not run")
		}
		r.want(0, 1, 2, 3)
	})
}

// slowKeeper delays a pass after it has read the clock, as a database outage does.
type slowKeeper struct{ Keeper }

func (slowKeeper) Keeps(context.Context, tiers.PartitionID, tiers.HistoryGen) (bool, error) {
	time.Sleep(40 * time.Minute)
	return false, nil
}

func TestDelayedPassDoesNotShortenTheLifeOfATombstone(t *testing.T) {
	onTier(t, "local", func(r *cleanRig) {
		r.write("a=1 b=1 | a | c=1")
		for _, keeper := range []Keeper{slowKeeper{}, nil} {
			r.must(r.o.do(r.t.Context(), "set the keeper", func(*state) { r.o.deps.Keeper = keeper }))
			r.compact()
			r.want(1, 2, 3)
			time.Sleep(30 * time.Minute)
		}
		r.compact()
		r.want(1, 3)
	})
}

// snapshottingKeeper needs an hour before it can keep expired records.
type snapshottingKeeper struct{ Keeper }

func (snapshottingKeeper) PrepareExpired(ctx context.Context, _ Span, _ bool) error {
	pause.For(ctx, time.Hour)
	return ctx.Err()
}

func TestLegalHoldEndsTheWaitOfAnExpiryForASnapshot(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(1, nodeA)
		o := r.a.Owner
		held := *o.config.Load()
		held.Retention.LegalHold, o.deps.Keeper = true, snapshottingKeeper{}
		prepared := make(chan error, 1)
		go func() { prepared <- advanceJob{}.prepare(r.t.Context(), o) }()
		time.Sleep(time.Minute)
		var err error
		r.a.serveCall(func() { err = o.Configure(r.t.Context(), held) })
		r.must(err)
		r.equal(errors.Is(<-prepared, errHeldMeanwhile), true)
	})
}
