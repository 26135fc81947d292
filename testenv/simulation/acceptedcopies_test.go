package simulation

// What becomes of the other replicas' copies when the leader gives up records.

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/testenv/internal/memnet"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
)

const (
	anaRecord = `{"id":"ana"}`
	bobRecord = `{"id":"bob"}`
)

// corruptObject damages a value in the objects under a prefix.
func (w *world) corruptObject(prefix, value string) {
	for _, key := range w.bucket.Keys(prefix) {
		data, _ := w.bucket.Bytes(key)
		if at := bytes.Index(data, []byte(value)); at >= 0 {
			w.must(w.bucket.FlipBit(key, int64(at)))
		}
	}
}

// verifyDeeply verifies p, once the check that follows a recovery is not doing so.
func (w *world) verifyDeeply(p *partition) {
	w.retry("verifying "+p.String(), func() error {
		_, err := w.awaitLeader(p).Verify(w.ctx, 0, true)
		w.require(err == nil || tiers.KindOf(err) == tiers.Conflict, "%v", err)
		return err
	})
}

// acceptDamage finds the damage of p, and accepts its loss.
func (w *world) acceptDamage(p *partition) {
	w.verifyDeeply(p)
	w.require(len(w.awaitLeader(p).Damage()) > 0, "no damage was found")
	w.must(w.leaderOf(p).admin().Reopen(w.ctx, "t", 0, true))
}

// forgetLosses leaves the database as releases up to 0.6.0 did, which did not record accepted losses.
func (w *world) forgetLosses() {
	store := w.database.Load()
	node := checked(store.Nodes(w.ctx))(w)[0]
	d := checked(store.Document(w.ctx, "accepted-losses", ""))(w)
	w.require(d.Version > 0, "no loss was recorded")
	w.must(store.DeleteDocument(w.ctx, control.Session{Node: node.ID, Epoch: node.Epoch}, d.Kind, d.Key, d.Version))
}

// lossesBesideAStoppedFollower each give up Ana's record at offset 1, between two of Bob's, while only b has it.
var lossesBesideAStoppedFollower = map[string]func(w *world, a, b *machine) *partition{
	"untiered": func(w *world, a, b *machine) *partition {
		p := w.anaOnBoth(settings{"remote.storage.enable": "false"}, a, b)
		a.corruptValue(anaRecord)
		w.acceptDamage(p)
		return p
	},
	"on disk": func(w *world, a, b *machine) *partition {
		p := w.anaOnBoth(settings{}, a, b)
		a.corruptValue(anaRecord)
		w.acceptDamage(p)
		return p
	},
	"uploads paused": func(w *world, a, b *machine) *partition {
		p := w.anaOnBoth(settings{"remote.log.copy.disable": "true"}, a, b)
		a.corruptValue(anaRecord)
		w.acceptDamage(p)
		w.must(a.configure(p, settings{"remote.log.copy.disable": "false"}))
		w.uploadAll(p, 3)
		return p
	},
	"in the bucket": func(w *world, a, b *machine) *partition {
		return w.loseAnaInTheBucket(w.anaOnBoth(settings{}, a, b))
	},
	"object-first": func(w *world, a, b *machine) *partition {
		return w.loseAnaInTheBucket(w.anaOnBoth(settings{"diskless.enable": "true"}, a, b))
	},
	"in the WAL": func(w *world, a, b *machine) *partition {
		p := w.anaOnBoth(settings{"diskless.enable": "true"}, a, b)
		w.stopNodes(a)
		w.wipeNodes(a)
		w.corruptObject("wal/data/", anaRecord)
		w.startNodes(a)
		w.await("a's leadership", func() bool { return w.leaderOf(p) == a })
		w.acceptDamage(p)
		return p
	},
}

// anaOnBoth writes three records to both replicas, and stops b and the third node.
func (w *world) anaOnBoth(configs settings, a, b *machine) *partition {
	configs["file.delete.delay.ms"], configs["min.insync.replicas"] = "0", "1"
	w.stopNodes(w.machines[2])
	p := w.createOn("t", configs, a, b)
	w.produce(p, bobRecord, anaRecord, bobRecord)
	w.await("b's copy", func() bool { return checked(b.broker().Owner("t", 0))(w).View().LocalLogEnd == 3 })
	w.stopNodes(b)
	w.awaitInSync(p, a)
	w.awaitEqual("the online nodes", func() any { return a.onlineNodes() }, 1)
	return p
}

func (w *world) loseAnaInTheBucket(p *partition) *partition {
	a := w.leaderOf(p)
	w.must(a.configure(p, settings{"local.retention.bytes": "0"}))
	w.uploadAll(p, 3)
	w.await("the eviction", func() bool { return w.awaitLeader(p).View().LocalLogStart == 3 })
	w.await("the release of the WAL", func() bool { return len(w.bucket.Keys("wal/data/")) == 0 })
	w.must(a.configure(p, settings{"local.retention.bytes": "-2"}))
	w.corruptObject("topics/", anaRecord)
	w.acceptDamage(p)
	return p
}

func TestStoppedFollowerDropsRecordsWhoseLossWasAccepted(t *testing.T) {
	for name, lose := range lossesBesideAStoppedFollower {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p := lose(w, a, b)
				w.require(b.stores(anaRecord), "b has no copy")
				w.startNodes(b)
				w.elect(p, b)
				w.wantRecords(p, atOffsets(0, bobRecord), atOffsets(2, bobRecord))
				w.await("the deletion of b's copy", func() bool { return !b.stores(anaRecord) })
			})
		})
	}
}

// b does not fetch at first, so the leader's log cannot tell it about the loss.
func TestErasureLeavesNoCopyOfAnAcceptedLoss(t *testing.T) {
	for _, name := range []string{"on disk", "uploads paused", "object-first"} {
		t.Run(name, func(t *testing.T) {
			directedAfter(t, intercepting(tapFetches), func(w *world, a, b, c *machine) {
				lossesBesideAStoppedFollower[name](w, a, b)
				b.muted.Store(true)
				defer time.AfterFunc(3*lease, func() { b.muted.Store(false) }).Stop()
				w.startNodes(b, c)
				w.equal(w.awaitReceipt(eraseAna(w, a), admin.EraseReceipt.Ended).State, admin.EraseComplete)
				w.require(!b.stores(anaRecord), "b still has the record")
			})
		})
	}
}

// The leader has not noticed that it lost the other record too, so b has the last copy.
func TestFollowerKeepsTheRecordsAroundAnAcceptedLoss(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := lossesBesideAStoppedFollower["untiered"](w, a, b)
		a.corruptValue(bobRecord)
		w.startNodes(b)
		w.elect(p, b)
		w.wantRecords(p, atOffsets(0, bobRecord), atOffsets(2, bobRecord))
	})
}

// b must not turn its own corrupt batch into a gap while it removes Ana's.
func TestFollowerGivesUpNoDamageOfItsOwnWithAnAcceptedLoss(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := lossesBesideAStoppedFollower["untiered"](w, a, b)
		b.corruptValue(bobRecord)
		w.startNodes(b)
		w.elect(p, b)
		w.wantRecords(p, atOffsets(0, bobRecord), atOffsets(2, bobRecord))
	})
}

// A compacted log takes no batches from other replicas, so b runs and still has the record.
func TestRunningFollowerDropsRecordsWhoseLossWasAccepted(t *testing.T) {
	directedAfter(t, intercepting(tapFetches), func(w *world, a, b, _ *machine) {
		p := w.anaOnBoth(settings{"remote.storage.enable": "false"}, a, b)
		w.must(a.configure(p, settings{"cleanup.policy": "compact"}))
		a.corruptValue(anaRecord)
		b.muted.Store(true)
		w.startNodes(b)
		w.acceptDamage(p)
		w.wantSetAside(b, anaRecord) // it is the last copy
	})
}

// startUnopenable starts a node whose logs cannot open until the returned function restarts it. hook is of hookOpens.
func (w *world) startUnopenable(m *machine, hook *atomic.Pointer[func() error]) (repair func()) {
	hook.Store(new(func() error { return tiers.E(tiers.StorageFailed, "open", "", "a fault of the disk") }))
	w.startNodes(m)
	for _, other := range w.machines {
		if other.running() != nil {
			w.await("its return", func() bool { return other.broker().Cluster().State().Node(m.nodeID()).Status == "online" })
		}
	}
	return func() {
		w.stopNodes(m)
		hook.Store(nil)
		w.startNodes(m)
	}
}

// Nobody has stopped b, so nobody has given up its copy.
func TestAcceptedLossKeepsTheCopyOfAReplicaWhoseLogIsOffline(t *testing.T) {
	for _, kind := range []string{"classic", "compacted", "object-first"} {
		t.Run(kind, func(t *testing.T) {
			var hook atomic.Pointer[func() error]
			directedAfter(t, intercepting(hookOpens(2, &hook)), func(w *world, a, b, _ *machine) {
				p := w.anaOnBoth(settings{"diskless.enable": fmt.Sprint(kind == "object-first")}, a, b)
				repair := w.startUnopenable(b, &hook)
				if kind == "compacted" {
					w.must(a.configure(p, settings{"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}))
				}
				if kind == "object-first" {
					w.loseAnaInTheBucket(p)
				} else {
					a.corruptValue(anaRecord)
					w.acceptDamage(p)
				}
				repair()
				w.wantSetAside(b, anaRecord)
				w.elect(p, b)
				w.wantRecords(p, atOffsets(0, bobRecord), atOffsets(2, bobRecord))
			})
		})
	}
}

// b has taken its lease, and is not online yet.
func TestAcceptingALossAwaitsANodeThatIsStarting(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.anaOnBoth(settings{"remote.storage.enable": "false"}, a, b)
		a.corruptValue(anaRecord)
		w.verifyDeeply(p)
		w.editNodes(func(nodes []map[string]any) []map[string]any {
			nodes[1]["renewed"], nodes[1]["lease_ns"] = time.Now(), lease
			return nodes
		})
		w.await("b's lease", func() bool { return a.broker().Cluster().State().Runs(b.nodeID()) })
		w.rejected(a.admin().Reopen(w.ctx, "t", 0, true), "that node is starting")
		w.startNodes(b)
		w.retry("the repair", func() error { return a.admin().Reopen(w.ctx, "t", 0, true) })
		w.wantValues(p, bobRecord, anaRecord, bobRecord)
	})
}

// A loss at the end of b's log is truncated in place, which must not change the copy.
func TestReplicaSavesOneCopyOfSeveralLosses(t *testing.T) {
	for _, second := range []string{"second loss", "in the active segment"} {
		t.Run(second, func(t *testing.T) { saveSeveralLosses(t, second) })
	}
}

func saveSeveralLosses(t *testing.T, second string) {
	t.Helper()
	directedAfter(t, intercepting(tapFetches), func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"remote.storage.enable": "false", "min.insync.replicas": "1"}, a, b)
		w.produce(p, "first loss", "between", "second loss", "after")
		w.must(checked(b.broker().ReplicaByID(p.id().Topic, p.index))(w).Roll(w.ctx))
		w.produce(p, "kept", "in the active segment")
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.produce(p, "only on a")
		w.must(a.configure(p, settings{"cleanup.policy": "compact"}))
		a.corruptValue("first loss")
		a.corruptValue(second)
		b.muted.Store(true)
		w.startNodes(b)
		w.acceptDamage(p)
		b.muted.Store(false)
		w.connect(p).write(keyed("k", "later"))
		w.awaitCopies("later", b)
		w.equal(len(b.glob("*-0.before-*")), 1)
		for _, name := range b.glob("*-0.before-*/h1/*") {
			saved := checked(fsys.ReadFile(b.currentDisk(), name))(w)
			w.require(!bytes.Contains(saved, []byte("later")), "%s has grown", name)
		}
		w.wantSetAside(b, second)
	})
}

// b leads with fewer records than the loss began at, and gives its offsets to new ones.
func TestAcceptedLossSparesTheRecordsOfALaterLeader(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		defer c.holdPuts("topics/")() // b would continue after an uploaded gap
		c.leaveAlone(c.a)
		c.write("A", 80, 100)
		c.stopNodes(c.a)
		c.a.resizeSegment(func(int64) int64 { return 8 * int64(len(tenBy("both"))) })
		c.startNodes(c.a)
		c.must(c.a.admin().Reopen(c.ctx, "t", 0, true))
		c.failOver(c.p, c.b, c.a)
		c.write("B", 80, 100)
		c.stopNodes(c.b)
		c.startNodes(c.b)
		c.wantRecords(c.p, written("both", 0, 80), written("B", 80, 100))
	})
}

// The former leader never returns.
func TestUncleanLeaderSkipsRecordsWhoseLossWasAccepted(t *testing.T) {
	for _, name := range []string{"untiered", "on disk", "in the bucket"} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p := lossesBesideAStoppedFollower[name](w, a, b)
				w.failOver(p, b, a)
				w.wantRecords(p, atOffsets(0, bobRecord), atOffsets(2, bobRecord))
			})
		})
	}
}

func TestAcceptedLossSurvivesARebuild(t *testing.T) {
	for _, name := range []string{"on disk", "in the WAL"} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := lossesBesideAStoppedFollower[name](w, a, b)
				w.startNodes(b, c)
				loseDatabase(false)(w, a)()
				w.wantRecords(p, atOffsets(0, bobRecord), atOffsets(2, bobRecord))
			})
		})
	}
}

// The second corrupt batch keeps b out of sync.
func TestAcceptingALossTakesBatchesFromAReplicaThatIsOutOfSync(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.anaOnBoth(settings{}, a, b)
		w.produce(p, "only on a", "last")
		a.corruptValue(anaRecord)
		a.corruptValue("only on a")
		w.verifyDeeply(p)
		w.startNodes(b)
		w.acceptDamage(p)
		w.elect(p, b)
		w.wantRecords(p, atOffsets(0, bobRecord, anaRecord, bobRecord), atOffsets(4, "last"))
	})
}

func TestAcceptingALossTakesTheLogEndFromAReplicaThatIsOutOfSync(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.leaveAlone(c.a)
		c.write("A", 80, 100)
		c.stopNodes(c.a)
		c.a.resizeSegment(func(int64) int64 { return 6 * int64(len(tenBy("both"))) })
		c.startNodes(c.a, c.b)
		c.must(c.b.admin().Reopen(c.ctx, "t", 0, true))
		c.write("A", 100, 110)
		c.wantRecords(c.p, written("both", 0, 80), written("A", 100, 110))
		c.elect(c.p, c.b)
		c.wantRecords(c.p, written("both", 0, 80), written("A", 100, 110))
	})
}

// The leader has no intact batch left to show its epochs. What follows b's corrupt batch exists nowhere else.
func TestAcceptingALossTakesTheBatchesAfterACorruptOne(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.anaOnBoth(settings{"remote.storage.enable": "false"}, a, b)
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		w.produce(p, "only on b")
		w.stopNodes(b)
		w.awaitInSync(p, a)
		w.produce(p, "only on a")
		w.stopNodes(a)
		a.resizeSegment(func(size int64) int64 { return size / 5 })
		b.corruptValue(anaRecord)
		w.startNodes(a, b)
		w.must(a.admin().Reopen(w.ctx, "t", 0, true))
		for _, m := range []*machine{a, b} {
			w.elect(p, m)
			w.wantRecords(p, atOffsets(0, bobRecord), atOffsets(2, bobRecord, "only on b"))
		}
	})
}

// Here the leader's file ends with a whole batch, so it has no damage to repair, and its log is merely short.
func TestAcceptingALostTailTakesTheBatchesAfterACorruptOne(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.write("corrupt", 80, 90)
		c.write("both", 90, 100)
		c.leaveAlone(c.a)
		c.write("A", 100, 110)
		c.stopNodes(c.a)
		c.a.resizeSegment(func(int64) int64 { return 6 * int64(len(tenBy("both"))) })
		c.b.corruptValue("corrupt")
		c.startNodes(c.a, c.b)
		c.must(c.a.admin().Reopen(c.ctx, "t", 0, true))
		c.write("A", 110, 120)
		for _, m := range []*machine{c.a, c.b} {
			c.elect(c.p, m)
			c.wantRecords(c.p, written("both", 0, 80), written("both", 90, 100), written("A", 110, 120))
		}
	})
}

// Neither replica reaches the seal, so a must give up what b lacks too.
func TestAcceptingALossBeforeTheSealTakesWhatAFollowerHas(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		release := c.holdPuts("topics/")
		c.leaveAlone(c.a)
		c.write("A", 80, 100)
		c.switchTo(seal.Phase1)
		c.write("WAL", 100, 110)
		c.stopNodes(c.a)
		c.must(c.a.currentDisk().Remove(c.a.glob("*-0/h1/*100.log")[0]))
		c.a.resizeSegment(func(int64) int64 { return 6 * int64(len(tenBy("both"))) })
		c.startNodes(c.a, c.b)
		release()
		c.retry("accepting the loss", func() error { return c.a.admin().Reopen(c.ctx, "t", 0, true) })
		for _, m := range []*machine{c.a, c.b} {
			c.elect(c.p, m)
			c.wantRecords(c.p, written("both", 0, 80), written("WAL", 100, 110))
		}
	})
}

// The gap does not follow a's log, which is empty, so b's records go straight to the bucket.
func TestAcceptingALossBeforeTheSealUploadsWhatAFollowerHas(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		release := c.holdPuts("topics/")
		c.leaveAlone(c.a)
		c.write("A", 80, 100)
		c.switchTo(seal.Phase1)
		c.write("WAL", 100, 110)
		c.stopNodes(c.a)
		c.must(c.a.currentDisk().RemoveAll(c.a.glob("*-0")[0]))
		c.startNodes(c.a, c.b)
		release()
		c.retry("accepting the loss", func() error { return c.a.admin().Reopen(c.ctx, "t", 0, true) })
		c.wantRecords(c.p, written("both", 0, 80), written("WAL", 100, 110))
	})
}

// The log start lies inside a batch. Without the checkpoint, only b knows the epochs of the lost records.
func TestAcceptingTheLossOfAWholeLogTakesWhatAFollowerHas(t *testing.T) {
	for name, lost := range map[string]string{"segments": "*-0/h1/*.log", "directory": "*-0"} {
		t.Run(name, func(t *testing.T) {
			pairScenario(t, func(c nodePair) {
				defer c.holdPuts("topics/")()
				c.must(c.a.configure(c.p, settings{"strandline.undo.ms": "0"}))
				checked(c.awaitLeader(c.p).DeleteRecords(c.ctx, 15))(c.world)
				c.leaveAlone(c.a)
				c.write("A", 80, 100)
				c.stopNodes(c.a)
				c.must(c.a.currentDisk().RemoveAll(c.a.glob(lost)[0]))
				c.startNodes(c.a, c.b)
				c.must(c.a.admin().Reopen(c.ctx, "t", 0, true))
				c.write("A", 100, 110)
				c.equal(c.awaitLeader(c.p).View().LogStart, 15)
				c.wantRecords(c.p, written("both", 15, 80), written("A", 100, 110))
			})
		})
	}
}

// A crash at that point must not leave a gap of which b never learns.
func TestNothingIsGivenUpBeforeTheLossIsRecorded(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.anaOnBoth(settings{"remote.storage.enable": "false"}, a, b)
		a.corruptValue(anaRecord)
		leader := w.awaitLeader(p)
		checked(leader.Verify(w.ctx, 0, true))(w)
		reconnect := w.net.Cut(databaseHost, memnet.Everyone)
		ctx, cancel := context.WithTimeout(w.ctx, lease/10)
		defer cancel()
		w.require(leader.AcceptLoss(ctx) != nil, "the loss was accepted without the database")
		reconnect()
		w.require(len(leader.Damage()) > 0, "the leader has replaced the record")
	})
}

func TestLegalHoldKeepsTheBytesOfAnAcceptedLossOutsideTheLog(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := lossesBesideAStoppedFollower["untiered"](w, a, b)
		w.must(a.configure(p, settings{"strandline.legal.hold": "true"}))
		w.startNodes(b)
		w.elect(p, b)
		w.wantRecords(p, atOffsets(0, bobRecord), atOffsets(2, bobRecord))
		w.require(b.stores(anaRecord), "b has deleted a record of a topic on hold")
	})
}

// The bucket has the batch that is corrupt on b, so b does not fetch its segment again.
func TestDamagedReplicaServesNoAcceptedLoss(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := lossesBesideAStoppedFollower["in the bucket"](w, a, b)
		b.corruptValue(bobRecord)
		w.startNodes(b)
		w.elect(p, b)
		page := checked(w.awaitLeader(p).ReadDisk(w.ctx, local.Range{From: 1, To: 3}))(w)
		w.require(bytes.Contains(page.Records, []byte(bobRecord)), "b has lost its intact record")
		w.require(!bytes.Contains(page.Records, []byte(anaRecord)), "b still has the record in its log")
		w.wantRecords(p, atOffsets(0, bobRecord), atOffsets(2, bobRecord))
	})
}

// b's disk was thought lost, and returns after all.
func TestLossThatARebuildAcceptedReachesAReturningDisk(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.anaOnBoth(settings{"diskless.enable": "true"}, a, b)
		w.crashNodes(a)
		old := b.currentDisk().KillCopy()
		w.corruptObject("wal/data/", anaRecord)
		w.rebuildEverything(gateway.RebuildDeps{AcceptLoss: true})
		w.stopNodes(b)
		b.restoreDisk(old)
		w.startNodes(b)
		w.elect(p, b)
		w.await("the deletion of b's copy", func() bool { return !b.stores(anaRecord) })
	})
}

// b's last records were replaced in an unclean election, in the offsets that a then loses.
func TestAcceptingALossTakesNoDiscardedRecords(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		c.leaveAlone(c.b)
		c.write("B", 80, 90)
		c.failOver(c.p, c.a, c.b)
		c.write("A", 80, 100)
		c.stopNodes(c.a)
		c.a.resizeSegment(func(int64) int64 { return 6 * int64(len(tenBy("both"))) })
		c.startNodes(c.a, c.b)
		c.must(c.a.admin().Reopen(c.ctx, "t", 0, true))
		c.write("A", 100, 110)
		c.wantRecords(c.p, written("both", 0, 80), written("A", 100, 110))
	})
}
