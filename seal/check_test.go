package seal

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

// sealed is a partition in phase 2 with seal 100.
func sealed(epoch tiers.LeaderEpoch, recorded ...int) State {
	return State{Phase: Phase2, Offset: 100, Epoch: epoch, Lineage: lin(recorded...)}
}

func replica(end tiers.Offset, lineage ...int) Replica {
	return Replica{Lineage: lin(lineage...), LogStart: tiers.Offset(lineage[1]), LogEnd: end}
}

func keeps(t *testing.T, s State, r Replica, want bool) {
	t.Helper()
	if err := s.Check(r); (err == nil) != want {
		t.Errorf("%+v: %v, want keep=%t", r, err, want)
	}
}

// The lineage alone decides, so evicted segments cannot hide a divergence.
func TestEvictedSegmentsCannotHideADivergence(t *testing.T) {
	s, r := sealed(3, 0, 0, 2, 80), replica(100, 0, 0, 1, 80)
	keeps(t, s, r, false)
	equal(t, s.Divergence(r), 80)
}

func TestLastClassicRecordMustHaveTheRecordedEpoch(t *testing.T) {
	s := sealed(3, 0, 0, 2, 80)
	keeps(t, s, replica(100, 2, 99), true)
	keeps(t, s, replica(100, 1, 99), false)
	keeps(t, s, replica(100, 1, 100), true) // no record below the seal
	equal(t, []bool{s.Validates(0, 100, 2), s.Validates(0, 100, 1), s.Validates(0, 100, -1), s.Validates(0, 99, 2), s.Validates(100, 100, -1)}, []bool{true, false, false, false, true})
}

func TestClassicTailBeyondTheSealIsNotKept(t *testing.T) {
	s, tail, r := sealed(5, 2, 0), replica(120, 2, 0, 3, 100), replica(100, 2, 0)
	keeps(t, s, tail, false)
	for _, r.RemoteEnd = range []tiers.Offset{120, 101, 100} {
		keeps(t, s, r, r.RemoteEnd == 100)
	}
	r.Future = &tail
	keeps(t, s, r, false)
}

func TestDiscardedTailBeforeObjectFirstRecordsIsNotKept(t *testing.T) {
	keeps(t, sealed(4, 2, 50), replica(140, 2, 50, 3, 100, 4, 120), false)
}

func TestFutureLogMustMatchTheSealToo(t *testing.T) {
	r := replica(100, 0, 0, 2, 80)
	for i, future := range []Replica{{}, replica(90, 0, 0, 2, 80), replica(120, 0, 0, 2, 80), replica(90, 0, 0, 1, 80)} {
		r.Future = &future
		keeps(t, sealed(3, 0, 0, 2, 80), r, i < 2)
	}
}

func TestShortReplicaOfTheSameLineageIsKept(t *testing.T) {
	keeps(t, sealed(3, 0, 0, 2, 80), replica(70, 0, 0), true)
}
