package rebuild_test

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestRepeatedRecoveryRemembersALogWhoseSegmentsAreAllLost(t *testing.T) {
	c := newCluster(t)
	s := c.copied(c.orders(1), 0, 0, 10, tiers.Lineage{{Epoch: 0, Start: 0}})
	c.must(c.journal.Snapshot(t.Context()))
	c.must(c.bucket.Delete(t.Context(), remote.SegmentKey(s), remote.MetaKey(s)))
	for run := range 3 {
		_, rep, err := c.rebuild(rebuild.Options{InPlace: true, Recovering: true})
		c.must(err)
		if start, end := rep.Partitions[0].LogStart, rep.LostTail(s.Partition, s.Gen); start != 0 || end != 10 {
			t.Errorf("run %d: the lost offsets are [%d,%d)", run, start, end)
		}
	}
}
