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
		states := []database{{Nodes: []Node{{Renewed: now}}}}
		var highest tiers.LeaderEpoch
		for range 30 {
			states = states[:len(states)-rapid.IntRange(0, len(states)-1).Draw(t, "lost")]
			d := states[len(states)-1]
			now = now.Add(lease + rapid.SampledFrom([]time.Duration{0, time.Minute, 24 * time.Hour}).Draw(t, "outage"))
			d.record.Now = now
			d.epoch += d.epochGap()
			d.record.SkippedAt = now
			if d.epoch <= highest {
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

func TestNoGapHidesTheEpochsOfAnEarlierRelease(t *testing.T) {
	old := func(status Status) Node { return Node{Process: "id/level-4", Status: status} }
	upgraded := Node{ID: 1, Process: newProcessID(), Status: Online}
	for name, c := range map[string]struct {
		nodes []Node
		skips bool
	}{
		"before the upgrade":    {[]Node{old(Offline)}, false},
		"during the upgrade":    {[]Node{old(Online), upgraded}, false},
		"beside a retired node": {[]Node{old(Offline), upgraded}, true},
	} {
		if s := (State{Nodes: c.nodes}); s.maySkip() != c.skips {
			t.Errorf("%s: a gap is allowed: %t", name, !c.skips)
		}
	}
}
