package plan

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestResumeInEpoch(t *testing.T) {
	lineage := tiers.Lineage{{Epoch: 1, Start: 0}, {Epoch: 3, Start: 15}}
	seg := tiers.RemoteSegment{Base: 10, End: 20, Epochs: lineage.Slice(10, 20)}
	both := tiers.Lineage{{Epoch: 1, Start: 5}, {Epoch: 3, Start: 15}}
	for _, c := range []struct {
		name         string
		epoch        tiers.LeaderEpoch
		epochEnd, at tiers.Offset
		lineage      tiers.Lineage
		producers    bool
	}{
		{"whole segment", 3, 30, 20, both, true},
		{"discarded tail in the same epoch", 3, 18, 18, both, false},
		{"discarded later epoch", 1, 30, 15, both[:1], false},
	} {
		r := ResumeInEpoch(seg, lineage, 5, c.epoch, c.epochEnd)
		if r.At != c.at || !slices.Equal(r.Lineage(), c.lineage) || r.UsesProducersOf(seg) != c.producers {
			t.Errorf("%s: at %d, lineage %v, producers %t", c.name, r.At, r.Lineage(), r.UsesProducersOf(seg))
		}
		if truth := r.Truth(); truth.Start != 5 || truth.Bound != c.at {
			t.Errorf("%s: required range %+v", c.name, truth)
		}
	}
}
