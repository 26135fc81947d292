package simulation

// A replica that has moved away is deleted only once its leader has confirmed the records.

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	owner "github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestMovedReplicaStaysUntilItsLeaderAnswers(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		w.moveFromCrashedNode(a, c)
		w.stopNodes(a)
		w.startNodes(c)
		w.sleep(time.Minute)
		w.require(c.stores("old"), "the replica was deleted without an answer")
		w.startNodes(a)
		w.awaitEqual("the old replica", func() any { return c.glob("*-0*") }, "[]")
	})
}

func TestMoveKeepsTheOnlyCopyOfAnUploadThatABackupLacks(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOld(settings{}, a)
		backup := w.firstRound(a)
		w.produce(p, "middle")
		w.uploadAll(p, 2)
		w.must(a.reassign(p, c.id, a.id))
		w.awaitInSync(p, a, c)
		w.stopNodes(a)
		w.produce(p, "new")
		w.crashNodes(b, c)
		w.bucket = memory.New()
		w.applyRecover(recoverOn(c, backup))
		w.own.setLost(false)
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: ".log", Sticky: true, Err: remote.ErrUnavailable})
		w.startNodes(w.machines...)
		w.produce(p, "next")
		w.rejected(c.reassign(p, c.id), "INVALID_REQUEST")
		w.crashNodes(a)
		w.sleep(time.Minute) // until the repair that has read the records has failed
		w.bucket.Clear()
		w.retry("the move", func() error { return c.reassign(p, c.id) })
		w.sleep(time.Minute)
		w.startNodes(a)
		w.wantSetAside(a, "middle")
	})
}

// Nothing has read the lost segment, which lies beyond the first page of the leader's check.
func TestMoveKeepsTheOnlyCopyOfAnUnnoticedLoss(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprint("lost=", lost), func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p := w.createOld(settings{}, a)
				for offset := tiers.Offset(1); offset < 55; offset++ {
					w.produce(p, fmt.Sprint("value-", offset))
					w.uploadAll(p, offset+1)
				}
				if lost {
					w.loseUpload(52, p.row().Epoch)
				}
				w.must(a.reassign(p, c.id))
				if lost {
					w.wantSetAside(a, "value-52")
				}
				w.awaitEqual("the old replica", func() any { return a.glob("*-0*") }, "[]")
			})
		})
	}
}

func TestMovedReplicaOutlastsTheDiskOfItsLeader(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "1"}, a, c)
		w.produce(p, "lost")
		w.sleep(time.Minute) // for the checkpoint of the high watermark
		w.crashNodes(c)
		w.keepOnly(p, a)
		w.crashNodes(a)
		w.wipeNodes(a)
		w.startInTurn(0, 2)
		w.require(c.stores("lost"), "the replica was deleted while the partition was offline")
		w.stopNodes(c)
		w.must(a.electIn("t"))
		w.produce(p, "other")
		w.startNodes(c)
		w.wantSetAside(c, "lost")
	})
}

func TestMovedReplicaWithAnUncommittedTailIsDeleted(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOld(settings{}, a, b)
		w.sleep(time.Minute)
		heal := w.net.Cut(b.name, a.name)
		checked(w.awaitLeader(p).Append(w.ctx, owner.AppendRequest{Batch: batchOf("uncommitted")}))(w)
		w.sleep(time.Second)
		w.stopNodes(a)
		heal()
		w.produce(p, "new")
		w.must(b.reassign(p, b.id))
		w.require(a.stores("uncommitted"), "the node has truncated its tail")
		w.startNodes(a)
		w.awaitEqual("the old replica", func() any { return a.glob("*-0*") }, "[]")
	})
}

func TestMovedReplicaIsPurgedWithoutItsLeader(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		w.moveFromCrashedNode(a, c)
		w.must(a.broker().Purge(w.ctx, "t", broker.History{Gen: 1}))
		w.stopNodes(a)
		w.startNodes(c)
		w.awaitEqual("the old replica", func() any { return c.glob("*-0*") }, "[]")
	})
}

func TestMovedReplicaOfAReusedEpochIsSetAside(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		t.Run(fmt.Sprint("evicted=", evicted), func(t *testing.T) {
			directed(t, func(w *world, late, b, c *machine) {
				p := w.reuseEpoch(late, b, c, "continued")
				leader := w.leaderOf(p)
				w.keepOnly(p, leader)
				if evicted {
					w.uploadAll(p, 2)
					w.must(leader.configure(p, settings{"local.retention.ms": "1"}))
					w.awaitEqual("the eviction", func() any { return leader.localStart(p) }, 2)
				}
				w.startNodes(late)
				w.requireNoCertainRollback(late)
				w.wantSetAside(late, "discarded")
			})
		})
	}
}

// The elections since the rollback hide that the log has a later epoch than the restored database had.
func TestMovedReplicaOfALostPurgeIsSetAside(t *testing.T) {
	for _, purgedAgain := range []bool{false, true} {
		t.Run(fmt.Sprint("purgedAgain=", purgedAgain), func(t *testing.T) {
			directed(t, func(w *world, late, b, c *machine) {
				p := w.createOld(settings{}, b, c, late)
				older, revert := w.stores().clone(), w.saveWitness(late)
				w.must(b.broker().Purge(w.ctx, "t", broker.History{Gen: 1}))
				w.produce(p, "after the purge")
				w.awaitCopies("after the purge", late)
				epoch := p.row().Epoch
				w.rollBackAllBut(late, older)
				revert()
				w.startNodes(b, c)
				w.awaitInSync(p, b, c)
				w.electUpTo(p, epoch+10, b, c)
				if purgedAgain {
					w.must(b.broker().Purge(w.ctx, "t", broker.History{Gen: 1}))
				}
				w.keepOnly(p, b, c)
				w.startNodes(late)
				w.requireNoCertainRollback(late)
				w.wantSetAside(late, "after the purge")
			})
		})
	}
}

// keepOnly removes the other replicas of a partition, which may be down.
func (w *world) keepOnly(p *partition, keep ...*machine) {
	var ids []int32
	for _, m := range keep {
		ids = append(ids, m.id)
	}
	w.must(keep[0].reassign(p, ids...))
	w.awaitRow("the move", p, func(row control.Partition) bool { return len(row.Replicas) == len(keep) })
}

func TestMovedReplicaWaitsForAccessToTheBucket(t *testing.T) {
	for _, refusal := range []error{remote.ErrDenied, remote.ErrNoBucket, remote.ErrUnavailable} {
		directed(t, func(w *world, a, _, c *machine) {
			p := w.createOld(settings{}, a)
			w.must(a.reassign(p, c.id, a.id))
			w.awaitInSync(p, a, c)
			w.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: remote.TopicsPrefix, Sticky: true, Err: refusal})
			w.keepOnly(p, c)
			w.sleep(time.Minute)
			w.require(a.stores("old"), "the replica was deleted without an answer")
			w.bucket.Clear()
			w.awaitEqual("the old replica", func() any { return a.glob("*-0*") }, "[]")
		})
	}
}

func TestMoveKeepsTheFilesThatAReplicaHasSaved(t *testing.T) {
	for _, suffix := range []string{".truncated.stray", ".log.damaged"} {
		t.Run(suffix, func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p := w.createOld(settings{}, a, b)
				name := b.glob("*-0")[0] + "/h1/00000000000000000000" + suffix
				w.must(fsys.WriteFileAtomic(b.currentDisk(), name, []byte("saved"), 0o600))
				w.keepOnly(p, a)
				w.awaitEqual("the old replica", func() any { return b.glob("*-0") }, "[]")
				w.crashNodes(b)
				w.startNodes(b)
				w.require(!b.stores("old"), "the confirmed records were kept too")
				w.await("the condition", func() bool { return b.shows("logs-set-aside") })
				advice := checked(b.conditions())(w)
				w.must(containing(advice, "(t/0, only saved files)", "verify --deep"))
				w.require(containing(advice, "strandline import") != nil, "an import would copy nothing: %v", advice)
				w.wantSetAside(b, "saved")
			})
		})
	}
}

func TestMoveDeletesNothingUntilTheSavedFilesAreKept(t *testing.T) {
	var disks failingDisks
	directedAfter(t, intercepting(disks.intercept), func(w *world, a, b, _ *machine) {
		p := w.createOld(settings{}, a, b)
		name := b.glob("*-0")[0] + "/h1/00000000000000000000.log.damaged"
		w.must(fsys.WriteFileAtomic(b.currentDisk(), name, []byte("saved"), 0o600))
		disks[b.id-1].Load().Add(fsys.Fault{Kinds: fsys.OpLink, Sticky: true, Err: syscall.ENOSPC})
		w.keepOnly(p, a)
		w.sleep(time.Minute)
		w.require(b.stores("saved"), "the file was deleted")
		w.equal(b.glob("*-0.before-*"), []string(nil))
		w.stopNodes(b)
		w.startNodes(b)
		w.awaitEqual("the old replica", func() any { return b.glob("*-0") }, "[]")
		w.wantSetAside(b, "saved")
	})
}
