package rebuild_test

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// purge ends the history of partition 0 of "orders" and publishes that.
func (c *cluster) purge() control.Topic {
	c.t.Helper()
	t := c.row()
	t, err := c.store.Purge(c.t.Context(), c.session, t.ID, map[int32]tiers.HistoryGen{0: t.Partitions[0].Gen + 1})
	c.must(err)
	c.must(c.journal.Publish(c.t.Context(), t.Rev))
	return t
}

// TestPurgedHistoryStaysGone: a rebuild brings nothing of a purged history back,
// neither records nor progress, and misses nothing of it. What is left of its
// objects goes on being deleted.
func TestPurgedHistoryStaysGone(t *testing.T) {
	c := newCluster(t)
	topic := c.orders(1)
	part := tiers.PartitionID{Topic: topic.ID}
	old := c.copied(topic, 0, 0, 10, tiers.Lineage{{Epoch: 0, Start: 0}})
	stray := c.segment(topic, 0, 10, 15, tiers.Lineage{{Epoch: 0, Start: 0}}) // its copy never finished
	c.must(c.store.CommitOffsets(t.Context(), c.session, []control.OffsetCommit{{Group: "g", Partition: part, Gen: 1, Offset: 9, Epoch: tiers.NoEpoch}}))
	c.must(c.journal.Snapshot(t.Context())) // which knows of no purge
	topic = c.purge()
	epoch := topic.Partitions[0].Epoch
	kept := c.copied(topic, 0, 0, 3, tiers.Lineage{{Epoch: epoch, Start: 0}})
	st, rep, err := c.rebuild(rebuild.Options{})
	c.must(err)
	p := st.Topics[0].Partitions[0]
	if p.Gen != 2 || p.Epoch <= epoch || p.FirstEpoch != epoch || p.LogStart != 0 {
		t.Errorf("partition %+v", p)
	}
	if len(st.Offsets) != 0 {
		t.Errorf("progress %+v", st.Offsets)
	}
	states := map[tiers.SegmentID]tiers.SegmentState{}
	for _, s := range st.Segments {
		states[s.ID] = s.State
	}
	if len(states) != 2 || states[old.ID] != tiers.DeleteStarted || states[kept.ID] != tiers.CopyFinished {
		t.Errorf("rows %v", states)
	}
	if got := rep.Partitions[0]; got.LogEnd != 3 || len(got.Gaps) != 0 || len(got.Problems) != 0 {
		t.Errorf("report %+v", got)
	}
	if len(rep.Orphans) != 1 || rep.Orphans[0].Key != remote.SegmentKey(stray) || !strings.Contains(rep.Orphans[0].Why, "predates a purge") {
		t.Errorf("orphans %+v", rep.Orphans)
	}
}

// TestPurgeThatTheJournalLost: if a partition has two histories in the bucket, the newer one wins,
// even if the purge's change is corrupt.
func TestPurgeThatTheJournalLost(t *testing.T) {
	c := newCluster(t)
	topic := c.orders(1)
	c.copied(topic, 0, 0, 10, tiers.Lineage{{Epoch: 0, Start: 0}})
	c.must(c.journal.Snapshot(t.Context()))
	topic = c.purge()
	c.copied(topic, 0, 0, 3, tiers.Lineage{{Epoch: topic.Partitions[0].Epoch, Start: 0}})
	changes := c.bucket.Keys("cluster/change/")
	_, err := c.bucket.Put(t.Context(), changes[len(changes)-1], remote.BytesBody([]byte("damaged")), remote.PutOptions{})
	c.must(err)
	st, rep, err := c.rebuild(rebuild.Options{})
	c.must(err)
	if p := st.Topics[0].Partitions[0]; p.Gen != 2 || rep.Partitions[0].LogEnd != 3 {
		t.Errorf("partition %+v ends at %d", p, rep.Partitions[0].LogEnd)
	}
}
