package partition

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// whys are the reasons of all segments, by base.
func (d *driven) whys() (out []string) {
	for _, s := range d.s.onSegments(plugins.Unprotected) {
		out = append(out, fmt.Sprintf("[%d,%d) %s: %s", s.Base, s.Next, s.Tier, s.Why))
	}
	return out
}

func (d *driven) wantWhys(want ...string) {
	d.t.Helper()
	if got := d.whys(); !slices.Equal(got, want) {
		d.t.Errorf("got\n%q\nwant\n%q", got, want)
	}
}

// TestSegmentsExplainPlacement: each segment explains its placement at every stage of its life.
func TestSegmentsExplainPlacement(t *testing.T) {
	var clock time.Time
	w := clocked(t, &clock, keep(func(r *Retention) { r.Total.Age, r.Local.Age, r.Delay = 10*time.Hour, 2*time.Hour, time.Minute }))
	d := w.drive()
	hits := w.bucket.Add(memory.Fault{Ops: memory.OpPut, Err: remote.ErrDenied})
	d.stamped(hour.Add(-time.Hour), 1)
	d.stamped(hour.Add(-time.Millisecond), 1) // its newest record is of now
	d.fill(1)
	// The record in it is from 1970.
	const active = "[4,5) local: active: closes at the next retention check once all older segments can be evicted (local.retention.ms has elapsed)"
	const forTen, forNine = "; kept for 10h 0m more (retention.ms)", "; kept for 9h 0m more (retention.ms)"
	d.run("copy.planned")
	d.wantWhys("[0,2) local: being uploaded to the bucket"+forNine, "[2,4) local: waiting for upload after 1 other segment"+forTen, active)
	d.run("copy.started")
	if got, want := d.whys()[0], "[0,2) local: upload failed 1 time: "; hits() != 1 || len(got) < len(want) || got[:len(want)] != want {
		t.Errorf("%q", got)
	}
	clock = clock.Add(time.Second)
	d.step((*state).onTick)
	d.runAll()
	d.wantWhys("[0,2) both: also on disk for 59m 59s more (local.retention.ms); kept for 8h 59m more (retention.ms)",
		"[2,4) both: also on disk for 1h 59m more (local.retention.ms); kept for 9h 59m more (retention.ms)", active)
	clock = hour.Add(90 * time.Minute)
	d.mustRetain()
	d.wantWhys("[0,2) remote: kept for 7h 30m more (retention.ms)",
		"[2,4) both: also on disk for 30m 0s more (local.retention.ms); kept for 8h 30m more (retention.ms)", active)
	response := d.startTrim(3)
	d.run("start.raise")
	<-response
	if got := d.whys()[0]; got != "[0,2) remote: about to be marked for deletion from the bucket" {
		t.Errorf("%q", got)
	}
	d.run("remove.mark")
	if got, want := d.whys()[0], "[0,2) remote: being deleted since "+clock.UTC().Format("2006-01-02 15:04 UTC")+": its objects are deleted in 1m 0s, to let reads finish"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	clock = clock.Add(time.Minute)
	d.step((*state).onTick)
	d.run("remove.drop")
	if got := d.whys()[0]; got != "[0,2) remote: objects deleted, metadata removal pending" {
		t.Errorf("%q", got)
	}
	d.run("remove.row")
	if got := d.whys(); len(got) != 2 {
		t.Errorf("%q", got)
	}
	d.end()
}

// The follower has not rolled with its leader, and the log start lies inside the segments of both.
func TestExplainCountsRecordsOnceWhereTheTiersHaveOtherBoundaries(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.lead(1, nodeA, nodeB)
		r.writeSegments(20, 30)
		r.a.runAll()
		r.trimTo(10)
		r.lead(2, nodeB, nodeA)
		r.b.step(func(s *state) {
			_, uploaded := s.index().Readable()
			r.equal(s.onExplain(noLimit).facts.TotalBytes, uploaded)
			r.equal(s.localInfo(s.view, s.local.Active()).Covered, true)
		})
	})
}
