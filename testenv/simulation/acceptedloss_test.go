package simulation

// The last in-sync replica loses records that an out-of-sync replica still has.

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

// loseSealedLog leaves b down with all classic records, [0,80), and a as the leader in phase 1 with only [0,kept).
func (c nodePair) loseSealedLog(kept tiers.Offset) {
	release := c.holdPuts("topics/")
	c.switchTo(seal.Phase1)
	c.leaveAlone(c.a)
	c.write("WAL", 80, 90)
	c.crashNodes(c.a)
	release()
	if kept == 0 {
		c.wipeNodes(c.a)
	} else {
		c.layLog(c.a, c.p, replicaLog{c.p.row().Seal.Lineage, kept})
	}
	c.startNodes(c.a)
	c.retry("the report of the loss", func() error { return containing(c.status(c.a).Cause, fmt.Sprintf("[%d,80)", kept)) })
}

func TestReplicaWithAllClassicRecordsCompletesTheSwitch(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.loseSealedLog(0)
		c.startNodes(c.b)
		c.awaitPhase(seal.Phase2)
		c.awaitInSync(c.p, c.a, c.b)
		c.elect(c.p, c.a)
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 80, 90))
		c.equal(c.log.tail(1, "unclean leader election"), "")
	})
}

func TestReturningReplicaSkipsAnAcceptedLoss(t *testing.T) {
	for _, kept := range []tiers.Offset{0, 60} {
		t.Run(fmt.Sprint("kept=", kept), func(t *testing.T) {
			pairScenario(t, func(c nodePair) {
				c.loseSealedLog(kept)
				c.must(c.a.admin().Reopen(c.ctx, "t", 0, true))
				c.awaitPhase(seal.Phase2)
				c.wantSameRecordsFromB(int(kept) + 10)
			})
		})
	}
}

// wantSameRecordsFromB starts b, and checks that it serves the n records that a serves.
func (c nodePair) wantSameRecordsFromB(n int) {
	served := c.consume(c.p, n)
	c.startNodes(c.b)
	c.awaitInSync(c.p, c.a, c.b)
	c.elect(c.p, c.b)
	c.wantRecords(c.p, served)
}

// acceptClassicLoss leaves b down with the offsets [0,80), and a as the leader with [0,60) and [100,110).
func (c nodePair) acceptClassicLoss() {
	c.leaveAlone(c.a)
	c.write("A", 80, 100)
	c.stopNodes(c.a)
	c.a.resizeSegment(func(int64) int64 { return 6 * int64(len(tenBy("both"))) })
	c.startNodes(c.a)
	c.must(c.a.admin().Reopen(c.ctx, "t", 0, true))
	c.write("A", 100, 110)
}

func TestReturningClassicReplicaSkipsAnAcceptedLoss(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.acceptClassicLoss()
		c.uploadAll(c.p, 110)
		at := owner.ReadRequest{From: 60, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch}
		located := checked(c.replica(c.a).Locate(c.ctx, at))(c.world)
		c.require(!located.InReplica, "a follower may serve the gap from its disk")
		c.wantSameRecordsFromB(70)

		// b's active segment begins at 0, and its upload must not replace the gap.
		c.write("B", 110, 120)
		c.uploadAll(c.p, 120)
		c.wantRecords(c.p, written("both", 0, 60), written("A", 100, 110), written("B", 110, 120))

		// If b evicted the segment, disabling remote storage would cost it the other records too.
		c.sleep(10 * time.Minute)
		c.equal(c.replica(c.b).View().LocalLogStart, 0)
	})
}

func TestRecordsThatAReplicaUploadsBeforeTheGapStay(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		release := c.holdPuts("topics/")
		c.acceptClassicLoss()
		c.startNodes(c.b)
		c.elect(c.p, c.b)
		release()
		c.uploadAll(c.p, 110)
		for _, leader := range []*machine{c.b, c.a} {
			c.elect(c.p, leader)
			c.wantRecords(c.p, written("both", 0, 80), written("A", 100, 110))
		}
	})
}
