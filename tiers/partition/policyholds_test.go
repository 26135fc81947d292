package partition

// Legal holds and protected groups, which keep records from expiring.

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

// stuck is a control database that takes its time to remember log starts.
type stuck struct {
	*rows
	until chan struct{}
}

func (r stuck) RaiseLogStart(ctx context.Context, f Fence, o tiers.Offset) error {
	<-r.until
	return r.rows.RaiseLogStart(ctx, f, o)
}

// TestLegalHoldWaits: once a legal hold is set, not even an earlier request deletes records.
func TestLegalHoldWaits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		until := make(chan struct{})
		w.tweak = func(d *Deps) { d.Registry = stuck{w.rows, until} }
		w.config.Remote = false
		o := w.open()
		for range 6 {
			if _, err := o.Append(t.Context(), AppendRequest{Batch: one("x")}); err != nil {
				t.Fatal(err)
			}
		}
		replies := [2]error{}
		for i := range replies {
			go func() { _, replies[i] = o.DeleteRecords(t.Context(), tiers.Offset(2*(i+1))) }()
			synctest.Wait()
		}
		c := w.config
		c.Retention.LegalHold = true
		held := make(chan error, 1)
		go func() { held <- o.Configure(t.Context(), c) }()
		synctest.Wait()
		if len(held) > 0 {
			t.Error("it returned while the log start was moving")
		}
		close(until)
		if err := <-held; err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if replies[0] != nil || tiers.KindOf(replies[1]) != tiers.PolicyViolation || o.View().LogStart != 2 {
			t.Errorf("%v, the log starts at %d", replies, o.View().LogStart)
		}
		w.close(o)
		w.stop()
	})
}

// TestLegalHoldAppliesUnconfirmedStart: a log start that only the control database has would take
// effect at the next restart. Setting a legal hold succeeds only once that offset is applied
// locally too.
func TestLegalHoldAppliesUnconfirmedStart(t *testing.T) {
	unavailable := tiers.E(tiers.RemoteUnavailable, "remember log start", "orders-0", "the bucket is unavailable")
	for _, c := range []struct {
		name   string
		during bool // the hold comes while the log start moves
		fails  int  // raises
		start  tiers.Offset
	}{{"before", false, 1, 4}, {"in flight", true, 1, 4}, {"still unavailable", false, 1000, 0}, {"in flight, still unavailable", true, 1000, 0}} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(t)
			until := make(chan struct{})
			w.tweak = func(d *Deps) { d.Registry = stuck{w.rows, until} }
			w.config.Remote = false
			o := w.open()
			for range 6 {
				if _, err := o.Append(t.Context(), AppendRequest{Batch: one("x")}); err != nil {
					t.Fatal(err)
				}
			}
			w.rows.failNext("raise-log-start", c.fails, true, unavailable)
			trimmed, held := make(chan error, 1), make(chan error, 1)
			go func() {
				_, err := o.DeleteRecords(t.Context(), 4)
				trimmed <- err
			}()
			synctest.Wait()
			if !c.during {
				close(until)
				synctest.Wait()
			}
			hold := w.config
			hold.Retention.LegalHold = true
			go func() { held <- o.Configure(t.Context(), hold) }()
			synctest.Wait()
			if c.during {
				close(until)
			}
			wantKind(t, <-trimmed, tiers.RemoteUnavailable)
			err := <-held
			if v := o.View(); v.LogStart != c.start || (err == nil) != (c.start == 4) {
				t.Errorf("%s: %v, the log starts at %d, want %d", c.name, err, v.LogStart, c.start)
			}
			if err != nil && !strings.Contains(err.Error(), "below offset 4") {
				t.Errorf("%s: %v", c.name, err)
			}
			w.rows.failNext("raise-log-start", 0, true, unavailable)
			time.Sleep(time.Hour) // it is retried under a legal hold too
			if v := o.View(); v.LogStart != 4 {
				t.Errorf("%s: the log starts at %d, the next start of the node would begin at 4", c.name, v.LogStart)
			}
			w.close(o)
			w.stop()
		})
	}
}

// TestProtectedGroups: what a group has still to read does not expire, by limits or by a
// policy; one that has committed nothing has read nothing.
func TestProtectedGroups(t *testing.T) {
	for _, policy := range []Policy{{}, {Module: "sha256:1", Settings: "{}"}} {
		p := goPolicy(greedy)
		w, d, _ := withPolicy(t, 4, &p, func(r *Retention) {
			r.Policy, r.Groups, r.Total.Age, r.Local.Age = policy, "fast,slow", time.Minute, time.Minute
		})
		for _, c := range []struct {
			group string
			next  tiers.Offset
			start tiers.Offset
		}{{"fast", 8, 0}, {"slow", 3, 2}, {"slow", 4, 4}, {"slow", 8, 8}} {
			w.rows.next[c.group] = c.next
			d.mustRetain()
			if v := d.View(); v.LogStart != c.start {
				t.Errorf("policy %q, %s wants %d next: the log starts at %d, want %d", policy.Module, c.group, c.next, v.LogStart, c.start)
			}
		}
		d.end()
	}
}

// TestGroupGoesBackMeanwhile: records that a rewound protected group must read again do not expire,
// although the group had read them when the policy was invoked.
func TestGroupGoesBackMeanwhile(t *testing.T) {
	var w *world
	p := goPolicy(func(p *plugins.Pass) ([]plugins.Decision, error) {
		w.rows.next["slow"] = 2
		return greedy(p)
	})
	w, d, _ := withPolicy(t, 3, &p, func(r *Retention) { r.Groups = "slow" })
	w.rows.next["slow"] = 6
	d.mustRetain()
	if v := d.View(); v.LogStart != 2 {
		t.Errorf("the log starts at %d, the group wants 2 next", v.LogStart)
	}
	d.end()
}

// TestProtectedGroupsAreNotKnown: nothing expires if the groups' offsets cannot be read, and the
// error is reported.
func TestProtectedGroupsAreNotKnown(t *testing.T) {
	p := goPolicy(greedy)
	w, d, _ := withPolicy(t, 2, &p, func(r *Retention) { r.Policy, r.Groups, r.Total.Age = Policy{}, "g", time.Minute })
	w.rows.next["g"] = 4
	gone := tiers.E(tiers.StorageFailed, "read", "offsets", "the disk")
	w.rows.failNext("progress", 1, false, gone)
	if err := d.retain(); !errors.Is(err, gone) || d.View().LogStart != 0 {
		t.Errorf("%v, the log starts at %d", err, d.View().LogStart)
	}
	d.mustRetain()
	if v := d.View(); v.LogStart != 4 {
		t.Errorf("%+v", v.Watermarks)
	}
	d.end()
}

// TestLegalHold: neither limits, nor a policy, nor a client can delete records.
func TestLegalHold(t *testing.T) {
	for _, policy := range []Policy{{}, {Module: "sha256:1", Settings: "{}"}} {
		p := goPolicy(greedy)
		w, d, _ := withPolicy(t, 3, &p, func(r *Retention) { r.Policy, r.LegalHold, r.Total.Age, r.Total.Bytes = policy, true, time.Minute, 0 })
		d.mustRetain()
		response := d.startTrim(2)
		d.runAll()
		if a := <-response; tiers.KindOf(a.err) != tiers.PolicyViolation {
			t.Errorf("a trim: %+v", a)
		}
		d.reconfigure(func(r *Retention) { r.ForgetRemote = true })
		d.s.config.Remote = false
		d.mustRetain()
		if v := d.View(); v.LogStart != 0 {
			t.Errorf("policy %q: %+v", policy.Module, v.Watermarks)
		}
		w.wantBucket(t, 3)
		d.end()
	}
}
