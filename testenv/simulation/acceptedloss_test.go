package simulation

// The last in-sync replica loses records that an out-of-sync replica still has.

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

// loseSealedLog leaves b down with all classic records, [0,80), and a as the leader in phase 1 with only [0,kept).
func (c nodePair) loseSealedLog(kept tiers.Offset) {
	release := c.holdPuts("topics/")
	c.switchTo(seal.Phase1)
	c.leaveAlone(c.a)
	c.write("WAL", 80, 90)
	c.crashBeforeUpload(release)
	if kept == 0 {
		c.wipeNodes(c.a)
	} else {
		c.layLog(c.a, c.p, replicaLog{c.p.row().Seal.Lineage, kept})
	}
	c.startNodes(c.a)
	lost := fmt.Sprintf("[%d,80)", kept)
	c.retry("the report of the loss", func() error { return containing(c.status(c.a).Cause, lost) })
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

// The leader looks for such a replica every second, and the request can arrive at any point of that second.
func TestAcceptingALossPrefersAReplicaWithTheRecords(t *testing.T) {
	for delay := time.Duration(0); delay < time.Second; delay += 400 * time.Millisecond {
		pairScenario(t, func(c nodePair) {
			c.loseSealedLog(0)
			c.sleep(delay)
			c.startNodes(c.b)
			c.retry("the request", func() error { return c.a.admin().Reopen(c.ctx, "t", 0, true) })
			c.awaitPhase(seal.Phase2)
			c.wantRecords(c.p, written("both", 0, 80), written("WAL", 80, 90))
		})
	}
}

func TestAcceptingALossWaitsForAReplicaThatIsOpening(t *testing.T) {
	var hook atomic.Pointer[func() error]
	pairScenarioWith(t, hookOpens(2, &hook), func(c nodePair) {
		c.loseSealedLog(0)
		hook.Store(new(func() error { c.sleep(time.Minute); return c.ctx.Err() }))
		c.startNodes(c.b)
		c.rejected(c.a.admin().Reopen(c.ctx, "t", 0, true), "node 2 is still opening")
		hook.Store(nil)
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 80, 90))
	})
}

// The leader's last attempt has failed before it could notice that it lacks records.
func TestAcceptingALossFirstOpensThePartitionAgain(t *testing.T) {
	var hook atomic.Pointer[func() error]
	pairScenarioWith(t, hookOpens(1, &hook), func(c nodePair) {
		c.loseSealedLog(0)
		hook.Store(new(func() error { return errors.New("another fault") }))
		c.rejected(c.a.admin().Reopen(c.ctx, "t", 0, false), "another fault")
		c.startNodes(c.b)
		hook.Store(nil)
		c.retry("the request", func() error { return c.a.admin().Reopen(c.ctx, "t", 0, true) })
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 80, 90))
	})
}

// openHook is a disk that calls a function before it opens a file of a log.
type openHook struct {
	fsys.FS
	hook *atomic.Pointer[func() error]
}

func hookOpens(node int32, hook *atomic.Pointer[func() error]) func(*machine, *gateway.Deps) {
	return func(m *machine, d *gateway.Deps) {
		if m.id == node {
			d.FS = openHook{d.FS, hook}
		}
	}
}

func (h openHook) OpenFile(name string, flag int, perm fs.FileMode) (fsys.File, error) {
	if hook := h.hook.Load(); hook != nil && strings.Contains(name, "/h1/") {
		if err := (*hook)(); err != nil {
			return nil, err
		}
	}
	return h.FS.OpenFile(name, flag, perm)
}

func TestReturningReplicaSkipsAnAcceptedLoss(t *testing.T) {
	for _, kept := range []tiers.Offset{0, 60} {
		t.Run(fmt.Sprint("kept=", kept), func(t *testing.T) {
			pairScenario(t, func(c nodePair) {
				c.loseSealedLog(kept)
				c.must(c.a.admin().Reopen(c.ctx, "t", 0, true))
				c.awaitPhase(seal.Phase2)
				c.wantFromB(written("both", 0, int64(kept)), written("WAL", 80, 90))
			})
		})
	}
}

// wantFromB starts b, and checks what it serves as the leader.
func (c nodePair) wantFromB(runs ...[]string) {
	c.startNodes(c.b)
	c.awaitInSync(c.p, c.a, c.b)
	c.elect(c.p, c.b)
	c.wantRecords(c.p, runs...)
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
		c.forgetLosses()
		c.uploadAll(c.p, 110)
		at := owner.ReadRequest{From: 60, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch}
		located := checked(c.replica(c.a).Locate(c.ctx, at))(c.world)
		c.require(!located.InReplica, "a follower may serve the gap from its disk")
		c.wantFromB(written("both", 0, 60), written("A", 100, 110))

		// b's active segment begins at 0, and its upload must not replace the gap.
		c.write("B", 110, 120)
		c.uploadAll(c.p, 120)
		c.wantRecords(c.p, written("both", 0, 60), written("A", 100, 110), written("B", 110, 120))

		// b keeps its segment, because an older leader would not copy it back when remote storage is disabled.
		c.sleep(10 * time.Minute)
		c.equal(c.replica(c.b).View().LocalLogStart, 0)
	})
}

func TestReturningReplicaSkipsAnAcceptedLossThatIsNotUploaded(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		defer c.holdPuts("topics/")()
		c.acceptClassicLoss()
		c.wantFromB(written("both", 0, 60), written("A", 100, 110))
	})
}

func TestRecordsBelowAGapAreServedFromDisk(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.acceptClassicLoss()
		c.forgetLosses()
		c.uploadAll(c.p, 110)
		c.wantFromB(written("both", 0, 60), written("A", 100, 110))
		first := owner.ReadRequest{CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1 << 20}
		got := checked(c.replica(c.b).Read(c.ctx, first))(c.world)
		c.equal(got.Remote, false)
		c.equal(len(got.Records), 6*len(tenBy("both")))
	})
}

// A compacted topic uploads only what the bucket lacks, which here is a part of one empty batch.
func TestUploadsContinueInsideAGap(t *testing.T) {
	for _, cleanup := range []string{"delete", "compact"} {
		t.Run(cleanup, func(t *testing.T) {
			pairScenario(t, func(c nodePair) {
				release := c.holdPuts("topics/")
				c.must(c.replica(c.b).Roll(c.ctx))
				c.acceptClassicLoss()
				c.forgetLosses()
				c.startNodes(c.b)
				c.elect(c.p, c.b)
				release()
				c.awaitEqual("b's upload", func() any { return c.replica(c.b).View().RemoteEnd }, 80)
				c.must(c.b.configure(c.p, settings{"cleanup.policy": cleanup, "min.compaction.lag.ms": "86400000"}))
				c.elect(c.p, c.a)
				c.uploadAll(c.p, 110)
			})
		})
	}
}

func TestEraseCoversLostRecordsThatAReplicaStillHas(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		const ana, bob = `{"id":"ana"}`, `{"id":"bob"}`
		p := w.createOn("t", settings{"file.delete.delay.ms": "0", "min.insync.replicas": "1"}, a, b)
		w.produce(p, bob, ana)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.stopNodes(a)
		a.resizeSegment(shortenings["short"])
		w.startNodes(a)
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		w.produce(p, bob)
		w.forgetLosses()
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		w.equal(w.awaitReceipt(eraseAna(w, c), admin.EraseReceipt.Ended).State, admin.EraseComplete)
		w.wantNowhere(`"ana"`)

		// b has evicted the other records too, and must get them back before the bucket's copies go.
		w.must(a.configure(p, settings{"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}))
		w.await("the deletion", func() bool { return len(w.bucket.Keys("topics/")) == 0 })
		w.elect(p, b)
		w.wantRecords(p, atOffsets(0, bob), atOffsets(2, bob))
	})
}
