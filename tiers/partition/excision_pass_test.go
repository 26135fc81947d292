package partition

import (
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestRankedTombstoneWaitsForTheLastRound(t *testing.T) {
	// The header of "@n" is -n, so the two orders are opposite.
	for name, c := range map[string]struct {
		survivor        func(*Compaction)
		tombstone, late string
	}{
		"timestamp": {func(c *Compaction) { c.ByTimestamp = true }, "a@9", "a=2@2"},
		"header":    {func(c *Compaction) { c.ByHeader = "version" }, "a@2", "a=2@9"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplicatedTable(t, false, false)
			r.mapBytes = 2 * mapBytesPerExcised
			r.configure(c.survivor)
			r.failOver(1, 0)
			r.write(c.tombstone + " |")
			r.compact(1) // stamps the delete horizon
			var live []tiers.Offset
			for key := range tiers.Offset(30) { // more keys than one round can map
				r.write(fmt.Sprint(key, "=1@5"))
				live = append(live, key+1)
			}
			r.write(c.late + " | newest=1@5")
			r.compact(1)
			r.wantOnDisks(append(live, 32)...)
		})
	}
}

// journal records the errors of the passes that a node reports to its policy journal.
type journal struct {
	CompactionPolicies
	entries []error
}

func (j *journal) NoteCompaction(_ tiers.TopicPartition, _ Compaction, r CompactionResult) {
	j.entries = append(j.entries, r.Err)
}

func TestFollowerJournalsOnlyFailedPasses(t *testing.T) {
	r := newReplicatedTable(t, false, true)
	r.write("a=1 a=2 b=erase |")
	r.nodes[2].roll()
	journals := map[tiers.NodeID]*journal{}
	for n, m := range r.nodes {
		journals[n] = &journal{CompactionPolicies: m.deps.Cleaner.Policies}
		m.s.cleaner.deps.Policies = journals[n]
	}
	follower := r.nodes[2]
	follower.s.config.Compaction.MaxDropPercent = 10
	failure := follower.compact().Err
	follower.s.config.Compaction.MaxDropPercent = 100
	for _, n := range []tiers.NodeID{2, 1} {
		if res := r.nodes[n].compact(); res.Err != nil || res.End == 0 {
			t.Fatalf("node %d: %+v", n, res)
		}
	}
	if got := journals[2].entries; failure == nil || !slices.Equal(got, []error{failure}) {
		t.Errorf("the follower's journal has %v, want only the failure %v", got, failure)
	}
	if got := journals[1].entries; !slices.Equal(got, []error{nil}) {
		t.Errorf("the leader's journal has %v, want one successful pass", got)
	}
}
