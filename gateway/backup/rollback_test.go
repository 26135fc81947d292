package backup

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestSourceNeedsTheNewestRecordsOfTheRound(t *testing.T) {
	needed := map[string]bool{"cluster/snapshot/1": false, "wal/data/a": true, "wal/data/b": true}
	facts := map[string][]byte{}
	for i, c := range []struct {
		partition       int32
		base, end       tiers.Offset
		epoch           tiers.LeaderEpoch
		corrupt, needed bool
	}{
		{partition: 0, base: 0, end: 5},
		{partition: 0, base: 5, end: 9, needed: true},
		// An unclean election has discarded the segment with the highest base offset.
		{partition: 1, base: 0, end: 3},
		{partition: 1, base: 3, end: 4, epoch: 1, needed: true},
		{partition: 1, base: 5, end: 9},
		{partition: 2, base: 0, end: 5, corrupt: true, needed: true},
		{partition: 2, base: 5, end: 9, needed: true},
	} {
		s := tiers.RemoteSegment{
			ID: tiers.SegmentID{byte(i + 1)}, Partition: tiers.PartitionID{Topic: tiers.TopicID{1}, Index: c.partition},
			Base: c.base, End: c.end, CopierEpoch: c.epoch, Epochs: tiers.Lineage{{Epoch: c.epoch, Start: c.base}},
		}
		needed[remote.SegmentKey(s)], needed[remote.MetaKey(s)] = c.needed, c.needed
		if !c.corrupt {
			facts[remote.MetaKey(s)] = encodeFacts(&rebuild.SegmentFacts{Segment: s})
		}
	}
	var round list
	for key := range needed {
		round = merge(round, list{{Key: key, Facts: facts[key]}})
	}
	for key, want := range needed {
		others := round.without(func(e *entry) bool { return e.Key == key })
		for how, a := range map[string]*attempt{
			"deleted": {objects: others}, "kept": {objects: round, lost: []string{key}},
			"spare": {objects: merge(others, list{{Key: key, Spare: true}})},
		} {
			if got := !a.hasNewestRecordsOf(round); got != want {
				t.Errorf("%s is %s: refused is %t", key, how, got)
			}
		}
	}
}
