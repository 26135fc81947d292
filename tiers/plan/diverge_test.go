package plan

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/tiers"
)

// replica is a log as far as epochs go: the epoch of each record.
type replica struct {
	start   tiers.Offset
	records []tiers.LeaderEpoch
}

func (r replica) end() tiers.Offset { return r.start + tiers.Offset(len(r.records)) }

func (r replica) lineage() (l tiers.Lineage) {
	for i, e := range r.records {
		if e != l.Last() {
			l = append(l, tiers.EpochStart{Epoch: e, Start: r.start + tiers.Offset(i)})
		}
	}
	return l
}

// made is a log that ends at end with that lineage.
func made(end tiers.Offset, pairs ...int64) replica {
	l := lin(pairs...)
	r := replica{start: l[0].Start}
	for o := r.start; o < end; o++ {
		r.records = append(r.records, l.EpochFor(o))
	}
	return r
}

// round is one fetch of a follower at a leader that was elected in an epoch (T6): it
// reports what was cut to, or that the log was taken as it is and went on to the
// leader's end.
func (r *replica) round(leader replica, epoch tiers.LeaderEpoch) (cut tiers.Offset, diverged bool, err error) {
	f := FetchFacts{LogStart: leader.start, LocalLogStart: leader.start, HighWatermark: leader.end(), LogEnd: leader.end()}
	f.Lineage = leader.lineage().Assign(epoch, leader.end())
	p, err := Fetch(f, FetchAsk{Offset: r.end(), LeaderEpoch: tiers.NoEpoch, LastEpoch: r.lineage().EpochFor(r.end() - 1), Replica: true})
	if err != nil {
		return 0, false, err
	}
	if p.Source != Diverging {
		r.records = append(r.records, leader.records[r.end()-leader.start:]...)
		return r.end(), false, nil
	}
	to, err := Cut(r.lineage(), r.end(), Divergence{p.Epoch, p.End})
	if err != nil {
		return 0, true, err
	}
	r.records = r.records[:max(to-r.start, 0)]
	return to, true, nil
}

func TestCutVectors(t *testing.T) {
	b := made(12, 1, 0, 3, 10)
	for name, c := range map[string]struct {
		leader, follower replica
		cuts             []tiers.Offset
	}{
		"one discarded epoch":  {b, made(10, 1, 0, 2, 8), []tiers.Offset{8}},
		"shorter replica":      {b, made(10, 1, 0), nil},
		"two truncations":      {made(12, 1, 0, 3, 4, 6, 10), made(9, 1, 0, 2, 4, 4, 6, 5, 8), []tiers.Offset{6, 4}},
		"two discarded epochs": {made(9, 1, 0, 4, 5), made(8, 1, 0, 2, 3, 3, 6), []tiers.Offset{3}},
		"no common epoch":      {made(8, 2, 0, 4, 6), made(4, 3, 0), []tiers.Offset{0}},
	} {
		t.Run(name, func(t *testing.T) {
			f := replica{c.follower.start, append([]tiers.LeaderEpoch(nil), c.follower.records...)}
			for _, want := range c.cuts {
				if cut, diverged, err := f.round(c.leader, c.leader.lineage().Last()); err != nil || !diverged || cut != want {
					t.Fatalf("cut at %d (diverged: %v, %v), want %d", cut, diverged, err, want)
				}
			}
			if _, diverged, err := f.round(c.leader, c.leader.lineage().Last()); err != nil || diverged {
				t.Fatalf("the next fetch diverges (%v): %s", err, f.lineage())
			}
			if got, want := f.lineage().String(), c.leader.lineage().String(); got != want || f.end() != c.leader.end() {
				t.Errorf("lineage %s up to %d, want %s", got, f.end(), want)
			}
		})
	}
}

// A follower that claims an epoch which is not that of its own last record
// keeps records that the leader does not have.
func TestWrongEpochIsNotSeen(t *testing.T) {
	b := made(12, 1, 0, 3, 10)
	f := FetchFacts{HighWatermark: 12, LogEnd: 12, Lineage: b.lineage()}
	p, err := Fetch(f, FetchAsk{Offset: 10, LeaderEpoch: tiers.NoEpoch, LastEpoch: 3, Replica: true})
	if err != nil || p.Source != Local {
		t.Fatalf("%+v, %v", p, err)
	}
}

// A response with only a truncation offset, equal to the follower's own end, is an error
// instead of an endless loop (T4).
func TestNoProgressIsAnError(t *testing.T) {
	l := lin(1, 0, 2, 8)
	for _, d := range []Divergence{{2, 10}, {2, 11}, {3, 10}} {
		if to, err := Cut(l, 10, d); tiers.KindOf(err) != tiers.Conflict || to != 10 {
			t.Errorf("%+v: cut at %d, %v", d, to, err)
		}
	}
	if to, err := Cut(nil, 10, Divergence{2, 4}); to != 4 || err != nil {
		t.Errorf("without a lineage: cut at %d, %v", to, err)
	}
}

// TestReplicasConverge: whatever two to five replicas have written in epochs of
// which each had one leader, a follower comes to the leader's log in as many rounds
// as it has epochs, and no record that both hold is ever cut.
func TestReplicasConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		logs := make([]replica, rapid.IntRange(2, 5).Draw(t, "replicas"))
		for epoch := range tiers.LeaderEpoch(rapid.IntRange(1, 12).Draw(t, "epochs")) {
			leads := rapid.IntRange(0, len(logs)-1).Draw(t, "leader")
			n := rapid.IntRange(0, 4).Draw(t, "records")
			for range n {
				logs[leads].records = append(logs[leads].records, epoch)
			}
			for i := range logs { // some follow, as far as they come
				if i != leads && rapid.Bool().Draw(t, "follows") {
					for range rapid.IntRange(0, 2).Draw(t, "rounds") {
						follow(t, &logs[i], logs[leads], epoch)
					}
				}
			}
		}
		leader := logs[0]
		for _, f := range logs[1:] {
			rounds := len(f.lineage()) + 1
			for f.lineage().String() != leader.lineage().String() || f.end() != leader.end() {
				if rounds--; rounds < 0 {
					t.Fatalf("no end: %s up to %d, the leader has %s up to %d", f.lineage(), f.end(), leader.lineage(), leader.end())
				}
				follow(t, &f, leader, 12)
			}
		}
	})
}

// follow is a round that must not cut what both have.
func follow(t *rapid.T, f *replica, leader replica, epoch tiers.LeaderEpoch) {
	common := tiers.Offset(0)
	for common < min(f.end(), leader.end()) && f.records[common] == leader.records[common] {
		common++
	}
	had := f.end()
	cut, diverged, err := f.round(leader, epoch)
	if err != nil {
		t.Fatalf("%s up to %d at %s up to %d: %v", f.lineage(), had, leader.lineage(), leader.end(), err)
	}
	if diverged && cut < common {
		t.Fatalf("cut at %d, %d records are the same", cut, common)
	}
}
