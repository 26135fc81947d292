package remoteindex

import (
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func in(s tiers.RemoteSegment, st tiers.SegmentState) tiers.RemoteSegment {
	s.State = st
	return s
}

// Covers every state transition and every initial state.
func TestApplyKeepsTheLifecycle(t *testing.T) {
	states := []tiers.SegmentState{tiers.CopyStarted, tiers.CopyFinished, tiers.DeleteStarted, tiers.DeleteFinished}
	s := seg(1, 0, 9, lin(1, 0))
	for _, to := range states {
		x, err := index(t).Apply(in(s, to))
		if (err == nil) != (to == tiers.CopyStarted || to == tiers.DeleteFinished) {
			t.Errorf("first %s: %v", to, err)
		}
		if want := to == tiers.CopyStarted; (x.Rows() == 1) != want {
			t.Errorf("first %s: %d rows", to, x.Rows())
		}
	}
	for _, from := range states[:3] {
		for _, to := range states {
			was := index(t, in(s, from))
			x, err := was.Apply(in(s, to))
			if (err == nil) != from.CanMove(to) {
				t.Errorf("%s to %s: %v", from, to, err)
			}
			if err != nil && tiers.KindOf(err) != tiers.Conflict {
				t.Errorf("%s to %s: kind %s", from, to, tiers.KindOf(err))
			}
			if (err != nil || from == to) && x != was {
				t.Errorf("%s to %s: the index changed", from, to)
			}
			got, there := x.Get(s.ID)
			if want := err != nil || to != tiers.DeleteFinished; there != want {
				t.Errorf("%s to %s: the row is there: %v", from, to, there)
			} else if there && err == nil && got.State != to {
				t.Errorf("%s to %s: it is %s", from, to, got.State)
			}
			_, readable := x.ByEpochOffset(1, 5)
			if want := there && got.State == tiers.CopyFinished; readable != want {
				t.Errorf("%s to %s: readable %v", from, to, readable)
			}
			if n, bytes := x.Readable(); (n == 1) != readable || (bytes == 100) != readable {
				t.Errorf("%s to %s: %d readable, %d bytes", from, to, n, bytes)
			}
		}
	}
}

func TestApplyRejectsChangedRange(t *testing.T) {
	s := seg(1, 0, 9, lin(1, 0))
	x := index(t, in(s, tiers.CopyStarted))
	for name, bend := range map[string]func(*tiers.RemoteSegment){
		"another partition": func(s *tiers.RemoteSegment) { s.Partition.Index++ },
		"another topic id":  func(s *tiers.RemoteSegment) { s.Partition.Topic[0]++ },
		"another history":   func(s *tiers.RemoteSegment) { s.Gen++ },
		"another end":       func(s *tiers.RemoteSegment) { s.End++ },
		"another lineage":   func(s *tiers.RemoteSegment) { s.Epochs = lin(2, 0) },
		"no size":           func(s *tiers.RemoteSegment) { s.Size = 0 },
		"no state":          func(s *tiers.RemoteSegment) { s.State = 0 },
		"a state too many":  func(s *tiers.RemoteSegment) { s.State = 5 },
	} {
		bad := s
		bend(&bad)
		if y, err := x.Apply(bad); tiers.KindOf(err) != tiers.Conflict || y != x {
			t.Errorf("%s: %v", name, err)
		}
	}
	if y, err := x.Apply(s); err != nil || y == x {
		t.Errorf("the right row: %v", err)
	}
}

func TestMove(t *testing.T) {
	s := seg(1, 0, 9, lin(1, 0))
	x := index(t, in(s, tiers.CopyStarted))
	x, err := x.Move(s.ID, tiers.CopyFinished)
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := x.ByEpochOffset(1, 9); !ok {
		t.Fatal("not readable")
	}
	if _, err := x.Move(s.ID, tiers.DeleteFinished); tiers.KindOf(err) != tiers.Conflict {
		t.Fatal(err)
	}
	if _, err := x.Move(tiers.SegmentID{9}, tiers.DeleteStarted); tiers.KindOf(err) != tiers.Conflict {
		t.Fatal(err)
	}
	if _, err := x.Move(tiers.SegmentID{9}, tiers.DeleteFinished); err != nil {
		t.Fatal(err)
	}
}

func TestNewLeavesBadRowsOutAndNamesThem(t *testing.T) {
	good, other, torn := seg(1, 0, 9, lin(1, 0)), seg(2, 10, 19, lin(1, 10)), seg(3, 20, 29, nil)
	other.Gen = 2
	x, err := New(partition(), 1, []tiers.RemoteSegment{torn, good, other, good, in(seg(4, 40, 49, lin(1, 40)), tiers.DeleteFinished)})
	if x.Rows() != 1 {
		t.Fatalf("%d rows", x.Rows())
	}
	for _, want := range []string{"history generation 2", "do not match offset range", "duplicate segment ID"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not contain %q", err, want)
		}
	}
	if _, ok := x.ByEpochOffset(1, 9); !ok {
		t.Fatal("the good row is not readable")
	}
}

func TestListsNameEveryState(t *testing.T) {
	x := index(t, seg(1, 0, 9, lin(1, 0)), in(seg(2, 10, 19, lin(1, 10, 2, 15)), tiers.CopyStarted), in(seg(3, 20, 29, lin(2, 20)), tiers.DeleteStarted))
	bases := func(seq func(func(tiers.RemoteSegment) bool)) (out []tiers.Offset) {
		for s := range seq {
			out = append(out, s.Base)
		}
		return out
	}
	if got := bases(x.All()); !slices.Equal(got, []tiers.Offset{0, 10, 20}) {
		t.Errorf("all: %v", got)
	}
	if got := bases(x.OfEpoch(2)); !slices.Equal(got, []tiers.Offset{10, 20}) {
		t.Errorf("epoch 2: %v", got)
	}
	if got := bases(x.OfEpoch(7)); got != nil {
		t.Errorf("epoch 7: %v", got)
	}
	for range x.All() {
		break
	}
	for _, o := range []tiers.Offset{12, 25} {
		for e := range tiers.LeaderEpoch(3) {
			if s, ok := x.ByEpochOffset(e, o); ok {
				t.Errorf("offset %d of epoch %d is read from a segment that is %s", o, e, s.State)
			}
		}
	}
}

func TestByEpochOffsetEndsWithTheEpoch(t *testing.T) {
	x := index(t, seg(1, 50, 119, lin(0, 50, 2, 80, 3, 100)))
	for _, c := range []struct {
		e    tiers.LeaderEpoch
		o    tiers.Offset
		want bool
	}{{0, 49, false}, {0, 50, true}, {0, 79, true}, {0, 80, false}, {2, 79, false}, {2, 80, true}, {2, 99, true}, {2, 100, false}, {3, 119, true}, {3, 120, false}, {1, 60, false}} {
		if _, ok := x.ByEpochOffset(c.e, c.o); ok != c.want {
			t.Errorf("(%d,%d): %v", c.e, c.o, ok)
		}
	}
}

// Highest counts what was readable once, deleted or not, but nothing that was
// only begun.
func TestHighestRemembersWhatWasDeleted(t *testing.T) {
	s := seg(1, 0, 9, lin(1, 0, 2, 5))
	x := index(t, s, in(seg(2, 10, 19, lin(2, 10)), tiers.CopyStarted))
	for _, st := range []tiers.SegmentState{tiers.DeleteStarted, tiers.DeleteFinished} {
		var err error
		if x, err = x.Move(s.ID, st); err != nil {
			t.Fatal(err)
		}
	}
	if end, ok := x.Highest(2); !ok || end != 10 {
		t.Errorf("epoch 2: %d, %v", end, ok)
	}
	if end, ok := x.Highest(1); !ok || end != 5 {
		t.Errorf("epoch 1: %d, %v", end, ok)
	}
	if _, ok := x.Highest(3); ok {
		t.Error("epoch 3 was never readable")
	}
	late := seg(3, 40, 59, lin(4, 40))
	x = index(t, seg(4, 20, 39, lin(4, 20)), in(late, tiers.DeleteStarted))
	if end, ok := x.Highest(4); !ok || end != 60 {
		t.Errorf("epoch 4, of which an earlier segment is left: %d, %v", end, ok)
	}
}

// Rows that contradict log matching (B4) do not hide good ones: the larger segment
// reaches as far in epoch 2, but what it holds before is not the log's.
func TestFindSkipsForeignRow(t *testing.T) {
	x := index(t, seg(1, 0, 19, lin(1, 0, 2, 10)), seg(2, 10, 14, lin(2, 10)))
	p, w := x.Find(12, Truth{lin(0, 0, 2, 10), 0, 100})
	if w != Covered || p.Segment.Base != 10 || p.End != 15 {
		t.Fatalf("%d, segment %d to %d", w, p.Segment.Base, p.End)
	}
}

func TestSafeRangeBeginsWithTheLog(t *testing.T) {
	for _, c := range []struct {
		s          tiers.RemoteSegment
		truth      Truth
		start, end tiers.Offset
	}{
		{seg(1, 20, 59, lin(0, 20)), Truth{lin(0, 0), 40, 100}, 40, 60},
		{seg(1, 20, 59, lin(0, 20, 2, 40)), Truth{lin(1, 0, 2, 40), 40, 100}, 40, 60}, // What lies below the start may differ.
		{seg(1, 20, 59, lin(0, 20)), Truth{lin(0, 30), 0, 100}, 30, 60},
		{seg(1, 20, 59, lin(0, 20)), Truth{lin(0, 0), 0, 10}, 20, 20},
		{seg(1, 20, 59, lin(0, 20)), Truth{nil, 0, 100}, 20, 20},
		{seg(1, 20, 59, lin(0, 20)), Truth{lin(0, 0), 70, 100}, 70, 70},
	} {
		if start, end := SafeRange(c.s, c.truth); start != c.start || end != c.end {
			t.Errorf("%s in %+v: [%d,%d), want [%d,%d)", c.s.Epochs, c.truth, start, end, c.start, c.end)
		}
	}
}

// Two copies overlap in one epoch, 0-100 and 0-200. Reads at 95 and
// 150 use the live one, in whatever order they came; deleting the loser changes
// nothing for readers, deleting the winner leaves what the loser holds.
func TestDeletingTheLoserNeverHidesTheWinner(t *testing.T) {
	short, long := seg(1, 0, 99, lin(1, 0)), seg(2, 0, 199, lin(1, 0))
	inner := seg(3, 50, 120, lin(1, 50)) // A floor by start alone would lead here and end at 120.
	for _, segs := range [][]tiers.RemoteSegment{{short, long, inner}, {long, short, inner}, {inner, long, short}, {inner, short, long}} {
		x := index(t, segs...)
		reads := func(x *Index, want tiers.SegmentID, offsets ...tiers.Offset) {
			t.Helper()
			for _, o := range offsets {
				if s, ok := x.ByEpochOffset(1, o); !ok || s.ID != want {
					t.Errorf("offset %d is read from [%d,%d), %v", o, s.Base, s.End, ok)
				}
			}
		}
		reads(x, long.ID, 0, 95, 110, 121, 150, 199)
		lost := x.Unreferenced()
		if len(lost) != 2 || lost[0].ID != short.ID || lost[1].ID != inner.ID {
			t.Fatalf("unreferenced: %v", lost)
		}
		without := x
		for _, l := range lost {
			for _, st := range []tiers.SegmentState{tiers.DeleteStarted, tiers.DeleteFinished} {
				var err error
				if without, err = without.Move(l.ID, st); err != nil {
					t.Fatal(err)
				}
			}
			reads(without, long.ID, 0, 95, 110, 121, 150, 199)
		}
		back, err := x.Move(long.ID, tiers.DeleteStarted)
		if err != nil {
			t.Fatal(err)
		}
		reads(back, short.ID, 0, 49)
		reads(back, inner.ID, 100, 120)
		if _, ok := back.ByEpochOffset(1, 121); ok {
			t.Error("offset 121 is read from a deleted segment")
		}
	}
}

func TestOfEqualCopiesTheLaterIsRead(t *testing.T) {
	a, b := seg(1, 0, 99, lin(1, 0)), seg(2, 0, 99, lin(1, 0))
	a.CopierEpoch = 7 // A later leader than b's, with an earlier clock.
	for _, segs := range [][]tiers.RemoteSegment{{a, b}, {b, a}} {
		if s, _ := index(t, segs...).ByEpochOffset(1, 5); s.ID != a.ID {
			t.Errorf("read from %s", s.ID)
		}
	}
}

func TestTotalsCountWhatIsInTheLineage(t *testing.T) {
	a, b, foreign, below := seg(1, 40, 59, lin(0, 40)), seg(2, 60, 99, lin(0, 60)), seg(3, 60, 99, lin(1, 60)), seg(4, 0, 39, lin(0, 0))
	a.MaxTimestamp, b.MaxTimestamp, b.Size = 9, 5, 50
	x := index(t, a, b, foreign, below, in(seg(5, 100, 109, lin(0, 100)), tiers.CopyStarted), seg(6, 100, 209, lin(0, 100)))
	if got := x.Totals(lin(0, 0), 40, 200); got != (Totals{Segments: 2, Bytes: 150, Newest: 9}) {
		t.Fatalf("%+v", got)
	}
	if got := index(t).Totals(lin(0, 0), 0, 10); got != (Totals{Newest: -1}) {
		t.Fatalf("%+v", got)
	}
}

// R12: epochs are compared per offset. An epoch that precedes the lineage does not retain a segment
// indefinitely.
func TestWithin(t *testing.T) {
	for _, c := range []struct {
		name  string
		s     tiers.RemoteSegment
		l     tiers.Lineage
		start tiers.Offset
		end   tiers.Offset
		want  bool
	}{
		{"whole", seg(1, 0, 99, lin(1, 0, 2, 50)), lin(1, 0, 2, 50), 0, 200, true},
		{"its first epoch began earlier", seg(1, 20, 99, lin(1, 20, 2, 50)), lin(1, 0, 2, 50), 0, 200, true},
		{"its last epoch ends later", seg(1, 0, 69, lin(1, 0, 2, 50)), lin(1, 0, 2, 50, 3, 90), 0, 200, true},
		{"straddles a pruned epoch", seg(1, 0, 99, lin(1, 0, 2, 50)), lin(2, 60), 60, 200, true},
		{"another start of an epoch", seg(1, 0, 99, lin(1, 0, 2, 50)), lin(1, 0, 2, 51), 0, 200, false},
		{"an epoch too many", seg(1, 0, 99, lin(1, 0, 2, 50, 3, 60)), lin(1, 0, 2, 50), 0, 200, false},
		{"an epoch too few", seg(1, 0, 99, lin(1, 0)), lin(1, 0, 2, 50), 0, 200, false},
		{"ends behind the log", seg(1, 0, 99, lin(1, 0)), lin(1, 0), 0, 99, false},
		{"ends with the log", seg(1, 0, 99, lin(1, 0)), lin(1, 0), 0, 100, true},
		{"below the log", seg(1, 0, 49, lin(1, 0)), lin(1, 50), 50, 100, false},
	} {
		if got := Within(c.s, c.l, c.start, c.end); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// Measured on two idle cores: 122 ns to find an offset among 10,000 segments, and 0.51 ms to compute
// the range that they cover.
func BenchmarkFind(b *testing.B) {
	rows := make([]tiers.RemoteSegment, 10_000)
	for i := range rows {
		rows[i] = seg(i+1, tiers.Offset(i*1000), tiers.Offset(i*1000+999), lin(int64(i/100), int64(i*1000)))
	}
	x, err := New(partition(), 1, rows)
	if err != nil {
		b.Fatal(err)
	}
	var l tiers.Lineage
	for i := range 100 {
		l = append(l, tiers.EpochStart{Epoch: tiers.LeaderEpoch(i), Start: tiers.Offset(i * 100_000)})
	}
	truth := Truth{l, 0, 10_000_000}
	b.Run("find", func(b *testing.B) {
		b.ReportAllocs()
		o := tiers.Offset(0)
		for b.Loop() {
			if _, w := x.Find(o, truth); w != Covered {
				b.Fatal(o)
			}
			o = (o + 7_654_321) % 10_000_000
		}
	})
	b.Run("coverage", func(b *testing.B) {
		for b.Loop() {
			if x.Coverage(truth) != 10_000_000 {
				b.Fatal("hole")
			}
		}
	})
	b.Run("apply", func(b *testing.B) {
		b.ReportAllocs()
		s := in(seg(20_000, 10_000_000, 10_000_999, lin(99, 10_000_000)), tiers.CopyStarted)
		for b.Loop() {
			y, err := x.Apply(s)
			if err != nil {
				b.Fatal(err)
			}
			if _, err = y.Move(s.ID, tiers.CopyFinished); err != nil {
				b.Fatal(err)
			}
		}
	})
}
