package plan

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/remoteindex"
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

// The leader of epoch 1 has uploaded [0,10).
func TestDiscardedAfter(t *testing.T) {
	seg := tiers.RemoteSegment{End: 10, CopierEpoch: 1}
	for name, test := range map[string]struct {
		next      tiers.EpochStart
		before    tiers.RemoteSegment // serves the offset before next
		discarded bool
	}{
		"the same leader":               {next: tiers.EpochStart{Epoch: 1, Start: 5}},
		"a leader from its end":         {next: tiers.EpochStart{Epoch: 2, Start: 10}},
		"a leader after lost offsets":   {tiers.EpochStart{Epoch: 2, Start: 12}, tiers.RemoteSegment{}, true},
		"a leader after another upload": {tiers.EpochStart{Epoch: 2, Start: 12}, tiers.RemoteSegment{End: 12}, false},
		"a leader inside a segment":     {tiers.EpochStart{Epoch: 2, Start: 12}, tiers.RemoteSegment{End: 13}, true},
		"a leader after its own upload": {
			tiers.EpochStart{Epoch: 2, Start: 12}, tiers.RemoteSegment{End: 12, CopierEpoch: 2}, true,
		},
	} {
		find := func(tiers.Offset) (remoteindex.Piece, bool) {
			return remoteindex.Piece{Segment: test.before}, test.before.End > 0
		}
		from, discarded := DiscardedAfter(seg, tiers.Lineage{{}, test.next}, find)
		if discarded != test.discarded || discarded && from != test.next.Start {
			t.Errorf("%s: got %d, %t", name, from, discarded)
		}
	}
}
