package partition

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// purge begins a history of the partition with the same leader.
func (c *cluster) purge() {
	c.t.Helper()
	c.first.id.Gen++
	c.first.rows.gen, c.first.rows.start = c.first.id.Gen, 0
	c.elect(c.leads)
}

// produce sends a sequence from producer 7 to the leader, which must respond with want.
func (c *cluster) produce(seq int32, want tiers.Kind) {
	c.t.Helper()
	call := c.nodes[c.leads].appendFor(true, build(batch.Builder{ProducerID: 7, BaseSequence: seq}, 1000, "x"))[0]
	if tiers.KindOf(call.err) != want {
		c.t.Errorf("sequence %d to node %d: %v, want %q", seq, c.leads, call.err, want)
	}
}

// TestH10_ReplicaLearnsOfProducers: a replica that lags at a purge has nothing to copy then.
// Before it is in sync it learns what the producers send next, and may lead.
func TestH10_ReplicaLearnsOfProducers(t *testing.T) {
	for _, trimmed := range []bool{false, true} {
		c := newClusterWith(t, 3, func(w *world) { w.config.Remote = false })
		c.first.rows.inSync = []tiers.NodeID{1, 2}
		c.produce(0, 0)
		c.sync(2, 3)
		c.produce(1, 0)
		c.produce(2, 0)
		c.sync(2)
		c.purge()
		if trimmed { // what was written since the purge is gone too
			c.produce(3, 0)
			c.nodes[1].fill(1)
			c.sync(2)
			c.nodes[1].step(func(s *state) { s.logStart.deleteRecords(s, 2, make(chan logStartResult, 1)) })
			c.nodes[1].runAll()
			c.sync(2)
		}
		c.sync(3)
		c.nodes[1].runAll()
		c.elect(3)
		next := int32(3)
		if trimmed {
			next = 4
		}
		c.produce(next+1, tiers.OutOfOrderSequence) // overtook
		c.produce(next, 0)
		c.end()
	}
}

// TestH10_ReplicasAgreeOnWhatWasPurged: a batch is reported as a duplicate only once all in-sync
// replicas would do the same.
func TestH10_ReplicasAgreeOnWhatWasPurged(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	c.produce(0, 0)
	c.sync(2)
	c.produce(1, 0) // the other has not got it
	c.purge()
	c.produce(2, 0) // it is unknown here whether 1 was acknowledged to its producer
	c.produce(1, tiers.ReplicasTimedOut)
	c.sync(2)
	c.produce(1, tiers.DuplicateSequence)
	c.elect(2)
	c.sync(1)
	c.produce(1, tiers.DuplicateSequence)
	c.produce(3, 0)
}

// TestH10_ReplicasAgreeOnTwoPurges: what one replica only had of each history is known to
// all before a producer hears of it.
func TestH10_ReplicasAgreeOnTwoPurges(t *testing.T) {
	c := newCluster(t, 2)
	defer c.end()
	c.produce(0, 0)
	c.sync(2)
	c.produce(1, 0)
	c.purge()
	c.produce(2, 0)
	c.purge()
	c.produce(1, tiers.ReplicasTimedOut)
	c.sync(2)
	c.produce(1, tiers.DuplicateSequence)
	c.elect(2)
	c.produce(2, 0)
}
