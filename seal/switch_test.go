package seal

import (
	"reflect"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

// lin builds a lineage from pairs of epoch and start offset.
func lin(pairs ...int) (l tiers.Lineage) {
	for i := 0; i < len(pairs); i += 2 {
		l = append(l, tiers.EpochStart{Epoch: tiers.LeaderEpoch(pairs[i]), Start: tiers.Offset(pairs[i+1])})
	}
	return l
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %+v\nwant %+v", got, want)
	}
}

// rejects checks that a transition fails with the given kind and changes nothing.
func rejects(t *testing.T, p Partition, kind tiers.Kind, transition func(*Partition) error) {
	t.Helper()
	after := p
	equal(t, tiers.KindOf(transition(&after)), kind)
	equal(t, after, p)
}

func advance(r Proposal) func(*Partition) error {
	return func(p *Partition) error { return p.Advance(r) }
}

func phase1() Partition {
	return Partition{Phase: Phase1, Offset: 100, Epoch: 3, Lineage: lin(0, 0, 2, 80), LeaderEpoch: 3}
}

func TestSealCommit(t *testing.T) {
	p := Partition{LeaderEpoch: 2}
	rejects(t, p, tiers.InvalidRequest, advance(Proposal{To: Phase1, LeaderEpoch: 2}))
	equal(t, p.Begin(), nil)
	good := Proposal{To: Phase1, LeaderEpoch: 3, Offset: 100, Lineage: lin(0, 0, 2, 80, 3, 100)}
	rejects(t, p, tiers.FencedLeaderEpoch, advance(Proposal{To: Phase1, LeaderEpoch: 2}))
	rejects(t, p, tiers.UnknownLeaderEpoch, advance(Proposal{To: Phase1, LeaderEpoch: 4}))
	for _, bad := range []Proposal{{Offset: -1}, {Offset: 100}, {Offset: 5, Start: 6}, {Offset: 5, Lineage: lin(4, 0)}} {
		bad.To, bad.LeaderEpoch = Phase1, 3
		rejects(t, p, tiers.InvalidRequest, advance(bad))
	}
	equal(t, p.Advance(good), nil)
	equal(t, p, phase1())
	equal(t, p.FullLineage(), lin(0, 0, 2, 80, 3, 100))
	for _, late := range []func(*Partition) error{advance(good), (*Partition).Begin, (*Partition).Abort} {
		rejects(t, p, tiers.InvalidRequest, late)
	}
}

func TestObjectFirstEpochExceedsAbortMarkers(t *testing.T) {
	p := Partition{Phase: Pending, LeaderEpoch: 3}
	equal(t, p.Advance(Proposal{To: Phase1, LeaderEpoch: 3, Offset: 101, Lineage: lin(2, 0, 3, 100)}), nil)
	equal(t, [...]tiers.LeaderEpoch{p.RecordedEpoch(), p.Epoch, p.LeaderEpoch}, [...]tiers.LeaderEpoch{3, 4, 4})
}

func TestAbortAndRestart(t *testing.T) {
	p := Partition{Phase: Pending, LeaderEpoch: 3}
	_, err := p.AfterPurge(4)
	equal(t, tiers.KindOf(err), tiers.InvalidRequest)
	equal(t, p.Begin(), nil)
	equal(t, p.Abort(), nil)
	equal(t, p, Partition{LeaderEpoch: 5})
}

func TestPhase2NeedsAValidRecordedEpoch(t *testing.T) {
	p := phase1()
	p.LeaderEpoch, p.Start = 4, 99
	last := func(epoch int) Proposal {
		return Proposal{To: Phase2, LeaderEpoch: 4, Offset: 100, Lineage: lin(epoch, 99)}
	}
	for _, epoch := range []int{-2, -1, 5} {
		rejects(t, p, tiers.InvalidRequest, advance(last(epoch)))
	}
	empty := p
	empty.Start = 100
	equal(t, empty.Advance(last(-1)), nil)
	for range 2 {
		equal(t, p.Advance(last(2)), nil)
		equal(t, []any{p.Phase, p.LeaderEpoch, p.RecordedEpoch()}, []any{Phase2, tiers.LeaderEpoch(5), tiers.LeaderEpoch(2)})
	}
	rejects(t, p, tiers.FencedLeaderEpoch, advance(last(1)))
	purged, _ := p.AfterPurge(6)
	equal(t, purged, State{Phase: Native, Epoch: 6})
}

func TestResealOnlyLowersASealInPhase1(t *testing.T) {
	reseal := func(to tiers.Offset) func(*Partition) error { return func(p *Partition) error { return p.Reseal(to) } }
	p, trimmed, done := phase1(), phase1(), phase1()
	trimmed.Start, done.Phase = 95, Phase2
	rejects(t, p, tiers.InvalidRequest, reseal(100))
	rejects(t, trimmed, tiers.InvalidRequest, reseal(90))
	rejects(t, done, tiers.InvalidRequest, reseal(90))
	equal(t, p.Reseal(90), nil)
	equal(t, p.FullLineage(), lin(0, 0, 2, 80, 3, 90))
	equal(t, p.Reseal(80), nil)
	equal(t, p, Partition{Phase: Phase1, Offset: 80, Epoch: 3, Lineage: lin(0, 0), LeaderEpoch: 5})
}

func TestForcePhase2(t *testing.T) {
	p, missing := phase1(), []Range{{80, 100}}
	rejects(t, p, tiers.InvalidRequest, func(p *Partition) error { return p.ForcePhase2(missing, false) })
	equal(t, p.ForcePhase2(missing, true), nil)
	equal(t, []any{p.Phase, p.Start, p.Accepts(Range{90, 100}), p.Accepts(Range{79, 100})}, []any{Phase2, tiers.Offset(0), true, false})
	rejects(t, p, tiers.InvalidRequest, func(p *Partition) error { return p.ForcePhase2(nil, true) })
}
