package simulation

// A recovery can find a partition in the middle of a switch, even if the disks have gone on in phase 2. It must then
// keep the records of every disk, as it does for any other partition, and its advice must work (N14).

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (w *world) awaitPhase2(p *partition) {
	w.awaitEqual("the phase", func() any { return p.row().Seal.Phase }, seal.Phase2)
}

// backUpPhase1 switches the classic partition, and makes f.older a backup from phase 1, which has only the records that
// were uploaded before. It returns a copy of the stores from that time.
func (f *fork) backUpPhase1() stores {
	f.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true})
	live := f.bucket
	beginSwitch(f)
	f.older = f.round()
	saved := f.stores().clone()
	live.Clear()
	f.bucket = live
	f.awaitPhase2(f.classic)
	return saved
}

// crashAfterPhase1 stops the nodes after a switch. The copies from phase 1 have "first", and their leader has "tail",
// which ends the classic records, and "second". The other disks have "last" too, and only that if evicts is set.
func (w *world) crashAfterPhase1(evicts bool) (*fork, stores) {
	w.start()
	p := w.createOn("classic", nil, w.machines...)
	f, others := &fork{world: w, classic: p}, w.machines[1:]
	w.produce(p, "first")
	w.uploadAll(p, 1)
	w.produce(p, "tail")
	saved := f.backUpPhase1()
	w.produce(p, "second")
	w.awaitCopies("second", w.machines...)
	w.uploadAll(p, 3)
	w.stopNodes(w.machines[0])
	if evicts {
		w.must(others[0].configure(p, settings{"local.retention.bytes": "0"}))
		w.sleep(10 * time.Minute) // for the retention
		w.equal(w.leading("classic").View().LocalLogStart, 3)
		w.must(others[0].configure(p, settings{"local.retention.bytes": "-2"}))
	}
	w.sleep(lease)
	w.produce(p, "last")
	w.awaitCopies("last", others...)
	w.sleep(lease)
	w.crashNodes(others...)
	w.sleep(lease)
	return f, saved
}

// recoverPhase1 loses all but the disks of crashAfterPhase1, and recovers from the backup. No node runs.
func (w *world) recoverPhase1(evicts bool) *partition {
	f, _ := w.crashAfterPhase1(evicts)
	w.dropDatabase()
	w.bucket = memory.New()
	plan := w.applyRecover(recoverOn(w.machines[0], f.older))
	w.must(containing(plan.Unknown, "classic/0, offsets [1,2), unless a node's disk has them"))
	w.own.setLost(false)
	return f.classic
}

// wantWholeLog checks that every record of crashAfterPhase1 is served, and that no replica has set its log aside.
func (w *world) wantWholeLog(p *partition) {
	w.awaitPhase2(p)
	w.produce(p, "next")
	w.wantValues(p, "first", "tail", "second", "last", "next")
	w.awaitInSync(p, w.machines...)
	for _, m := range w.machines {
		w.require(!m.shows("logs-set-aside"), "%s has set its log aside", m.name)
	}
}

func TestLongestLogContinuesABackupFromPhase1(t *testing.T) {
	for _, evicts := range []bool{false, true} {
		for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}} {
			t.Run(fmt.Sprint("evicts=", evicts, ",order=", order), func(t *testing.T) {
				cluster.play(t, func(w *world) {
					p := w.recoverPhase1(evicts)
					w.startInTurn(order...)
					w.wantWholeLog(p)
				})
			})
		}
	}
}

func TestPlanOfASingleNodeInPhase1NamesWhatItsDiskLacks(t *testing.T) {
	for _, evicts := range []bool{false, true} {
		t.Run(fmt.Sprint("evicts=", evicts), func(t *testing.T) {
			singleNode.play(t, func(w *world) {
				w.start()
				m := w.machines[0]
				f := &fork{world: w, classic: w.createOn("classic", nil, m)}
				w.produce(f.classic, "tail")
				f.backUpPhase1()
				if evicts {
					w.evictUploaded("classic")
				}
				w.loseDatabase(memory.New())
				plan := w.applyRecover(recoverOn(m, f.older))
				w.equal(len(plan.Lost) > 0, evicts)
			})
		})
	}
}

// Before the election, an override would not see the object-first records on the disks.
func TestSwitchAwaitsTheElectionOfARecovery(t *testing.T) {
	cluster.play(t, func(w *world) {
		p := w.recoverPhase1(false)
		w.startNodes(w.machines[:2]...)
		w.sleep(time.Minute)
		node := w.machines[0].broker()
		w.must(containing(checked(node.SwitchStatus("classic"))(w)[0].Cause, "awaits its replicas"))
		_, err := node.Reseal(w.ctx, "classic", 0, 1, true)
		w.rejected(err, "no leader is elected")
		_, err = node.ForcePhase2(w.ctx, "classic", 0, true)
		w.rejected(err, "no leader is elected")
		w.startNodes(w.machines[2])
		w.wantValues(p, "first", "tail", "second", "last")
	})
}

func TestBackupFromPhase1ContinuesWithoutANode(t *testing.T) {
	for lost := range nodes {
		t.Run(fmt.Sprint("lost=", lost), func(t *testing.T) {
			cluster.play(t, func(w *world) {
				p := w.recoverPhase1(false)
				a, b := w.machines[(lost+1)%nodes], w.machines[(lost+2)%nodes]
				w.startNodes(a, b)
				w.sleep(time.Minute)
				w.must(containing(checked(a.conditions())(w), "topic elect classic/0 --unclean"))
				w.must(a.electIn("classic"))
				w.awaitPhase2(p)
				w.wantValues(p, "first", "tail", "second", "last")
			})
		})
	}
}

func TestBackupFromPhase1ContinuesWithEmptyDisks(t *testing.T) {
	for kept, want := range map[int][]string{0: {"first", "tail", "second"}, 2: {"first", "tail", "second", "last"}} {
		t.Run(fmt.Sprint("kept=", kept), func(t *testing.T) {
			cluster.play(t, func(w *world) {
				p := w.recoverPhase1(false)
				w.wipeNodes(w.machines[(kept+1)%nodes], w.machines[(kept+2)%nodes])
				w.startNodes(w.machines...)
				w.awaitPhase2(p)
				w.wantValues(p, want...)
			})
		})
	}
}

func TestBackupFromPhase1ContinuesWithoutAnyDisk(t *testing.T) {
	for name, accept := range map[string]func(*world){
		"reopen": func(w *world) { w.must(w.reopenClassic(true)) },
		"force":  func(w *world) { checked(w.machines[1].broker().ForcePhase2(w.ctx, "classic", 0, true))(w) },
	} {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				p := w.recoverPhase1(false)
				w.wipeNodes(w.machines...)
				w.startNodes(w.machines...)
				w.sleep(time.Minute)
				w.rejected(w.reopenClassic(false), "are not in the bucket or on this disk")
				accept(w)
				w.awaitPhase2(p)
				w.produce(p, "next")
				w.equal(fmt.Sprint(slices.Sorted(maps.Keys(w.keys("classic")))), "[0 2]")
			})
		})
	}
}

// electEmptyDisks gives up the first node, which alone has records.
func (w *world) electEmptyDisks() {
	others := w.machines[1:]
	w.wipeNodes(others...)
	w.startNodes(others...)
	w.sleep(time.Minute)
	w.rejected(others[0].electIn("classic"), "are not in the bucket or on this disk")
}

func TestUncleanElectionInPhase1GivesUpNoClassicRecord(t *testing.T) {
	cluster.play(t, func(w *world) {
		p := w.recoverPhase1(false)
		w.electEmptyDisks()
		w.startNodes(w.machines[0])
		w.awaitPhase2(p)
		w.wantValues(p, "first", "tail", "second")
	})
}

func TestResealFollowsAnUncleanElectionInPhase1(t *testing.T) {
	for _, opened := range []bool{false, true} { // the first node has found its log beyond the WAL
		t.Run(fmt.Sprint("opened=", opened), func(t *testing.T) {
			cluster.play(t, func(w *world) {
				p, m := w.recoverPhase1(false), w.machines[0]
				if opened {
					w.startNodes(m)
					w.sleep(time.Minute)
					w.stopNodes(m)
				}
				w.electEmptyDisks()
				checked(w.machines[1].broker().Reseal(w.ctx, "classic", 0, 1, true))(w)
				w.startNodes(m)
				w.produce(p, "next")
				w.awaitCopies("next", m)
				w.wantRecordsOn(m, p, atOffsets(0, "first", "next"))
				w.wantSetAside(m, "second")
			})
		})
	}
}

// The backup has the first node out of sync, so that it compares its log only once, and before the reseal.
func TestResealKeepsACopyOfRecordsBeyondTheWAL(t *testing.T) {
	cluster.play(t, func(w *world) {
		w.start()
		m, leader := w.machines[0], w.machines[1]
		p := w.createOn("classic", nil, leader, w.machines[2], m)
		w.produce(p, "first")
		w.uploadAll(p, 1)
		w.produce(p, "tail")
		w.awaitCopies("tail", m)
		w.stopNodes(m)
		w.awaitInSync(p, w.machines[1:]...)
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true})
		w.must(leader.broker().Switch(w.ctx, "classic", broker.SwitchOptions{AllowOfflineReplicas: true}))
		w.sleep(lease)
		backup := w.firstRound(leader)
		w.startNodes(m)
		w.produce(p, "second")
		w.awaitCopies("second", m)
		w.sleep(lease)
		w.loseDatabase(memory.New())
		w.applyRecover(recoverOn(m, backup))
		w.own.setLost(false)
		w.startInTurn(0)
		w.stopNodes(m)

		w.electEmptyDisks()
		checked(leader.broker().Reseal(w.ctx, "classic", 0, 1, true))(w)
		w.startNodes(m)
		w.produce(p, "next")
		w.awaitCopies("next", m)
		w.wantRecordsOn(m, p, atOffsets(0, "first", "next"))
		w.wantSetAside(m, "second")
	})
}

// Only a follower has the record whose WAL object is lost, and it starts last.
func TestAcceptedGapInPhase1AwaitsEveryReplica(t *testing.T) {
	directedAfter(t, func(w *world) { w.tune = noUploadOnStop }, func(w *world, a, b, c *machine) {
		p := w.createOn("classic", nil, a, b, c)
		w.produce(p, "first")
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true})
		w.awaitInSync(p, a, b, c)
		w.must(a.broker().Switch(w.ctx, "classic", broker.SwitchOptions{}))
		w.sleep(lease)
		w.must(a.broker().Snapshot(w.ctx))
		outdated := a.currentDisk().KillCopy()
		w.produce(p, "second")
		lost := w.bucket.Keys(remote.WALPrefix + "data/")
		w.produce(p, "last")
		w.awaitCopies("last", b, c)
		w.sleep(lease)
		w.crashNodes(a, b, c)
		a.crash(func(*mem.FS) *mem.FS { return outdated })
		w.bucket.Clear()
		w.must(w.bucket.Delete(w.ctx, lost...))
		w.acceptInPlace()
		w.startNodes(a)
		w.sleep(2 * lease)
		w.startNodes(b, c)
		w.wantValues(p, "first", "second", "last")
	})
}

// The backup names the first node as in sync, but its disk is a copy from before it discarded a record.
func TestOutdatedDiskDoesNotDelayABackupFromPhase1(t *testing.T) {
	cluster.play(t, func(w *world) {
		w.start()
		p := w.createOn("classic", settings{"min.insync.replicas": "1"}, w.machines...)
		f := &fork{world: w, classic: p}
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		w.produce(p, "first")
		w.uploadAll(p, 1)
		w.awaitCopies("first", w.machines...)
		w.stopNodes(b, c)
		w.sleep(lease)
		w.produce(p, "discarded")
		outdated := a.currentDisk().KillCopy()
		w.failOver(p, b, a)
		w.startNodes(c, a)
		w.produce(p, "tail")
		f.backUpPhase1()
		w.produce(p, "second")
		w.awaitCopies("second", w.machines...)
		w.sleep(lease)
		w.crashNodes(w.machines...)
		a.crash(func(*mem.FS) *mem.FS { return outdated })
		w.sleep(lease)
		w.dropDatabase()
		w.bucket = memory.New()
		w.applyRecover(recoverOn(b, f.older))
		w.own.setLost(false)
		w.startNodes(w.machines...)
		w.wantValues(p, "first", "tail", "second")
		w.wantSetAside(a, "discarded")
	})
}

// The other history has an earlier timestamp, so only the record of the recovery shows it.
func TestEvictedLogDoesNotContinueAHistoryFromPhase1(t *testing.T) {
	for name, promote := range promotions {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				f := w.meetHistoryPromotedBy(promote, func(f *fork) {
					f.backUpPhase1()
					w.produce(f.classic, "evicted")
					w.uploadAll(f.classic, 2)
					w.evictUploaded("classic")
					w.produce(f.classic, "last")
					w.sleep(lease) // for the replicas
				}, func(f *fork) {
					w.awaitPhase2(f.classic)
					w.produceDated(f.classic, "other", -time.Hour)
				})
				f.recoverAndStart(nil)
				w.wantValues(f.classic, "first", "other")
				w.equal(w.leading("classic").View().LogEnd, 2)
				m := w.machines[0]
				w.await("the copy", func() bool { return m.shows("logs-set-aside") && m.stores("last") })
			})
		})
	}
}

// holdSwitchPending is uploadBeyondABackup, followed by a switch that waits for the last node. All nodes then crash.
func (w *world) holdSwitchPending() (*partition, *memory.Bucket) {
	p, backup := w.uploadBeyondABackup()
	w.crashNodes(w.machines[2])
	w.must(w.produceTo(w.machines[0], "classic", 1)) // the seal waits until every in-sync replica has this
	w.must(w.machines[0].broker().Switch(w.ctx, "classic", broker.SwitchOptions{}))
	w.crashNodes(w.machines[:2]...)
	w.equal(p.row().Seal.Phase, seal.Pending)
	return p, backup
}

func TestLeaderlessPendingSwitchFollowsTheAdvice(t *testing.T) {
	for _, recovered := range []bool{false, true} {
		t.Run(fmt.Sprint("recovered=", recovered), func(t *testing.T) {
			cluster.play(t, func(w *world) {
				p, backup := w.holdSwitchPending()
				m := w.machines[2]
				if recovered {
					w.sleep(lease)
					w.bucket = memory.New()
					w.applyRecover(recoverOn(m, backup))
				} else {
					w.wipeNodes(m) // it is then out of sync
				}
				w.startNodes(m)
				w.sleep(time.Minute)
				if !recovered {
					w.rejected(w.reopenClassic(false), "topic switch classic --status")
					w.must(containing(checked(m.conditions())(w), "topic switch classic --abort"))
					checked(m.admin().Switch(w.ctx, "classic", admin.Switch{Action: admin.SwitchAbort}))(w)
				}
				w.must(containing(checked(m.conditions())(w), "topic elect classic/0 --unclean"))
				w.must(m.electIn("classic"))
				w.wantValues(p, "first", "uploaded")
			})
		})
	}
}

// The leader cannot open, so the switch stays pending.
func TestReopenElectsAReturnedVolumeDuringASwitch(t *testing.T) {
	for _, acceptLoss := range []bool{false, true} {
		t.Run(fmt.Sprint("acceptLoss=", acceptLoss), func(t *testing.T) {
			cluster.play(t, func(w *world) {
				p, backup := w.holdSwitchPending()
				w.recoverUnmounted(backup)(w.machines[2])
				w.must(w.reopenClassic(acceptLoss))
				w.awaitPhase2(p)
				w.wantValues(p, "first", "uploaded")
			})
		})
	}
}
