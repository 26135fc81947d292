package simulation

// A reassignment can be lost with the database and the bucket, or begin before a recovery has ended. Neither may cost
// the records that only a disk has (N14).

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// createOld creates a partition whose only record is in the bucket.
func (w *world) createOld(configs settings, replicas ...*machine) *partition {
	configs["min.insync.replicas"] = "1"
	p := w.createOn("t", configs, replicas...)
	w.produce(p, "old")
	w.uploadAll(p, 1)
	w.awaitInSync(p, replicas...)
	return p
}

// moveAndWrite leaves "new" on the disk of a partition's new and only replica.
func (w *world) moveAndWrite(p *partition, from, to *machine) {
	w.sleep(15 * time.Second) // for the disks to notice a rollback
	w.must(from.reassign(p, to.id))
	topic := p.id().Topic
	w.awaitEqual("the old replica", func() any { return from.glob(fmt.Sprintf("%x-0", topic[:])) }, "[]")
	w.produce(p, "new")
	w.awaitCopies("new", to)
}

// startBesideProducer starts the nodes in turn, and returns the values that were acknowledged meanwhile.
func (w *world) startBesideProducer(p *partition, machines ...*machine) (acknowledged []string) {
	for _, m := range machines {
		w.startNodes(m)
		w.sleep(time.Minute)
		acknowledged = append(acknowledged, w.offer(p)...)
	}
	return acknowledged
}

// wantRecovered checks that a partition has exactly some values once a recovery has run, and takes another.
func (w *world) wantRecovered(p *partition, on *machine, values ...string) {
	w.stopNodes(w.machines...)
	w.recoverAndStartAll(on)
	w.produce(p, "next")
	w.wantValues(p, append(values, "next")...)
	w.wantNothingSetAside()
}

func TestMovedLogKeepsItsOffsetsAfterARollback(t *testing.T) {
	for _, holderFirst := range []bool{false, true} {
		t.Run(fmt.Sprint("holderFirst=", holderFirst), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				w.start()
				a, c := w.machines[0], w.machines[2]
				p := w.createOld(configs, a)
				older := w.stores().clone()
				w.moveAndWrite(p, a, c)
				w.restoreSharedStores(older)
				order := slices.Clone(w.machines)
				if holderFirst {
					slices.Reverse(order)
				}
				w.wantRecovered(p, c, append([]string{"old", "new"}, w.startBesideProducer(p, order...)...)...)
			})
		})
	}
}

func TestRecoveryKeepsALogWhoseMoveIsLost(t *testing.T) {
	for name, lose := range map[string]func(*world, stores, *memory.Bucket) *memory.Bucket{
		"rollback": func(w *world, older stores, _ *memory.Bucket) *memory.Bucket {
			w.restoreSharedStores(older)
			return nil
		},
		"bucket alone": func(w *world, older stores, _ *memory.Bucket) *memory.Bucket {
			w.restoreSharedStores(older)
			w.dropDatabase()
			return nil
		},
		"backup": func(w *world, older stores, backup *memory.Bucket) *memory.Bucket {
			w.restoreSharedStores(older)
			w.bucket = memory.New()
			w.dropDatabase()
			return backup
		},
	} {
		for _, emptied := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",emptied=", emptied), func(t *testing.T) {
				cluster.playEachStorage(t, func(w *world, configs settings) {
					w.start()
					a, b, c := w.machines[0], w.machines[1], w.machines[2]
					p := w.createOld(configs, a)
					backup, older := w.firstRound(a), w.stores().clone()
					w.createOn("later", nil, a, c) // which shows the rollback to the command
					w.moveAndWrite(p, a, c)
					run := recoverOn(a, lose(w, older, backup))
					if emptied {
						w.wipeNodes(a, b)
						run.on = c
					}
					plan := w.applyRecover(run)
					w.equal(plan.Action, "rebuild")
					w.must(containing(plan.Next, "start nodes 1, 2, 3"))
					w.own.setLost(false)
					w.equal(w.startBesideProducer(p, a, b), []string(nil))
					w.must(containing(checked(a.conditions())(w), "awaits node 3"))
					w.startNodes(c)
					w.produce(p, "next")
					w.wantValues(p, "old", "new", "next")
				})
			})
		}
	}
}

// Every log has moved away from the node, so only its stamp shows the rollback.
func TestRecoveryNoticesARollbackOnANodeWithoutLogs(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.createOld(settings{"diskless.enable": "true"}, a)
		older := w.stores().clone()
		w.moveAndWrite(p, a, c)
		w.restoreSharedStores(older)
		w.recoverAndStartAll(a)
		w.produce(p, "next")
		w.wantValues(p, "old", "new", "next")
	})
}

// The second recovery finds a live bucket, and a disk that has already run on it.
func TestSecondRecoveryStillAwaitsAMovedLog(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOld(settings{}, a)
		w.createOn("other", nil, c)
		backup, older := w.firstRound(a), w.stores().clone()
		w.moveAndWrite(p, a, c)
		w.restoreSharedStores(older)
		w.bucket = memory.New()
		for _, from := range []*memory.Bucket{backup, nil} {
			w.dropDatabase()
			w.applyRecover(recoverOn(a, from))
			w.own.setLost(false)
			w.equal(w.startBesideProducer(p, a, b), []string(nil))
			w.rejected(a.admin().RemoveNode(w.ctx, c.id), "start it first, with an empty directory")
			w.stopNodes(a, b)
		}
		w.startNodes(a, b, c)
		w.wantValues(p, "old", "new")
	})
}

// The node has missed the move away from it, which the restored state knows. It keeps the log while the leader is down.
func TestRecoveryAddsNoReplicaThatHasMovedAway(t *testing.T) {
	for _, bucketAlone := range []bool{false, true} {
		t.Run(fmt.Sprint("bucketAlone=", bucketAlone), func(t *testing.T) {
			directed(t, func(w *world, a, _, c *machine) {
				p := w.moveFromCrashedNode(a, c)
				older := w.stores().clone()
				w.stopNodes(a)
				w.startNodes(c)
				w.createOn("later", nil, c)
				w.sleep(time.Minute)
				w.restoreSharedStores(older)
				if bucketAlone {
					w.dropDatabase()
					w.applyRecover(recoverOn(c, nil))
					w.own.setLost(false)
				}
				w.startInTurn(2, 0, 1)
				w.equal(p.row().Replicas, []tiers.NodeID{1})
				w.wantValues(p, "old")
			})
		})
	}
}

// The partition has moved to a node and away again since the restored state, and its last replica has lost its disk.
func TestRecoveryKeepsALogThatHasComeAndGone(t *testing.T) {
	for _, bucketAlone := range []bool{false, true} {
		t.Run(fmt.Sprint("bucketAlone=", bucketAlone), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOld(settings{}, a)
				older := w.stores().clone()
				w.moveAndWrite(p, a, c)
				w.must(c.reassign(p, c.id, b.id))
				w.awaitInSync(p, b, c)
				w.stopNodes(c)
				w.keepOnly(p, b)
				w.stopNodes(b)
				w.startNodes(c)
				w.restoreSharedStores(older)
				w.wipeNodes(b)
				if bucketAlone {
					w.dropDatabase()
					w.applyRecover(recoverOn(c, nil))
					w.own.setLost(false)
				}
				w.startInTurn(2, 0, 1)
				w.produce(p, "next")
				w.wantValues(p, "old", "new", "next")
			})
		})
	}
}

// The log is newer than the last renewal that the restored database has of its node.
func TestRollbackAddsNoLogThatLeftBeforeItsNodeRenewed(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.createOld(settings{}, a)
		w.produce(p, "removed")
		w.sleep(lease + 137*time.Millisecond) // between two renewals
		w.must(a.reassign(p, a.id, c.id))
		w.awaitInSync(p, a, c)
		w.crashNodes(c)
		w.keepOnly(p, a)
		w.sleep(time.Minute)
		older := w.stores().clone()
		w.stopNodes(a)
		w.startNodes(c)
		w.sleep(time.Minute)
		w.restoreSharedStores(older)
		w.startInTurn(2, 0, 1)
		w.equal(p.row().Replicas, []tiers.NodeID{1})
	})
}

// The directory lists no leftover, as under release 0.6.0.
func TestRollbackAddsNoLogThatPredatesTheDatabase(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.moveFromCrashedNode(a, c)
		dir, older := c.glob("*-0")[0], w.stores().clone()
		w.must(c.currentDisk().Rename(dir, "/leftover"))
		w.startNodes(c)
		w.sleep(time.Minute)
		w.restoreSharedStores(older)
		w.must(c.currentDisk().Rename("/leftover", dir))
		w.startInTurn(0, 2, 1)
		w.equal(p.row().Replicas, []tiers.NodeID{1})
	})
}

// The node stops before it has looked at its logs.
func TestRollbackAddsNoLogOfARemovedNode(t *testing.T) {
	directed(t, func(w *world, a, _, c *machine) {
		p := w.moveFromCrashedNode(a, c)
		w.retry("the removal", func() error { return a.admin().RemoveNode(w.ctx, c.id) })
		w.sleep(lease)
		older := w.stores().clone()
		w.stopNodes(a)
		w.sleep(time.Minute) // for the second node to notice the rollback
		w.startNodes(c)
		w.crashNodes(c)
		w.restoreSharedStores(older)
		w.startInTurn(1, 2, 0)
		w.equal(p.row().Replicas, []tiers.NodeID{1})
	})
}

// moveFromCrashedNode leaves a log on the disk of a node that is down, and no longer a replica.
func (w *world) moveFromCrashedNode(leader, crashed *machine) *partition {
	p := w.createOld(settings{}, leader, crashed)
	w.sleep(lease)
	w.crashNodes(crashed)
	w.keepOnly(p, leader)
	w.sleep(lease) // for the bucket
	return p
}

// joinAfterCopy moves a partition to a node that the copy of the stores does not know, and rolls back to that copy.
func (w *world) joinAfterCopy(configs settings, from, joining *machine) *partition {
	w.stopNodes(joining)
	w.retry("the removal", func() error { return from.admin().RemoveNode(w.ctx, joining.id) })
	w.wipeNodes(joining)
	p := w.createOld(configs, from)
	older := w.stores().clone()
	w.startNodes(joining)
	w.moveAndWrite(p, from, joining)
	w.restoreSharedStores(older)
	return p
}

func TestRollbackAwaitsANodeThatOnlyTheDisksKnow(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		w.start()
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		p := w.joinAfterCopy(configs, a, c)
		w.equal(w.startBesideProducer(p, a, b), []string(nil))
		w.equal(a.broker().Cluster().ForecastUnclean(w.ctx, p.id())[p.id()].Unknown, []tiers.NodeID{3})
		w.equal(a.broker().Cluster().State().AwaySinceRollback(a.nodeID(), nil), []tiers.NodeID{3})
		w.wantRecovered(p, c, append([]string{"old", "new"}, w.startBesideProducer(p, c)...)...)
	})
}

func TestRollbackAwaitsANodeThatHasJoinedAgain(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.createOn("earlier", nil, a)
		w.restoreSharedStores(w.stores().clone())
		w.startInTurn(0, 1, 2)
		p := w.joinAfterCopy(settings{}, a, c)
		w.equal(w.startBesideProducer(p, a, b), []string(nil))
	})
}

// A rebuilt database does not know the nodes that have yet to start either.
func TestUnknownNodeNoticesTheRollbackOfARebuiltDatabase(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.recoverWithNewDatabase()
		p := w.joinAfterCopy(settings{"diskless.enable": "true"}, a, c)
		w.equal(w.startBesideProducer(p, c, a, b), []string(nil))
		w.wantRecovered(p, c, "old", "new")
	})
}

func TestRemovingANodeEndsTheWaitForIt(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.joinAfterCopy(settings{}, a, c)
		w.startInTurn(0)
		w.must(containing(checked(a.conditions())(w), "awaits nodes 2, 3", "strandline cluster remove 3",
			"give up the records of every partition that had moved to it"))
		w.must(a.admin().RemoveNode(w.ctx, c.id))
		w.startNodes(b) // its disk remembers that node too
		w.produce(p, "next")
		w.wantValues(p, "old", "next")
	})
}

func TestTakeOverRepeatsThePurgeOfAMovedLog(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		w.start()
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		p := w.createOld(configs, a)
		older := w.stores().clone()
		w.moveAndWrite(p, a, c)
		w.must(c.broker().Purge(w.ctx, "t", broker.History{Gen: 1}))
		w.produce(p, "first")
		w.awaitCopies("first", c)
		w.restoreSharedStores(older)
		w.equal(w.startBesideProducer(p, a, b), []string(nil))
		w.wantPurgeAfterTakeOver(p, c)
	})
}

// The second request replaces a move whose target has the newest log.
func TestMovesDuringTheWaitKeepTheNewestLog(t *testing.T) {
	for _, unclean := range []bool{false, true} {
		t.Run(fmt.Sprint("unclean=", unclean), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				w.start()
				a, b, c := w.machines[0], w.machines[1], w.machines[2]
				p := w.createOld(configs, a)
				w.stopNodes(b)
				w.must(a.reassign(p, b.id))
				w.sleep(15 * time.Second)
				older := w.stores().clone()
				w.startNodes(b)
				w.awaitRow("the move", p, func(row control.Partition) bool { return row.Placement.IsZero() })
				w.produce(p, "new")
				w.awaitCopies("new", b)
				w.restoreSharedStores(older)
				w.startInTurn(2)
				w.must(c.reassign(p, c.id))
				w.startInTurn(1)
				if unclean {
					_ = c.electIn("t") // it fails if the leader then awaits the recovery
				}
				w.wantRecovered(p, b, append([]string{"old", "new"}, w.startBesideProducer(p, a)...)...)
			})
		})
	}
}

// The new replica began after an upload that the rollback has undone.
func TestMoveKeepsTheOnlyCopyOfALostUpload(t *testing.T) {
	for _, elected := range []bool{false, true} {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOld(settings{}, a)
			older := w.stores().clone()
			w.produce(p, "middle")
			w.uploadAll(p, 2)
			w.must(a.reassign(p, a.id, c.id))
			w.awaitInSync(p, a, c)
			w.stopNodes(a)
			w.produce(p, "new")
			w.restoreSharedStores(older)
			w.startInTurn(0, 2)
			if elected {
				w.startInTurn(1)
			}
			w.must(c.reassign(p, c.id))
			if elected {
				w.await("the condition", func() bool { return a.shows("logs-set-aside") })
				w.must(containing(checked(a.conditions())(w), "(t/0 from offset 0)"))
				w.wantSetAside(a, "middle")
				return
			}
			w.startNodes(b)
			w.sleep(time.Minute)
			w.require(c.shows("records-unreadable"), "the status hides the gap")
			w.verifyDeeply(p)
			w.wantValues(p, "old", "middle", "new")
		})
	}
}

func TestNoReplicaLeavesBeforeTheBucketHasItsRecords(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, _ := w.missNewest(settings{"diskless.enable": "true"}, b, a, b)
		w.startInTurn(0, 1, 2)
		w.stopNodes(a)
		w.rejected(b.reassign(p, c.id), "INVALID_REQUEST")
		_, err := b.admin().Rebalance(w.ctx, admin.Rebalance{Evacuate: &a.id, DryRun: true})
		w.rejected(err, "a replica may have records that the bucket lacks")
		w.must(b.reassign(p, a.id, b.id, c.id))
		w.stopNodes(b, c)
		w.applyRecover(recoverOn(a, nil))
		w.own.setLost(false)
		uploads := make(chan struct{})
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: ".log", Sticky: true, Hold: uploads})
		w.startNodes(w.machines...)
		w.produce(p, "next")
		w.rejected(b.reassign(p, c.id), "INVALID_REQUEST")
		close(uploads)
		w.retry("the move", func() error { return b.reassign(p, c.id) })
		w.awaitEqual("the old replica", func() any { return a.glob("*-0") }, "[]")
		w.wantValues(p, "old", "new", "next")
	})
}

// allowEveryMove makes a node accept reassignments as release 0.6.0 does.
func (m *machine) allowEveryMove() {
	m.broker().Cluster().LeaveWith(func(context.Context, tiers.PartitionID, bool) error { return nil })
}

func TestMoveKeepsACopyOfALogThatIsBeyondTheWAL(t *testing.T) {
	for _, corrupt := range []bool{false, true} {
		directed(t, func(w *world, a, b, c *machine) {
			p, _ := w.missNewest(settings{"diskless.enable": "true"}, b, a, b)
			w.startInTurn(0, 1, 2)
			w.stopNodes(a)
			if corrupt {
				checkpoint := a.glob("*-0/*/continuation-checkpoint")[0]
				w.must(fsys.WriteFileAtomic(a.currentDisk(), checkpoint, []byte("corrupt"), 0o600))
			}
			b.allowEveryMove()
			w.must(b.reassign(p, c.id))
			w.stopNodes(b)
			w.awaitRow("the move", p, func(row control.Partition) bool { return !slices.Contains(row.Replicas, a.nodeID()) })
			w.equal(w.offer(p), []string(nil))
			w.startNodes(a)
			w.wantSetAside(a, "new")
		})
	}
}
