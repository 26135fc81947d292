package remoteindex

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/tiers"
)

// world is rows in any state, of any shape, and a lineage.
type world struct {
	rows  []tiers.RemoteSegment
	truth Truth
	end   tiers.Offset
}

func drawLineage(t *rapid.T, name string, from tiers.Offset, n int) tiers.Lineage {
	var l tiers.Lineage
	e, o := tiers.LeaderEpoch(rapid.IntRange(0, 2).Draw(t, name+" epoch")), from
	for range n {
		l = append(l, tiers.EpochStart{Epoch: e, Start: o})
		e += tiers.LeaderEpoch(rapid.IntRange(1, 2).Draw(t, name+" epoch"))
		o += tiers.Offset(rapid.IntRange(1, 12).Draw(t, name+" start"))
	}
	return l
}

func drawWorld(t *rapid.T) world {
	var w world
	w.end = tiers.Offset(rapid.IntRange(0, 45).Draw(t, "log end"))
	w.truth = Truth{
		Lineage: drawLineage(t, "auth", tiers.Offset(rapid.IntRange(0, 10).Draw(t, "auth from")), rapid.IntRange(0, 4).Draw(t, "auth entries")),
		Start:   tiers.Offset(rapid.IntRange(0, 20).Draw(t, "start")),
		Bound:   tiers.Offset(rapid.IntRange(0, 50).Draw(t, "bound")),
	}
	for i := range rapid.IntRange(0, 9).Draw(t, "rows") {
		base := tiers.Offset(rapid.IntRange(0, 35).Draw(t, "base"))
		end := base + tiers.Offset(rapid.IntRange(1, 15).Draw(t, "len"))
		epochs := w.truth.Lineage.Slice(base, end)
		if len(epochs) == 0 || epochs[0].Start != base || rapid.IntRange(0, 2).Draw(t, "own") == 0 {
			epochs = drawLineage(t, "seg", base, rapid.IntRange(1, 3).Draw(t, "entries")).TruncateEnd(end)
		}
		s := seg(i+1, base, end-1, epochs)
		s.State = rapid.SampledFrom([]tiers.SegmentState{tiers.CopyStarted, tiers.CopyFinished, tiers.CopyFinished, tiers.CopyFinished, tiers.DeleteStarted}).Draw(t, "state")
		s.CreatedAt = time.Unix(int64(rapid.IntRange(0, 3).Draw(t, "created")), 0)
		w.rows = append(w.rows, s)
	}
	return w
}

// holds reports whether the segment has offset o in the same epoch as the log.
func (w world) holds(s tiers.RemoteSegment, o tiers.Offset) bool {
	return s.State == tiers.CopyFinished && o >= s.Base && o < s.End && o >= w.truth.Start && o < w.truth.Bound &&
		w.truth.Lineage.EpochFor(o) != tiers.NoEpoch && s.Epochs.EpochFor(o) == w.truth.Lineage.EpochFor(o)
}

// readable is holds, and the same for all offsets of the segment before o that
// are in the log (R14).
func (w world) readable(s tiers.RemoteSegment, o tiers.Offset) bool {
	if len(w.truth.Lineage) == 0 {
		return false
	}
	for p := max(s.Base, w.truth.Start, w.truth.Lineage[0].Start); p <= o; p++ {
		if !w.holds(s, p) {
			return false
		}
	}
	return w.holds(s, o)
}

func (w world) served(o tiers.Offset) bool {
	return slices.ContainsFunc(w.rows, func(s tiers.RemoteSegment) bool { return w.readable(s, o) })
}

// Every result matches a model that checks one offset of one segment at a time.
func TestLookUpAgreesWithEachOffset(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := drawWorld(t)
		x, err := New(partition(), 1, w.rows)
		if err != nil {
			t.Fatal(err)
		}
		for o := range tiers.Offset(55) {
			w.find(t, x, o)
			for e := range tiers.LeaderEpoch(8) {
				_, got := x.ByEpochOffset(e, o)
				want := slices.ContainsFunc(w.rows, func(s tiers.RemoteSegment) bool {
					return s.State == tiers.CopyFinished && o >= s.Base && o < s.End && s.Epochs.EpochFor(o) == e
				})
				if got != want {
					t.Fatalf("byEpochOffset(%d,%d): %v, want %v", e, o, got, want)
				}
			}
		}
		c := w.truth.Start
		for w.served(c) {
			c++
		}
		if got := x.Coverage(w.truth); got != c {
			t.Fatalf("coverage %d, want %d of %+v", got, c, w)
		}
	})
}

func (w world) find(t *rapid.T, x *Index, o tiers.Offset) {
	p, where := x.Find(o, w.truth)
	want := NoCover
	switch {
	case o < w.truth.Start:
		want = BelowStart
	case w.served(o):
		want = Covered
	}
	if where != want {
		t.Fatalf("offset %d: %d, want %d of %+v", o, where, want, w)
	}
	if where != Covered {
		return
	}
	if p.From != o || p.End <= o {
		t.Fatalf("offset %d: [%d,%d)", o, p.From, p.End)
	}
	for q := o; q < p.End; q++ {
		if !w.readable(p.Segment, q) {
			t.Fatalf("offset %d: [%d,%d) has %d, which is not the log's", o, p.From, p.End, q)
		}
	}
	if w.readable(p.Segment, p.End) {
		t.Fatalf("offset %d: the segment could be read beyond %d", o, p.End)
	}
	if next, ok := x.Next(o, w.truth); ok && (next.From <= o || !w.readable(next.Segment, next.From)) {
		t.Fatalf("next after %d: [%d,%d)", o, next.From, next.End)
	}
}

// The index depends only on the rows, not on their order or on whether they were applied one by
// one.
func TestIndexIsAFunctionOfItsRows(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := drawWorld(t)
		a, err := New(partition(), 1, w.rows)
		if err != nil {
			t.Fatal(err)
		}
		b, err := New(partition(), 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range rapid.Permutation(w.rows).Draw(t, "order") {
			was, kept := b, describe(b)
			for _, st := range []tiers.SegmentState{tiers.CopyStarted, tiers.CopyFinished, tiers.DeleteStarted} {
				if st == tiers.CopyFinished && s.State == tiers.DeleteStarted {
					continue
				}
				if st <= s.State {
					if b, err = b.Apply(in(s, st)); err != nil {
						t.Fatal(err)
					}
				}
			}
			if describe(was) != kept {
				t.Fatal("an index changed under its reader")
			}
		}
		if describe(a) != describe(b) {
			t.Fatalf("%s\n%s", describe(a), describe(b))
		}
		for _, s := range a.Unreferenced() {
			if a, err = a.Move(s.ID, tiers.DeleteStarted); err != nil {
				t.Fatal(err)
			}
			if a, err = a.Move(s.ID, tiers.DeleteFinished); err != nil {
				t.Fatal(err)
			}
		}
		if spans(a) != spans(b) {
			t.Fatal("deleting what is not referenced changed a lookup")
		}
	})
}

// Many rows that move at once end where they would one by one.
func TestMoveAllIsMoveOfEach(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := drawWorld(t)
		x, err := New(partition(), 1, w.rows)
		if err != nil {
			t.Fatal(err)
		}
		kept := describe(x)
		to := rapid.SampledFrom([]tiers.SegmentState{tiers.CopyFinished, tiers.DeleteStarted, tiers.DeleteFinished}).Draw(t, "to")
		ids := []tiers.SegmentID{{99}} // is not there
		want, all := x, true
		for _, s := range w.rows {
			if !rapid.Bool().Draw(t, "move") {
				continue
			}
			ids = append(ids, s.ID)
			if next, err := want.Move(s.ID, to); err == nil {
				want = next
			} else {
				all = false
			}
		}
		got, moved := x.MoveAll(ids, to)
		if describe(got) != describe(want) || moved != all {
			t.Fatalf("%v\n%s\nwant %v\n%s", moved, describe(got), all, describe(want))
		}
		if describe(x) != kept {
			t.Fatal("an index changed under its reader")
		}
	})
}

func describe(x *Index) string {
	s := fmt.Sprint(spans(x), x.count, x.bytes, x.highest)
	for r := range x.All() {
		s += fmt.Sprint(r)
	}
	return s
}

func spans(x *Index) string {
	var s strings.Builder
	for e := range tiers.LeaderEpoch(12) {
		for _, sp := range x.epochs[e] {
			fmt.Fprintf(&s, "%d:[%d,%d)%s ", e, sp.start, sp.end, sp.seg.ID)
		}
	}
	return s.String()
}

// The copied cursor is never above what the log has, and never in the middle of
// the cover while the disk could close a hole.
func TestCopiedNeverSkipsWhatTheDiskHolds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := drawWorld(t)
		x, err := New(partition(), 1, w.rows)
		if err != nil {
			t.Fatal(err)
		}
		s := CopyState{Truth: w.truth, Log: w.truth.Lineage.TruncateEnd(w.end), LocalFrom: tiers.Offset(rapid.IntRange(0, 45).Draw(t, "local from")), LogEnd: w.end}
		end, hole := x.Copied(s)
		if end < 0 || end > w.end {
			t.Fatalf("copied end %d of a log that ends at %d", end, w.end)
		}
		w.truth.Bound = w.end
		for o := max(w.truth.Start, s.LocalFrom); o < end; o++ {
			if !w.served(o) && !hole && o >= s.LocalFrom && x.Coverage(w.truth) >= s.LocalFrom {
				t.Fatalf("copied end %d, but %d is in no segment", end, o)
			}
		}
		if hole && (end <= x.Coverage(w.truth) || s.LocalFrom <= x.Coverage(w.truth) && x.Coverage(w.truth) < w.end) {
			t.Fatalf("alarm without a hole: copied end %d, coverage %d", end, x.Coverage(w.truth))
		}
	})
}
