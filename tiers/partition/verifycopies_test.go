package partition

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// auditCopies tries until it works, as the broker does.
func auditCopies(t *testing.T, o *Owner) {
	t.Helper()
	for range 1000 {
		err := o.LookForCopies(t.Context())
		if err == nil {
			return
		}
		if tiers.KindOf(err) != tiers.RemoteUnavailable {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
	}
	t.Fatal("it does not end")
}

// TestLookForCopies: what a bucket has lost is copied again while the disk has it, wherever
// in the log it is, and the rest is left alone.
func TestLookForCopies(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	for range 25 { // more than one job verifies
		d.fill(2)
		d.roll()
	}
	d.runAll()
	want := readAll(t, d.Owner, ReadUncommitted)
	d.end()
	before := map[tiers.Offset]tiers.SegmentID{}
	for base := tiers.Offset(0); base < 50; base += 2 {
		before[base] = w.rowAt(t, base).ID
	}
	lost := map[tiers.Offset]bool{0: true, 20: true, 22: true, 46: true, 48: true}
	for base := range lost {
		w.discard(t, remote.SegmentKey(w.rowAt(t, base)))
		w.discard(t, remote.MetaKey(w.rowAt(t, base)))
	}
	o := w.open()
	auditCopies(t, o)
	if err := o.CopyAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	for base, id := range before {
		if again := w.rowAt(t, base).ID != id; again != lost[base] {
			t.Errorf("the segment at %d was copied again: %v", base, again)
		}
	}
	if v := o.View(); v.RemoteEnd != 50 || v.LocalLogStart != 0 {
		t.Errorf("%+v", v.Watermarks)
	}
	if got := readAll(t, o, ReadUncommitted); !maps.Equal(got, want) {
		t.Errorf("records %v, want %v", got, want)
	}
	if !strings.Contains(w.noise.String(), "deleted or modified externally") {
		t.Error("the problem was not logged")
	}
	w.close(o)
}

// TestLookForCopiesWithoutTheBucket: no row is deleted because its objects cannot be checked, or
// while the claim on the bucket is unverified.
func TestLookForCopiesWithoutTheBucket(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	d.fill(2)
	d.roll()
	d.runAll()
	d.end()
	rows := strings.Join(w.rows.list(), ",")
	w.bucket.Add(memory.Fault{Ops: memory.OpStat, Sticky: true, Err: remote.ErrUnavailable})
	o := w.open()
	wantKind(t, o.LookForCopies(t.Context()), tiers.RemoteUnavailable)
	w.close(o)
	w.bucket.Clear()
	w.discard(t, remote.SegmentKey(w.rowAt(t, 0)))
	w.tweak = func(d *Deps) {
		d.MayDelete = func(context.Context) error { return errors.New("the claim belongs to another node") }
	}
	o = w.open()
	if err := o.LookForCopies(t.Context()); err == nil {
		t.Error("the rows were changed")
	}
	w.close(o)
	if now := strings.Join(w.rows.list(), ","); now != rows {
		t.Errorf("rows %s, before %s", now, rows)
	}
}
