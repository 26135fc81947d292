package local

import (
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Releases up to 0.6.0 have written an offset delta of 0.
func TestOutcomeKeepsTheEpochOfItsMarker(t *testing.T) {
	for delta, want := range map[int32]tiers.LeaderEpoch{0: tiers.NoEpoch, 1: 0, 4: 3} {
		stored := encodeSnapshot([]snapshotEntry{
			{id: 7, lastSequence: outcomeCommit, lastOffset: 5, offsetDelta: delta, txnFirst: tiers.NoOffset},
			{id: 7, lastOffset: 2, txnFirst: 2},
		})
		p, err := LoadProducers("", stored, time.Time{})
		must(t, err)
		if got := p.MarkerEpoch(p.Outcomes()[0]); got != want {
			t.Errorf("with the offset delta %d, the epoch is %d, want %d", delta, got, want)
		}
		p.byID[7].outcome = marker{}.outcomeAt(5, want)
		if !slices.Equal(p.Snapshot(), stored) {
			t.Errorf("epoch %d is stored as %x, want %x", want, p.Snapshot(), stored)
		}
	}
}
