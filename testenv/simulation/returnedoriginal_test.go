package simulation

// The original of a restored machine does not continue a backup of the restored one (N14).

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/importer"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// returnToOriginal leaves the original's nodes down, and ahead of the restored machine's backup in every counter.
func (w *world) returnToOriginal() (f *fork, restored *memory.Bucket) {
	var original stores
	f = w.restoreTogether(func(f *fork, _ *stores) {
		f.writeOwn()
		f.upload("more", 4)
		for i := range 20 {
			w.must(w.machines[0].configure(f.classic, settings{"retention.ms": fmt.Sprint(999_999_999 + i)}))
			w.must(w.machines[0].broker().Snapshot(w.ctx))
		}
		w.sleep(15 * time.Second) // for the disks to record that they have run
		original = w.stores().clone()
	})
	w.startNodes(w.machines...)
	f.upload("other", 2)
	restored = w.round()
	w.rollBackAllBut(nil, original)
	w.sleep(2 * lease)
	return f, restored
}

func TestOriginalTakesNoBackupOfTheRestoredMachine(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for _, restarted := range []bool{false, true} {
			t.Run(fmt.Sprint("restarted=", restarted), func(t *testing.T) {
				size.play(t, func(w *world) {
					f, restored := w.returnToOriginal()
					if restarted {
						w.startNodes(w.machines...)
						repair := checked(importer.NewRepair(w.ctx, w.machines[0].admin(), restored))(w)
						w.require(!repair.Trusted, "a repair trusts the backup")
						w.stopNodes(w.machines...)
					}
					own := w.round()
					w.rejected(w.roundTo(restored.Clone()), "so the backup keeps")
					w.rejected(f.refusalFor(w.bucket, restored), twoHistories)
					w.rejected(f.refusalFor(memory.New(), restored), forgottenRefusal)
					w.dropDatabase()
					w.must(containing(f.refusalFor(memory.New(), restored), forgottenRefusal, "the data directory /data"))

					f.recoverAndStart(own)
					f.wantBoth("first", "evicted", "last", "more")
				})
			})
		}
	})
}

func TestOriginalDisksJoinNoBackupOfTheRestoredCluster(t *testing.T) {
	cluster.play(t, func(w *world) {
		f, restored := w.returnToOriginal()
		w.bucket = memory.New()
		w.dropDatabase()
		w.applyRecover(w.newRecoverRun(restored)) // on a machine that is no node
		for _, m := range w.machines {
			w.rejected(w.refusalOf(m), forgottenRefusal)
		}
		w.wipeNodes(w.machines...)
		w.startNodes(w.machines...)
		f.wantBoth("first", "other")
	})
}

// ownWrites each add "own" to one partition.
var ownWrites = map[string]func(f *fork){
	"on the disks": func(f *fork) { f.produce(f.classic, "own") },
	"upload": func(f *fork) {
		f.produce(f.classic, "own")
		f.uploadAll(f.classic, 2)
	},
	"commit": func(f *fork) { f.produce(f.wal, "own") },
}

// returnAfter is returnToOriginal for an original that has crashed some time after a write. The restored machine has
// run continued.
func (w *world) returnAfter(write func(*fork), ran time.Duration, continued func(*fork)) (_ *fork, _ *memory.Bucket) {
	var original stores
	f := w.restoreTogether(func(f *fork, _ *stores) {
		write(f)
		w.awaitCopies("own", w.machines...)
		w.sleep(ran)
		original = w.stores().clone()
	})
	w.startNodes(w.machines...)
	continued(f)
	restored := w.round()
	w.rollBackAllBut(nil, original)
	w.sleep(2 * lease)
	return f, restored
}

func uploadOther(f *fork) { f.upload("other", 2) }

func eachOwnWrite(t *testing.T, test func(w *world, name string, write func(*fork))) {
	t.Helper()
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for name, write := range ownWrites {
			t.Run(name, func(t *testing.T) { size.play(t, func(w *world) { test(w, name, write) }) })
		}
	})
}

func TestOriginalThatHasRunOnIsKeptApartWhateverItWrote(t *testing.T) {
	eachOwnWrite(t, func(w *world, name string, write func(*fork)) {
		f, restored := w.returnAfter(write, 15*time.Second, uploadOther)
		live, store := w.bucket, map[bool]string{true: "the data directory", false: "the control database"}[w.single()]
		w.rejected(f.refusalFor(live, restored), "the recorded starts do not show")
		w.must(containing(f.refusalFor(memory.New(), restored), forgottenRefusal, store))
		w.dropDatabase()
		w.must(containing(f.refusalFor(memory.New(), restored), forgottenRefusal, "the data directory"))

		w.bucket = live
		f.recoverAndStart(nil)
		w.wantValues(map[bool]*partition{false: f.classic, true: f.wal}[name == "commit"], "first", "own")
	})
}

func TestOriginalBucketIsKeptApartByItsUploads(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f, restored := w.returnAfter(ownWrites["upload"], 0, uploadOther)
			w.dropDatabase()
			w.wipeNodes(w.machines...)
			w.rejected(f.refusalFor(w.bucket, restored), twoHistories)
		})
	})
}

// The disks have not recorded that they went on, so only their records show it.
func TestOriginalThatCrashedAtOnceSetsItsRecordsAside(t *testing.T) {
	eachOwnWrite(t, func(w *world, _ string, write func(*fork)) {
		f, restored := w.returnAfter(write, 0, uploadOther)
		w.bucket = memory.New()
		w.dropDatabase()
		plan := w.applyRecover(recoverOn(w.machines[0], restored))
		w.must(containing(plan.Notes, map[bool]string{true: "that log is set aside", false: "aside"}[w.single()]))
		w.own.setLost(false)
		w.startNodes(w.machines...)
		f.wantBoth("first", "other")
		for _, m := range w.machines {
			w.await("the copy on "+m.name, func() bool { return m.shows("logs-set-aside") && m.stores("own") })
		}
	})
}

func switchAndUpload(f *fork) {
	f.retry("the switch", func() error { // it needs all replicas in sync
		return f.machines[0].broker().Switch(f.ctx, "classic", broker.SwitchOptions{})
	})
	f.awaitEqual("the phase", func() any { return f.classic.row().Seal.Phase }, seal.Phase2)
	uploadOther(f)
}

// beginSwitch leaves a bucket in which the switch is in phase 1.
func beginSwitch(f *fork) {
	f.awaitLeader(f.classic)
	if !f.single() {
		f.awaitInSync(f.classic, f.machines...)
	}
	f.bucket.Add(memory.Fault{Ops: ^memory.OpPut, Key: remote.TopicsPrefix, Sticky: true}) // phase 2 checks the segments
	leader := f.leaderOf(f.classic).broker()
	f.must(leader.Switch(f.ctx, "classic", broker.SwitchOptions{}))
	f.sleep(lease)
	f.equal(f.classic.row().Seal.Phase, seal.Phase1)
	f.must(leader.Snapshot(f.ctx))
	f.bucket = f.bucket.Clone()
}

func TestOriginalThatCrashedAtOnceKeepsACopyBesideASwitch(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f, restored := w.returnAfter(ownWrites["on the disks"], 0, switchAndUpload)
			w.bucket = memory.New()
			w.dropDatabase()
			f.recoverAndStart(restored)
			f.wantBoth("first", "other")
			for _, m := range w.machines {
				w.await("the copy on "+m.name, func() bool { return m.shows("logs-set-aside") && m.stores("own") })
			}
		})
	})
}

// meetPromotedHistory loses the database of a cluster that began with a backup and has run continued. Its bucket then
// gets the disks of the original, which had run own since that backup. The nodes are down.
func (w *world) meetPromotedHistory(own, continued func(*fork)) *fork {
	return w.meetHistoryPromotedBy(promotions["recover"], own, continued)
}

func (w *world) meetHistoryPromotedBy(promote, own, continued func(*fork)) *fork {
	var original stores
	f := w.restoreTogether(func(f *fork, _ *stores) {
		own(f)
		original = w.stores().clone()
	})
	w.wipeNodes(w.machines...)
	w.dropDatabase()
	w.bucket = memory.New()
	promote(f)
	continued(f)
	original.bucket = w.bucket
	w.rollBackAllBut(nil, original)
	w.dropDatabase()
	return f
}

// No replica awaits an election, and the rebuild leaves the nodes only a possible rollback.
func TestOriginalDisksKeepACopyBesideTheSwitchOfAPromotedBackup(t *testing.T) {
	for name, continued := range map[string]func(*fork){"finished": switchAndUpload, "in phase 1": beginSwitch} {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				f := w.meetPromotedHistory(func(f *fork) {
					f.produce(f.classic, "own")
					w.awaitCopies("own", w.machines...)
				}, continued)
				f.recoverAndStart(nil)
				w.awaitEqual("the phase", func() any { return f.classic.row().Seal.Phase }, seal.Phase2)
				w.wantValues(f.classic, map[bool][]string{true: {"first", "other"}, false: {"first"}}[name == "finished"]...)
				for _, m := range w.machines {
					w.await("the copy on "+m.name, func() bool { return m.shows("logs-set-aside") && m.stores("own") })
				}
			})
		})
	}
}

// The promoted cluster has sealed a record that it has not uploaded, and the disks have another at its offset.
func TestOriginalDisksKeepACopyBesideAForcedSwitch(t *testing.T) {
	cluster.play(t, func(w *world) {
		f := w.meetPromotedHistory(func(f *fork) {
			f.produce(f.classic, "own")
			w.awaitCopies("own", w.machines...)
		}, func(f *fork) {
			f.produce(f.classic, "other")
			f.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true})
			beginSwitch(f)
		})
		m := w.machines[0]
		deps := gateway.RebuildDeps{InPlace: true, FS: m.currentDisk(), Bucket: w.bucket, Store: w.database.Load()}
		checked(gateway.Rebuild(w.ctx, m.config(), deps))(w)
		w.own.setLost(false)
		w.startNodes(w.machines...)
		w.sleep(time.Minute)
		f.forceAdvisedSwitch()
		w.equal(w.leading("classic").View().LogEnd, 2)
		w.equal(len(w.keys("classic")), 1)
		w.require(slices.ContainsFunc(w.machines, func(m *machine) bool { return m.stores("own") }), "no copy is left")
	})
}

// The original has removed a key's first record in favor of one that the promoted history lacks.
func TestCompactedLogIsNotTruncatedToTheSwitchOfAPromotedBackup(t *testing.T) {
	cluster.play(t, func(w *world) {
		var p *partition
		f := w.meetPromotedHistory(func(f *fork) {
			p = w.createOn("compacted", settings{"cleanup.policy": "compact"}, w.machines...)
			w.connect(p).write(keyed("hot", "common value"))
			w.connect(p).write(keyed("cold", "other key"))
			w.uploadAll(p, 2)
			f.older = w.round()
			w.connect(p).write(keyed("hot", "own value"))
			w.uploadAll(p, 3)
			leader := w.leaderOf(p)
			w.await("the compaction", func() bool { return leader.compact(p) == nil && !leader.stores("common value") })
			w.sleep(2 * time.Minute) // for the replicas
		}, func(*fork) {
			w.retry("the switch", func() error {
				return w.machines[0].broker().Switch(w.ctx, "compacted", broker.SwitchOptions{})
			})
			w.awaitEqual("the phase", func() any { return p.row().Seal.Phase }, seal.Phase2)
			w.connect(p).write(keyed("new", "other"))
		})
		f.recoverAndStart(nil)
		w.wantValues(p, "common value", "other key", "other")
	})
}

func TestOpeningThatFailsBesideASwitchMakesOneCopy(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, restored := w.returnAfter(ownWrites["on the disks"], 0, switchAndUpload)
		w.bucket = memory.New()
		w.dropDatabase()
		w.applyRecover(recoverOn(w.machines[0], restored))
		w.own.setLost(false)
		w.bucket.Add(memory.Fault{Ops: memory.OpGet, Key: remote.TopicsPrefix, Sticky: true, Err: remote.ErrUnavailable})
		w.startNodes(w.machines...)
		w.sleep(2 * time.Minute)
		w.bucket.Clear()
		f.wantBoth("first", "other")
		w.equal(len(w.machines[0].glob("*-0.before-*")), 1)
	})
}

func TestCorruptCheckpointDoesNotEndTheComparison(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, restored := w.returnAfter(ownWrites["commit"], 0, uploadOther)
		m := w.machines[0]
		w.bucket = memory.New()
		w.dropDatabase()
		w.applyRecover(recoverOn(m, restored))
		checkpoints := m.glob("*-0/*/continuation-checkpoint")
		w.equal(len(checkpoints), 1)
		w.must(fsys.WriteFileAtomic(m.currentDisk(), checkpoints[0], []byte("corrupt"), 0o600))
		w.own.setLost(false)
		w.startNodes(m)
		f.wantBoth("first", "other")
	})
}

func TestRebuildInPlaceComparesTheLogsOfAnOriginal(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, restored := w.returnAfter(ownWrites["commit"], 0, uploadOther)
		m := w.machines[0]
		w.bucket = restored
		w.dropDatabase()
		deps := gateway.RebuildDeps{InPlace: true, Promote: true, TakeOver: true, FS: m.currentDisk(), Bucket: restored}
		w.must(containing(checked(gateway.Rebuild(w.ctx, m.config(), deps))(w).Notes, "that log is set aside"))
		w.own.setLost(false)
		w.startNodes(m)
		f.wantBoth("first", "other")
		w.wantSetAside(m, "own")
	})
}

// The database has a higher stamp than the disk, and every mark that it knows.
func TestOriginalDisksAreLateReplicasOfTheRestoredCluster(t *testing.T) {
	for _, name := range []string{"on the disks", "commit"} {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				var original stores
				f := w.restoreTogether(func(f *fork, _ *stores) {
					ownWrites[name](f)
					w.awaitCopies("own", w.machines...)
					w.sleep(lease)
					w.stopNodes(w.machines...)
					original = w.stores().clone()
					w.startNodes(w.machines...)
				})
				w.startNodes(w.machines...)
				f.upload("other", 2)
				w.sleep(5 * time.Minute)
				restored := w.stores().clone()
				restored.disks[2] = original.disks[2]
				w.rollBackAllBut(nil, restored)
				w.startNodes(w.machines...)
				f.wantBoth("first", "other")
				w.wantSetAside(w.machines[2], "own")
			})
		})
	}
}

// The other nodes have only lost their leases for a moment, and go on without a start.
func TestNodeThatDiesDuringItsMarkLeavesOneHistory(t *testing.T) {
	for name, write := range map[string]memory.Fault{
		"in the database": {Err: remote.ErrUnavailable}, "in the claim": {Late: true}, "measured": {Skip: 1, Late: true},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("classic", nil, a, b, c)
				w.produce(p, "first")
				w.stopNodes(a)
				b.pauses.Add(1)
				c.pauses.Add(1)
				w.sleep(2 * lease)
				hold := make(chan struct{})
				write.Ops, write.Key, write.Hold = memory.OpPut, control.ClaimKey, hold
				held := w.bucket.Add(write)
				a.release()
				a.release = nil
				a.supervise()
				w.await("the mark", func() bool { return held() > 0 })
				w.crashNodes(a)
				close(hold)
				b.pauses.Add(-1)
				c.pauses.Add(-1)
				w.sleep(3 * lease)
				w.startNodes(a)
				w.produce(p, "second")
				w.stopNodes(a, b, c)

				stopped := w.stores().clone()
				w.startNodes(a, b, c)
				for _, m := range w.machines {
					_, certain := m.broker().Cluster().Rollbacks()
					w.equal(certain, 0)
				}
				w.rollBackAllBut(nil, stopped)
				w.dropDatabase()
				(&fork{world: w}).recoverAndStart(nil)
				w.wantValues(p, "first", "second")
			})
		})
	}
}
