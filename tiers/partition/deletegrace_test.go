package partition

import (
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

const grace = 24 * time.Hour

// trashed is a partition of four segments in both tiers, of which a policy has let the
// first two expire, an hour before the next pass.
func trashed(t *testing.T) (*world, *driven, *time.Time) {
	t.Helper()
	p := goPolicy(func(p *plugins.Pass) ([]plugins.Decision, error) {
		ds := make([]plugins.Decision, len(p.Segments))
		for i, s := range p.Segments {
			if s.End <= 4 {
				ds[i].Action = plugins.Expire
			}
		}
		return ds, nil
	})
	w, d, clock := withPolicy(t, 4, &p, func(r *Retention) { r.Envelope.Grace = grace })
	d.mustRetain()
	if v := d.View(); v.LogStart != 4 || v.LocalLogStart != 4 || w.rows.start != 4 {
		t.Fatalf("%+v, remembered %d", v.Watermarks, w.rows.start)
	}
	return w, d, clock
}

// retainAfter runs a pass after a while.
func (d *driven) retainAfter(clock *time.Time, by time.Duration) {
	d.t.Helper()
	*clock = clock.Add(by)
	d.mustRetain()
}

// TestTrash: segments that a policy expires leave the log immediately and stay in the bucket for
// the grace period, which is reported.
func TestTrash(t *testing.T) {
	w, d, clock := trashed(t)
	w.wantBucket(t, 4)
	_, err := d.Read(t.Context(), readAt(3))
	wantKind(t, err, tiers.OffsetOutOfRange)
	var listed []SegmentInfo
	d.step(func(s *state) { listed = s.onSegments(plugins.Unprotected) })
	for i, want := range []string{"in the trash: expired by the topic's retention policy, deleted in 1d 0h", "in the trash", "kept", "kept"} {
		if x := listed[i]; !strings.Contains(x.Why, want) || (x.State == "trash") != (i < 2) || x.Readable() != (i >= 2) {
			t.Errorf("%+v, want %q", x, want)
		}
	}
	if got := d.s.graceTotals(*clock); got.Segments != 2 || got.Bytes != listed[0].Bytes+listed[1].Bytes || !got.Next.Equal(clock.Add(grace)) || int64(d.s.deleter.graceGauge) != got.Bytes || d.s.deleter.gauge != 0 {
		t.Errorf("%+v, the gauges hold %d bytes and %d segments", got, d.s.deleter.graceGauge, d.s.deleter.gauge)
	}
	d.retainAfter(clock, grace-time.Second)
	w.wantBucket(t, 4)
	d.later(clock, time.Second) // by itself
	w.wantBucket(t, 2)
	if got := d.s.graceTotals(*clock); got != (Trash{}) || d.s.deleter.graceGauge != 0 {
		t.Errorf("%+v, the gauge holds %d bytes", got, d.s.deleter.graceGauge)
	}
	d.end()
}

// TestTrashOfAnEarlierLife: a new owner keeps the grace period, with or without the policy that
// expired the segments, and the log start is unchanged.
func TestTrashOfAnEarlierLife(t *testing.T) {
	w, d, clock := trashed(t)
	*clock = clock.Add(grace - time.Second)
	d.end()
	w.config.Retention.Policy = Policy{}
	w.id.LogStart = w.rows.start
	d = w.drive()
	d.retainAfter(clock, time.Hour)
	w.wantBucket(t, 4)
	if v := d.View(); v.LogStart != 4 {
		t.Errorf("%+v", v.Watermarks)
	}
	d.retainAfter(clock, grace)
	w.wantBucket(t, 2)
	d.end()
}

// TestTrashOnLegalHold: nothing of it is deleted until the hold ends, whatever the grace
// becomes.
func TestTrashOnLegalHold(t *testing.T) {
	w, d, clock := trashed(t)
	d.reconfigure(func(r *Retention) { r.LegalHold = true })
	d.retainAfter(clock, 2*grace)
	w.wantBucket(t, 4)
	d.reconfigure(func(r *Retention) { r.Envelope.Grace = 0 })
	d.runAll()
	w.wantBucket(t, 4)
	if got := d.s.graceTotals(*clock); got.Segments == 0 || !got.Next.IsZero() {
		t.Errorf("on hold: %+v, want no time", got)
	}
	d.reconfigure(func(r *Retention) { r.LegalHold = false })
	d.runAll()
	w.wantBucket(t, 2)
	d.end()
}

// TestTrashIsEmptied: without a grace it goes at once, and what a client deletes never
// gets there.
func TestTrashIsEmptied(t *testing.T) {
	w, d, _ := trashed(t)
	d.startTrim(6)
	d.runAll()
	w.wantBucket(t, 3)
	d.reconfigure(func(r *Retention) { r.Envelope.Grace = 0 })
	d.runAll()
	w.wantBucket(t, 1)
	d.end()
}

// TestOnlyWhatIsInTheBucketExpires: or there would be nothing to get back. Where there is
// no bucket there is no trash, and the policy decides all the same.
func TestOnlyWhatIsInTheBucketExpires(t *testing.T) {
	for _, c := range []struct {
		remote bool
		start  tiers.Offset
	}{{true, 0}, {false, 6}} {
		p := goPolicy(greedy)
		_, d, _ := withPolicy(t, 0, &p, func(r *Retention) { r.Envelope.Grace, r.CopyPaused = grace, true })
		d.s.config.Remote = c.remote
		for range 3 {
			d.stamped(hour.Add(-time.Hour), 1)
		}
		d.mustRetain()
		if v := d.View(); v.LogStart != c.start {
			t.Errorf("bucket %v: the log starts at %d, want %d", c.remote, v.LogStart, c.start)
		}
		if c.remote && (len(d.s.policy.last.Cuts) == 0 || d.s.policy.last.Cuts[0].Rule != plugins.Trash) {
			t.Errorf("cuts %+v", d.s.policy.last.Cuts)
		}
		d.end()
	}
}
