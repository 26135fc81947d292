package simulation

// A purge that only the disks show is repeated in a recovery, unless the stores have run on without it. Their logs are
// then set aside (N14).

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// purgeAfterCopies copies the stores with "purged", and then purges the topic and writes some values. No node runs.
func (w *world) purgeAfterCopies(configs settings, values ...string) (*fork, stores) {
	w.start()
	return w.copyAndPurge(configs, values...)
}

// copyAndPurge is purgeAfterCopies for nodes that are running.
func (w *world) copyAndPurge(configs settings, values ...string) (*fork, stores) {
	m, p := w.machines[0], w.createOn("classic", configs, w.machines...)
	w.produce(p, "purged")
	w.uploadAll(p, 1)
	f := &fork{world: w, classic: p, older: w.firstRound(m)}
	saved := w.stores().clone()
	w.must(m.broker().Purge(w.ctx, "classic", broker.History{Gen: 1}))
	for _, value := range values {
		w.produce(p, value)
		w.awaitCopies(value, w.machines...)
	}
	w.sleep(15 * time.Second) // for the disks to record all starts
	w.crashNodes(w.machines...)
	w.sleep(lease)
	return f, saved
}

func (d *deployment) playEachStorage(t *testing.T, story func(*world, settings)) {
	t.Helper()
	for _, objectFirst := range []string{"false", "true"} {
		t.Run("objectFirst="+objectFirst, func(t *testing.T) {
			d.play(t, func(w *world) { story(w, settings{"diskless.enable": objectFirst}) })
		})
	}
}

// losePurge has the ways in which the database and the bucket lose the purge. They return the backup for a recovery.
var losePurge = map[string]func(*fork, stores) *memory.Bucket{
	"lost": func(f *fork, _ stores) *memory.Bucket {
		f.bucket = memory.New()
		f.dropDatabase()
		return f.older
	},
	"rolled back": func(f *fork, saved stores) *memory.Bucket {
		f.bucket = saved.bucket
		if f.single() {
			f.dropDatabase()
		} else {
			f.restoreDatabase(saved.database)
		}
		return nil
	},
}

func eachLostPurge(t *testing.T, size *deployment, test func(f *fork, backup *memory.Bucket)) {
	t.Helper()
	for name, lose := range losePurge {
		t.Run(name, func(t *testing.T) {
			size.playEachStorage(t, func(w *world, configs settings) {
				f, saved := w.purgeAfterCopies(configs, "first", "second")
				test(f, lose(f, saved))
				w.equal(f.classic.row().Seal.Sealed(), configs["diskless.enable"] == "true")
			})
		})
	}
}

func TestRecoveryRepeatsAPurgeThatOnlyTheDisksShow(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		eachLostPurge(t, size, func(f *fork, backup *memory.Bucket) {
			run := f.newRecoverRun(backup) // for a cluster, on a machine that is no node
			if backup == nil {             // only a disk shows a rollback of both stores
				run.on = f.machines[0]
			}
			plan := f.applyRecover(run)
			f.must(containing(plan.Notes, "with no undo"))
			if backup == nil && !f.single() {
				f.must(containing(plan.Notes, "classic/0 has a later purge on this machine's disk"))
			}
			f.equal(len(plan.Lost)+len(plan.Unconfirmed), 0)
			f.own.setLost(false)
			f.startNodes(f.machines...)
			f.produce(f.classic, "next")
			f.wantRecords(f.classic, atOffsets(0, "first", "second", "next"))
			f.equal(f.machines[0].glob("*-0.before-*"), []string(nil))
			f.uploadAll(f.classic, 3)
			f.wantWithoutDisks(f.classic, "first", "second", "next")
		})
	})
}

// returnDisks gives some machines their disks from an earlier state.
func (s stores) returnDisks(machines ...*machine) {
	for _, m := range machines {
		m.crash(func(*mem.FS) *mem.FS { return s.disks[m.id-1].KillCopy() })
	}
}

// The disks have reached different states: before the purge, right after it, and with the later records.
func TestNodesRepeatAPurgeInAnyOrder(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {1, 0, 2}, {2, 1, 0}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				f, saved := w.purgeAfterCopies(configs)
				empty, first := w.stores().clone(), f.classic.row().FirstEpoch
				w.startNodes(w.machines...)
				w.produce(f.classic, "first", "second")
				w.awaitCopies("second", w.machines...)
				w.crashNodes(w.machines...)
				saved.returnDisks(w.machines[0])
				empty.returnDisks(w.machines[1])
				w.applyRecover(w.newRecoverRun(losePurge["lost"](f, saved)))
				w.own.setLost(false)
				w.startInTurn(order...)
				w.produce(f.classic, "next")
				w.awaitInSync(f.classic, w.machines...)
				for _, m := range w.machines {
					w.elect(f.classic, m)
					w.wantValues(f.classic, "first", "second", "next")
					w.equal(m.stores("purged"), m == w.machines[0]) // it might have continued without the purge
				}
				w.equal(f.classic.row().FirstEpoch, first) // a consumer commits the epochs of the records
			})
		})
	}
}

func TestNodeRefusesARollbackThatUndoesItsPurge(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		f, saved := w.purgeAfterCopies(configs, "first", "second")
		losePurge["rolled back"](f, saved)
		w.must(containing(planText(w.applyRecover(w.newRecoverRun(nil))), "run it on a node before you start any"))
		for _, m := range w.machines {
			w.startRefused(m, "lacks the purge of 1 partition")
		}
		f.recoverAndStart(nil)
		w.wantValues(f.classic, "first", "second")
	})
}

// An unreadable log may be the only one with the purge, so its node must not answer the election without it.
func TestUnreadableLogStopsAStartAfterARecovery(t *testing.T) {
	cluster.play(t, func(w *world) {
		f, saved := w.purgeAfterCopies(nil, "first", "second")
		w.applyRecover(w.newRecoverRun(losePurge["lost"](f, saved)))
		w.own.setLost(false)
		m := w.machines[0]
		name := m.glob("*-0/partition.metadata")[0]
		w.must(m.currentDisk().Remove(name))
		w.must(m.currentDisk().MkdirAll(name, 0o700))
		w.rejected(w.refusalOf(m), "move that partition's directory away")
		w.must(m.currentDisk().Rename(m.glob("*-0")[0], "/moved"))
		w.startInTurn(0, 1, 2)
		w.wantValues(f.classic, "first", "second")
	})
}

// A recovery would not examine that directory, so a refusal could not be ended.
func TestNodeWithALaterDiskStartsAfterARollback(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("classic", nil, b, c, a)
		w.produce(p, "purged")
		w.uploadAll(p, 1)
		older := w.stores().clone()
		w.crashNodes(a)
		w.wipeNodes(a)
		w.startNodes(a)
		w.awaitInSync(p, a, b, c)
		w.must(b.broker().Purge(w.ctx, "classic", broker.History{Gen: 1}))
		w.produce(p, "later value")
		w.sleep(15 * time.Second) // for the disk to record all starts
		w.rollBackAllBut(a, older)
		w.startInTurn(0, 1, 2)
		w.wantSetAside(a, "later value")
	})
}

// A repeated recovery must also name the nodes that the rebuilt database has yet to see.
func TestRepeatedRecoveryAwaitsEveryReplica(t *testing.T) {
	cluster.play(t, func(w *world) {
		f, saved := w.purgeAfterCopies(nil, "first")
		saved.returnDisks(w.machines[0])
		plan := w.applyRecover(w.newRecoverRun(losePurge["lost"](f, saved)))
		w.must(containing(plan.Notes, "repeat any `strandline topic trim`", "repeat any `strandline topic erase`"))
		w.own.setLost(false)
		w.startInTurn(0)
		w.stopNodes(w.machines[0])
		w.must(containing(w.applyRecover(w.newRecoverRun(nil)).Next, "start nodes 1, 2, 3"))
		w.startInTurn(0, 1, 2)
		w.wantValues(f.classic, "first")
	})
}

// The first node to start has missed the purge, and so the cluster runs on without it.
func TestLogsOfAPurgeAreSetAsideAfterAMissedRollback(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		f, saved := w.purgeAfterCopies(configs, "first", "second")
		losePurge["rolled back"](f, saved)
		saved.returnDisks(w.machines[2])
		w.startInTurn(2, 0, 1)
		w.produce(f.classic, "next")
		w.wantRecords(f.classic, atOffsets(0, "purged", "next"))
		w.awaitCopies("next", w.machines...)
		w.must(containing(checked(w.machines[0].conditions())(w), "is undone, including classic/0"))
		for _, m := range w.machines[:2] {
			w.require(m.shows("logs-set-aside") && m.stores("second"), "%s has kept no copy", m.name)
			w.equal(len(m.glob("*-0.before-*/h?")), 1)
		}
		w.must(w.machines[0].broker().Purge(w.ctx, "classic", broker.History{Gen: 1}))
		w.sleep(lease)
		w.require(containing(checked(w.machines[0].conditions())(w), "is undone") != nil, "the purge is still named")
	})
}

// continueWithoutPurge recovers a cluster in which only the first node has the purge, and elects another without it.
func (w *world) continueWithoutPurge(configs settings) (*fork, stores) {
	w.start()
	w.createOn("awaited", nil, w.machines[0]) // so that the recovery has not ended when that node returns
	f, saved := w.copyAndPurge(configs, "first", "second")
	saved.returnDisks(w.machines[1:]...)
	saved.backup = f.older.Clone()
	w.applyRecover(w.newRecoverRun(losePurge["lost"](f, saved)))
	w.own.setLost(false)
	w.startInTurn(1, 2)
	w.must(w.machines[1].electIn("classic"))
	w.produce(f.classic, "continued value")
	return f, saved
}

// recoverAgain rebuilds the database, from a backup if one is given, and starts all nodes but the first.
func (w *world) recoverAgain(backup *memory.Bucket) {
	w.stopNodes(w.machines[1:]...)
	if backup == nil {
		w.dropDatabase()
	} else {
		w.bucket = memory.New()
	}
	w.applyRecover(w.newRecoverRun(backup))
	w.own.setLost(false)
	w.startNodes(w.machines[1:]...)
}

// copyFile gives a file the content that another has, and the current time.
func copyFile(from, to *machine, name string) {
	content := checked(fsys.ReadFile(from.currentDisk(), name))(to.w)
	to.w.must(fsys.WriteFileAtomic(to.currentDisk(), name, content, 0o600))
}

func TestLateNodeRepeatsNoPurgeAfterTheElection(t *testing.T) {
	// The time of the purge proves nothing if the directory has been copied since.
	copyLog := func(m *machine) { copyFile(m, m, m.glob("*-0/partition.metadata")[0]) }
	for name, before := range map[string]func(w *world, backup *memory.Bucket){
		"at once": func(*world, *memory.Bucket) {},
		"after a second recovery": func(w *world, _ *memory.Bucket) {
			w.recoverAgain(nil)
			copyLog(w.machines[0])
		},
		"after one that keeps the database": func(w *world, backup *memory.Bucket) {
			w.recoverAgain(backup)
			copyLog(w.machines[0])
		},
		"after a failed start and a second recovery": func(w *world, _ *memory.Bucket) {
			// A node records the starts before it opens its logs.
			copyFile(w.machines[1], w.machines[0], w.machines[0].config().DataDir+"/claim-history")
			w.recoverAgain(nil)
		},
		"after a recovery from lost disks": func(w *world, _ *memory.Bucket) {
			others := w.machines[1:]
			w.stopNodes(others...)
			w.wipeNodes(others...)
			w.startNodes(others...)
			w.stopNodes(others...)
			w.applyRecover(w.newRecoverRun(nil))
			w.startNodes(others...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				f, saved := w.continueWithoutPurge(configs)
				w.uploadAll(f.classic, 2)
				w.awaitCopies("continued value", w.machines[1:]...)
				before(w, saved.backup)
				w.startNodes(w.machines[0])
				w.wantValues(f.classic, "purged", "continued value")
				w.wantSetAside(w.machines[0], "second")
			})
		})
	}
}

// The late disk has the same history generation as the cluster, from another purge.
func TestLogOfAnotherPurgeIsSetAside(t *testing.T) {
	for _, values := range [][]string{nil, {"one"}, {"one", "two", "three"}} {
		t.Run(fmt.Sprint(len(values)), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				f, _ := w.continueWithoutPurge(configs)
				late := w.machines[0]
				w.must(w.machines[1].broker().PurgeAcceptingLoss(w.ctx, "classic", broker.History{Gen: 1}))
				w.produce(f.classic, values...)
				w.startNodes(late)
				w.awaitInSync(f.classic, w.machines...)
				w.elect(f.classic, late)
				w.produce(f.classic, "next")
				w.wantValues(f.classic, append(values, "next")...)
				w.wantSetAside(late, "second")
			})
		})
	}
}

func TestRecoveryRepeatsAPurgeWithoutLaterRecords(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.playEachStorage(t, func(w *world, configs settings) {
			f, saved := w.purgeAfterCopies(configs)
			f.recoverAndStart(losePurge["lost"](f, saved))
			w.produce(f.classic, "next")
			w.wantRecords(f.classic, atOffsets(0, "next"))
		})
	})
}

func TestInterruptedRecoveryRepeatsThePurge(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		var states []stores
		size.play(t, func(w *world) {
			f, saved := w.purgeAfterCopies(settings{"diskless.enable": "true"}, "first")
			run := recoverOn(w.machines[0], losePurge["lost"](f, saved))
			run.step = func() {
				now := w.stores()
				now.backup = run.backup
				states = append(states, now.clone())
			}
			w.applyRecover(run)
		})
		for i := 0; i < len(states); i += 3 {
			size.play(t, func(w *world) {
				w.sleep(time.Hour) // the clock has begun again
				w.inherit(states[i])
				(&fork{world: w}).recoverAndStart(states[i].backup)
				w.equal(w.leading("classic").Identity().Gen, 2)
				w.equal(len(w.keys("classic")), 1)
			})
		}
	})
}

// The late disk has the later leader epoch, but its purge must not delete what the others have acknowledged without it.
func TestRecoveryRepeatsNoPurgeOfAHistoryThatHasContinued(t *testing.T) {
	for _, losesBucket := range []bool{false, true} { // only the other store has the start without that disk
		t.Run(fmt.Sprint("losesBucket=", losesBucket), func(t *testing.T) {
			directed(t, func(w *world, late, b, c *machine) {
				p := w.createOn("classic", nil, b, c, late)
				w.produce(p, "purged")
				w.uploadAll(p, 1)
				backup := w.firstRound(b)
				older := w.stores().clone()
				w.electUpTo(p, p.row().Epoch+12, b, c)
				w.must(b.broker().Purge(w.ctx, "classic", broker.History{Gen: 1}))
				w.produce(p, "later value")
				w.sleep(15 * time.Second) // for the disk to record all starts
				w.rollBackAllBut(late, older)
				w.startNodes(b, c)
				w.awaitInSync(p, b, c)
				w.produce(p, "next")
				w.stopNodes(b, c)
				run := recoverOn(late, nil)
				if losesBucket {
					w.bucket, run.backup = memory.New(), backup
				} else {
					w.wantRecoveryToAwait("node 1", late)
					w.database.Store(model.New(model.Options{}))
					run.on = b
				}
				w.applyRecover(run)
				w.own.setLost(false)
				w.forgetClaim(late) // it is otherwise refused, as the original of restored stores
				w.startNodes(w.machines...)
				w.wantRecords(p, atOffsets(0, "purged", "next"))
				w.wantSetAside(late, "later value")
			})
		})
	}
}

// Only the other disks show that a copy of the same backup was promoted and continued before, or even purged.
func TestRepeatedPurgeKeepsACopyOfAHistoryThatHasContinued(t *testing.T) {
	for _, purgedAgain := range []bool{false, true} {
		t.Run(fmt.Sprint("purgedAgain=", purgedAgain), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				f, saved := w.continueWithoutPurge(configs)
				others := w.machines[1:]
				if purgedAgain {
					w.must(others[0].broker().PurgeAcceptingLoss(w.ctx, "classic", broker.History{Gen: 1}))
				}
				w.produce(f.classic, "other value")
				w.awaitCopies("other value", others...)
				w.crashNodes(others...)
				losePurge["lost"](f, saved)
				w.applyRecover(w.newRecoverRun(saved.backup))
				w.own.setLost(false)
				if purgedAgain {
					w.startInTurn(0, 1, 2)
				} else { // one log is open when the purge is repeated
					w.startInTurn(1, 0, 2)
				}
				w.wantValues(f.classic, "first", "second")
				w.require(others[0].stores("other value") && others[1].stores("other value"), "a copy is gone")
			})
		})
	}
}

// The log of the lost purge has the later leader epochs, and would win the election.
func TestRepeatedPurgeSetsALongerLivedOneAside(t *testing.T) {
	cluster.play(t, func(w *world) {
		f, saved := w.purgeAfterCopies(nil)
		others := w.machines[1:]
		w.startNodes(w.machines...)
		w.awaitInSync(f.classic, w.machines...)
		w.electUpTo(f.classic, 220, others[0], others[1])
		w.produce(f.classic, "later value")
		w.awaitCopies("later value", w.machines...)
		w.crashNodes(w.machines...)
		w.sleep(lease)
		saved.returnDisks(others...)
		losePurge["rolled back"](f, saved)
		w.startInTurn(1, 2)
		w.must(others[0].broker().PurgeAcceptingLoss(w.ctx, "classic", broker.History{Gen: 1}))
		w.require(f.classic.row().FirstEpoch < 220, "the second purge has the later epoch")
		w.produce(f.classic, "other value")
		w.crashNodes(others...)
		w.applyRecover(w.newRecoverRun(losePurge["lost"](f, saved)))
		w.own.setLost(false)
		w.startInTurn(1, 0, 2)
		w.wantValues(f.classic, "other value")
		w.wantSetAside(w.machines[0], "later value")
	})
}

// Two nodes run on after a rollback, and the operator then returns to the stores with the purge.
func TestRecordedPurgeKeepsACopyOfAHistoryThatHasContinued(t *testing.T) {
	for _, rebuilds := range []bool{false, true} {
		t.Run(fmt.Sprint("rebuilds=", rebuilds), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				f, saved := w.purgeAfterCopies(configs, "first")
				purged, others := w.stores().clone(), w.machines[1:]
				saved.returnDisks(others...)
				losePurge["rolled back"](f, saved)
				w.startInTurn(1, 2)
				w.produce(f.classic, "continued value", "and another")
				w.awaitCopies("and another", others...)
				w.crashNodes(others...)
				w.sleep(lease)
				w.bucket = purged.bucket
				w.restoreDatabase(purged.database)
				if rebuilds {
					w.dropDatabase()
					w.applyRecover(w.newRecoverRun(nil))
					w.own.setLost(false)
					w.forgetClaim(others[0]) // they are otherwise refused
					w.forgetClaim(others[1])
				}
				w.startInTurn(0, 1, 2)
				w.wantValues(f.classic, "first")
				w.awaitInSync(f.classic, w.machines...)
				w.require(others[0].stores("and another") && others[1].stores("and another"), "a copy is gone")
			})
		})
	}
}

// The recovered database assigns the partition to its earlier node.
func TestRecoveryRepeatsThePurgeOfAMovedLog(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("classic", nil, a)
		w.produce(p, "purged")
		w.uploadAll(p, 1)
		backup := w.firstRound(a)
		w.must(a.reassign(p, b.id))
		w.await("the move", func() bool { return slices.Equal(p.row().Replicas, []tiers.NodeID{b.nodeID()}) })
		w.awaitLeader(p)
		w.must(b.broker().Purge(w.ctx, "classic", broker.History{Gen: 1}))
		w.produce(p, "later value")
		w.sleep(15 * time.Second) // for the disks to record all starts
		w.crashNodes(w.machines...)
		w.bucket = memory.New()
		w.dropDatabase()
		w.applyRecover(w.newRecoverRun(backup))
		w.own.setLost(false)
		w.startInTurn(1, 0, 2)
		w.wantValues(p, "later value")
		w.wantNothingSetAside()
	})
}

func TestRebuildOfAClusterLeavesAPurgeToRecover(t *testing.T) {
	cluster.play(t, func(w *world) {
		f, saved := w.purgeAfterCopies(nil, "later value")
		m := w.machines[0]
		w.bucket = saved.bucket
		w.dropDatabase()
		deps := gateway.RebuildDeps{InPlace: true, FS: m.currentDisk(), Bucket: w.bucket, Store: w.database.Load()}
		for _, note := range []string{"use `strandline recover` instead", "how to import the later records"} {
			deps.DryRun = !deps.DryRun
			w.must(containing(checked(gateway.Rebuild(w.ctx, m.config(), deps))(w).Notes, note))
		}
		w.startNodes(w.machines...)
		w.wantValues(f.classic, "purged")
		w.require(m.shows("logs-set-aside") && m.stores("later value"), "no copy is left")
	})
}

// Release 0.6.0 keeps no claim-history.
func TestSingleNodeRepeatsAPurgeWithoutItsMarks(t *testing.T) {
	eachLostPurge(t, singleNode, func(f *fork, backup *memory.Bucket) {
		f.forgetClaim(f.machines[0])
		f.recoverAndStart(backup)
		f.wantValues(f.classic, "first", "second")
	})
}

func TestReturningDiskPurgesNothingThatAnotherHasWritten(t *testing.T) {
	t.Run("with a claim", func(t *testing.T) { returnPurgedDisk(t, false) })
	t.Run("without one", func(t *testing.T) { returnPurgedDisk(t, true) })
}

func returnPurgedDisk(t *testing.T, losesClaim bool) {
	t.Helper()
	singleNode.playEachStorage(t, func(w *world, configs settings) {
		f, saved := w.purgeAfterCopies(configs, "first", "second")
		m := w.machines[0]
		for range 10 { // until its leader epoch is the later one
			w.startNodes(m)
			w.produce(f.classic, "more")
			w.stopNodes(m)
		}
		original := m.currentDisk().KillCopy()
		w.wipeNodes(m)
		w.bucket = saved.bucket
		f.recoverAndStart(nil)
		w.produce(f.classic, "next")
		w.uploadAll(f.classic, 2)
		w.stopNodes(m)
		m.crash(func(*mem.FS) *mem.FS { return original })
		w.forgetClaim(m) // as with release 0.6.0, nothing then shows where the histories part
		if losesClaim {
			w.must(w.bucket.Delete(w.ctx, w.bucket.Keys("cluster/claim")...))
		}
		deps := gateway.RebuildDeps{InPlace: true, TakeOver: true, FS: m.currentDisk(), Bucket: w.bucket}
		checked(gateway.Rebuild(w.ctx, m.config(), deps))(w)
		w.startNodes(m)
		w.wantRecords(f.classic, atOffsets(0, "purged", "next"))
		w.wantSetAside(m, "second")
	})
}
