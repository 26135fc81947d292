package plan

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/tiers"
)

// The log has undone a trim to offset 50.
func TestOnlyADifferenceBelowACommonEpochCorrectsALog(t *testing.T) {
	own := epochsAt(1, 0, 3, 20, 5, 40, 7, 70)
	replica := func(epochs ...int) EpochWitness { return EpochWitness{Lineage: epochsAt(epochs...), Node: 2} }
	confirmed := func(localStart tiers.Offset, epochs ...int) EpochWitness {
		return EpochWitness{Lineage: epochsAt(epochs...), LocalStart: localStart, Confirmed: true, Node: 3}
	}
	const unchanged, disputed = "{1:0, 3:20, 5:40, 7:70} []", "{5:40, 7:70} [2]"
	for name, c := range map[string]struct {
		others []EpochWitness
		silent []tiers.NodeID
		want   string
	}{
		"the same log":                 {[]EpochWitness{{Lineage: own}, {}}, nil, unchanged},
		"a log that diverges later":    {[]EpochWitness{replica(1, 0, 3, 20, 4, 30)}, nil, unchanged},
		"a log that knows less":        {[]EpochWitness{confirmed(45, 5, 45, 7, 70)}, nil, unchanged},
		"a later start of an epoch":    {[]EpochWitness{confirmed(0, 1, 0, 3, 20, 5, 45)}, nil, unchanged},
		"a difference beyond the trim": {[]EpochWitness{replica(1, 0, 3, 20, 5, 40, 7, 60)}, nil, unchanged},
		"a guess of the first epoch":   {[]EpochWitness{confirmed(45, 5, 0)}, nil, unchanged},
		"an earlier start of an epoch": {[]EpochWitness{replica(1, 0, 3, 20, 5, 30)}, nil, "{1:0, 3:20, 5:30, 7:70} []"},
		"an upload of the middle":      {[]EpochWitness{confirmed(0, 5, 35)}, nil, "{1:0, 3:20, 5:35, 7:70} []"},
		"an earlier epoch":             {[]EpochWitness{replica(1, 0, 5, 40)}, nil, disputed},
		"a later epoch":                {[]EpochWitness{replica(1, 0, 4, 10, 5, 40)}, nil, disputed},
		"a confirmed earlier epoch":    {[]EpochWitness{confirmed(0, 1, 0, 5, 40)}, nil, "{1:0, 5:40, 7:70} []"},
		"a confirmed later epoch": {
			[]EpochWitness{confirmed(40, 1, 0, 4, 10, 5, 40)}, nil, "{1:0, 4:10, 5:40, 7:70} []",
		},
		"a guess of the earlier epoch": {[]EpochWitness{confirmed(40, 1, 0, 5, 40)}, nil, unchanged},
		"a dispute that a third copy decides": {
			[]EpochWitness{confirmed(0, 1, 0, 5, 40), replica(1, 0, 4, 10, 5, 40)}, nil, "{1:0, 5:40, 7:70} [2]",
		},
		"a silent replica": {[]EpochWitness{{Lineage: own}}, []tiers.NodeID{2}, disputed},
		"a silent replica and a confirmed one": {
			[]EpochWitness{{Lineage: own, Confirmed: true}}, []tiers.NodeID{2}, "{1:0, 3:20, 5:40, 7:70} [2]",
		},
	} {
		if got := fmt.Sprint(ProveEpochs(own, 50, c.others, c.silent)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// A lineage that is invalid, or that changes an epoch above the trim, would discard acknowledged records.
func TestProofChangesNoEpochAboveTheTrim(t *testing.T) {
	witnesses := rapid.Custom(func(t *rapid.T) EpochWitness {
		return EpochWitness{
			Lineage: anyLineages.Draw(t, "lineage"), Confirmed: rapid.Bool().Draw(t, "confirmed"),
			LocalStart: tiers.Offset(rapid.IntRange(0, 24).Draw(t, "local start")),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		own := anyLineages.Draw(t, "own")
		below := own[0].Start + tiers.Offset(rapid.IntRange(0, 24).Draw(t, "trimmed"))
		silent := make([]tiers.NodeID, rapid.IntRange(0, 1).Draw(t, "silent"))
		got, _ := ProveEpochs(own, below, rapid.SliceOfN(witnesses, 0, 3).Draw(t, "others"), silent)
		if got.Valid() != nil || !slices.Equal(got.TruncateStart(below), own.TruncateStart(below)) {
			t.Fatalf("got %s from %s", got, own)
		}
	})
}
