package local

import (
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Releases up to 0.6.0 have written an offset delta of 0.
func TestOutcomeKeepsTheEpochOfItsMarker(t *testing.T) {
	for delta, want := range map[int32]Outcome{
		0: {ProducerID: 7, Commit: true, Marker: 5},
		1: {ProducerID: 7, Commit: true, Marker: 5, HasEpoch: true},
		4: {ProducerID: 7, Commit: true, Marker: 5, Epoch: 3, HasEpoch: true},
	} {
		stored := encodeSnapshot([]snapshotEntry{
			{id: 7, lastSequence: outcomeCommit, lastOffset: 5, offsetDelta: delta, txnFirst: tiers.NoOffset},
			{id: 7, lastOffset: 2, txnFirst: 2},
		})
		p, err := LoadProducers("", stored, time.Time{})
		must(t, err)
		if got := p.Outcomes(); !slices.Equal(got, []Outcome{want}) {
			t.Errorf("with the offset delta %d, the outcomes are %+v, want %+v", delta, got, want)
		}
		p.Decide([]Outcome{want})
		if !slices.Equal(p.Snapshot(), stored) {
			t.Errorf("%+v is stored as %x, want %x", want, p.Snapshot(), stored)
		}
	}
}
