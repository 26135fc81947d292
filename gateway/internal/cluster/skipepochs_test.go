package cluster

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/strandline-io/strandline/tiers"
)

// The database restarts in its last state or in any that led to it, which it may have been restored to before.
func TestNoHistoryReachesTheEpochsOfALaterOne(t *testing.T) {
	const lease = 10 * time.Second
	type database struct {
		State
		epoch tiers.LeaderEpoch
	}
	rapid.Check(t, func(t *rapid.T) {
		now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
		states := []database{{State: State{Nodes: []Node{{Renewed: now}}}}}
		var highest tiers.LeaderEpoch
		for range 30 {
			states = states[:len(states)-rapid.IntRange(0, len(states)-1).Draw(t, "lost")]
			d := states[len(states)-1]
			now = now.Add(lease + rapid.SampledFrom([]time.Duration{0, time.Minute, 24 * time.Hour}).Draw(t, "outage"))
			d.record.Now = now
			if d.epoch += d.skip(); d.epoch <= highest {
				t.Fatalf("the gap ends at epoch %d, but %d was assigned", d.epoch, highest)
			}
			states = append(states, d)
			for range rapid.IntRange(0, 3).Draw(t, "seconds") {
				now, d.Nodes = now.Add(time.Second), slices.Clone(d.Nodes)
				d.Nodes[0].Renewed = now
				d.epoch += tiers.LeaderEpoch(rapid.Int32Range(0, 5).Draw(t, "elections"))
				states = append(states, d)
			}
			highest = d.epoch
		}
	})
}
