package simulation

// After a recovery, an empty data directory counts as its node's answer. If it was only an unmounted volume, the real
// one returns later, and must lose no record (N14).

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// unmount gives the nodes empty data directories, and returns a function that gives one of them its own again.
func (w *world) unmount(machines ...*machine) (mount func(*machine)) {
	own := map[*machine]*mem.FS{}
	for _, m := range machines {
		own[m] = m.currentDisk().KillCopy()
	}
	w.wipeNodes(machines...)
	return func(m *machine) { m.crash(func(*mem.FS) *mem.FS { return own[m] }) }
}

// withEmptyDisks starts and stops a cluster while some of its volumes are unmounted.
func (w *world) withEmptyDisks(machines ...*machine) {
	mount := w.unmount(machines...)
	w.startNodes(w.machines...)
	w.sleep(lease)
	w.stopNodes(w.machines...)
	for _, m := range machines {
		mount(m)
	}
}

// returnOneByOne recovers a cluster that is down, runs it with empty data directories, and then mounts the real ones in
// a rolling restart. backup may be nil.
func (w *world) returnOneByOne(p *partition, backup *memory.Bucket, unmounted func()) {
	w.sleep(lease)
	w.applyRecover(recoverOn(w.machines[0], backup))
	w.own.setLost(false)
	mount := w.unmount(w.machines...)
	w.startNodes(w.machines...)
	unmounted()
	w.sleep(2 * time.Minute) // for the stamps to pass those of the real directories
	for _, m := range w.machines {
		w.stopNodes(m)
		mount(m)
		w.startNodes(m)
		w.awaitInSync(p, w.machines...)
	}
}

func TestVolumesThatReturnOneByOneKeepACopy(t *testing.T) {
	for name, unmounted := range map[string]func(*fork){
		"idle":    func(*fork) {},
		"written": func(f *fork) { f.produce(f.classic, "other") },
		"evicted beyond them": func(f *fork) {
			f.upload("other", 2)
			f.upload("another", 3)
			f.upload("yet another", 4)
			f.evictUploaded("classic")
		},
	} {
		for _, lost := range []string{"database", "bucket"} {
			t.Run(fmt.Sprint(lost, ",", name), func(t *testing.T) {
				cluster.play(t, func(w *world) {
					f := w.restoreTogether(func(*fork, *stores) {})
					w.startNodes(w.machines...)
					backup := w.round()
					f.produce(f.classic, "own")
					w.awaitCopies("own", w.machines...)
					w.stopNodes(w.machines...)
					if lost == "bucket" {
						w.bucket = memory.New()
					} else {
						backup = nil
						w.dropDatabase()
					}
					w.returnOneByOne(f.classic, backup, func() { unmounted(f) })
					for _, m := range w.machines {
						w.await("the copy on "+m.name, func() bool { return m.shows("logs-set-aside") && m.stores("own") })
					}
				})
			})
		}
	}
}

func TestVolumesThatReturnKeepAMovedLog(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}} {
		t.Run(fmt.Sprint("first=", order[0]+1), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				w.start()
				a, c := w.machines[0], w.machines[2]
				p := w.createOld(configs, a)
				backup := w.firstRound(a)
				w.moveAndWrite(p, a, c)
				w.stopNodes(w.machines...)
				w.bucket = memory.New()
				w.dropDatabase()
				w.must(containing(w.applyRecover(recoverOn(c, backup)).Next, "every other node that has a data directory"))
				w.own.setLost(false)
				w.withEmptyDisks(w.machines...)
				w.startInTurn(order...)
				w.wantRecovered(p, c, "old", "new")
			})
		})
	}
}

// The old replica has answered with its real disk and the new one with an empty one, so the old one is a later leader.
func TestVolumeThatReturnsToALaterLeaderKeepsACopyOfAMovedLog(t *testing.T) {
	directed(t, func(w *world, _, _, c *machine) {
		p := w.loseMove(settings{}, "both")
		w.withEmptyDisks(c)
		w.startInTurn(2, 0, 1)
		w.produce(p, "next")
		w.wantValues(p, "old", "next")
		w.wantSetAside(c, "new")
	})
}

// The real directories have removed a key's first record in favor of one that the cluster has continued without.
func TestCompactedLogThatReturnsIsNotTruncated(t *testing.T) {
	cluster.play(t, func(w *world) {
		w.start()
		p := w.createOn("compacted", settings{"cleanup.policy": "compact"}, w.machines...)
		w.connect(p).write(keyed("hot", "common value"))
		w.connect(p).write(keyed("cold", "other key"))
		w.uploadAll(p, 2)
		backup := w.firstRound(w.machines[0])
		w.connect(p).write(keyed("hot", "own value"))
		w.uploadAll(p, 3)
		leader := w.leaderOf(p)
		w.await("the compaction", func() bool { return leader.compact(p) == nil && !leader.stores("common value") })
		w.sleep(2 * time.Minute) // for the replicas
		w.stopNodes(w.machines...)
		w.bucket = memory.New()
		w.dropDatabase()
		w.returnOneByOne(p, backup, func() { w.sleep(3 * time.Minute) })
		for _, m := range w.machines {
			w.retry("the election", func() error { return w.storeElection(p, m, false) })
			w.wantValues(p, "common value", "other key")
		}
	})
}

// The database has survived, so the log ends beyond the backup, and only the real directories have what lies between.
func TestVolumesThatReturnFillTheGapAfterABackup(t *testing.T) {
	cluster.play(t, func(w *world) {
		w.start()
		p := w.createOn("wal", settings{"diskless.enable": "true"}, w.machines...)
		w.produce(p, "first")
		backup := w.firstRound(w.machines[0])
		w.produce(p, "own")
		w.uploadAll(p, 2)
		w.sleep(2 * time.Minute) // for the WAL to release it, and for higher stamps than the empty directories get
		w.stopNodes(w.machines...)
		w.bucket = memory.New()
		w.applyRecover(recoverOn(w.machines[0], backup))
		w.withEmptyDisks(w.machines...)
		w.startNodes(w.machines...)
		w.wantValues(p, "first", "own")
	})
}

// uploadBeyondABackup returns a partition with "first" and "uploaded" on every node, and a backup of the former.
func (w *world) uploadBeyondABackup() (*partition, *memory.Bucket) {
	w.start()
	p := w.createOn("classic", settings{"min.insync.replicas": "1"}, w.machines...)
	w.produce(p, "first")
	w.uploadAll(p, 1)
	backup := w.firstRound(w.machines[0])
	w.produce(p, "uploaded")
	w.uploadAll(p, 2)
	w.awaitCopies("uploaded", w.machines...)
	return p, backup
}

// recoverUnmounted loses the bucket of nodes that are down, and starts them from a backup without their volumes. The
// elected replica cannot open, because the database knows of later uploads.
func (w *world) recoverUnmounted(backup *memory.Bucket) (mount func(...*machine)) {
	w.sleep(lease)
	w.bucket = memory.New()
	mountOne := w.unmount(w.machines...)
	w.applyRecover(recoverOn(w.machines[0], backup))
	w.startNodes(w.machines...)
	w.sleep(time.Minute)
	w.rejected(w.reopenClassic(false), "start all replicas with their own disks and run")
	return func(machines ...*machine) {
		w.stopNodes(machines...)
		for _, m := range machines {
			mountOne(m)
		}
		w.startNodes(machines...)
		w.sleep(time.Minute)
	}
}

func (w *world) reopenClassic(acceptLoss bool) error {
	return w.machines[2].admin().Reopen(w.ctx, "classic", 0, acceptLoss)
}

const absentDiskRefusal = "an absent disk may have later ones"

func TestReopenElectsTheOneVolumeThatReturns(t *testing.T) {
	for _, acceptLoss := range []bool{false, true} {
		t.Run(fmt.Sprint("acceptLoss=", acceptLoss), func(t *testing.T) {
			cluster.play(t, func(w *world) {
				p, backup := w.uploadBeyondABackup()
				w.produce(p, "last")
				w.awaitCopies("last", w.machines...)
				w.crashNodes(w.machines...)
				mount := w.recoverUnmounted(backup)
				w.stopNodes(w.machines[1])
				mount(w.machines[2])
				w.rejected(w.reopenClassic(false), absentDiskRefusal)
				if !acceptLoss {
					w.startNodes(w.machines[1])
					w.sleep(time.Minute)
				}
				w.must(w.reopenClassic(acceptLoss))
				w.wantValues(p, "first", "uploaded", "last")
				w.awaitCopies("last", w.machines[0])
			})
		})
	}
}

func TestReopenAwaitsAVolumeThatWasInSync(t *testing.T) {
	cluster.play(t, func(w *world) {
		p, backup := w.uploadBeyondABackup()
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		w.stopNodes(c)
		w.produce(p, "last")
		w.crashNodes(a, b)
		mount := w.recoverUnmounted(backup)
		mount(c)
		w.rejected(w.reopenClassic(false), absentDiskRefusal)
		mount(b)
		w.must(w.reopenClassic(false))
		w.wantValues(p, "first", "uploaded", "last")
	})
}

// Only an epoch without records shows that the longer log ends with a discarded one.
func TestReopenElectsNoDiscardedRecord(t *testing.T) {
	cluster.play(t, func(w *world) {
		p, backup := w.uploadBeyondABackup()
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		w.stopNodes(b, c)
		w.sleep(lease)
		w.produce(p, "discarded")
		w.failOver(p, b, a)
		w.startNodes(c)
		w.elect(p, c)
		w.crashNodes(b, c)
		w.recoverUnmounted(backup)(a, b)
		w.must(w.reopenClassic(false))
		w.wantValues(p, "first", "uploaded")
	})
}

// The volumes return to a promoted backup. Their classic logs await a recovery, and the others are beyond its WAL.
func TestOneRecoveryTakesAllLogsOfVolumesThatReturn(t *testing.T) {
	cluster.play(t, func(w *world) {
		var original stores
		f := w.restoreTogether(func(f *fork, _ *stores) {
			f.produce(f.classic, "own")
			f.produce(f.wal, "own")
			w.awaitCopies("own", w.machines...)
			w.sleep(lease)
			original = w.stores().clone()
		})
		f.promoteOlder(false)
		w.stopNodes(w.machines...)
		for i, m := range w.machines {
			m.crash(func(*mem.FS) *mem.FS { return original.disks[i] })
		}
		w.startNodes(w.machines...)
		w.sleep(time.Minute)
		w.stopNodes(w.machines...)
		w.require(f.classic.row().Placement.DiskLost, "the classic partition has a leader")
		w.must(containing(w.applyRecover(recoverOn(w.machines[0], nil)).Notes, "replica of 1 partition has lost records"))
		w.startNodes(w.machines...)
		f.wantBoth("first", "own")
	})
}

// The disk was stopped, and the one that has replaced it has a higher stamp, so no stamp shows the rollback.
func TestReplacedDiskIsComparedWhenItReturns(t *testing.T) {
	cluster.play(t, func(w *world) {
		var late *mem.FS
		m := w.machines[0]
		f := w.restoreTogether(func(f *fork, _ *stores) {
			f.produce(f.wal, "own")
			w.awaitCopies("own", m)
			w.stopNodes(m)
			late = m.currentDisk().KillCopy()
			w.startNodes(m)
		})
		w.discardNodes()
		w.bucket = memory.New()
		f.recoverAndStart(f.older)
		f.produce(f.wal, "other")
		w.sleep(10 * time.Minute)
		w.stopNodes(m)
		m.crash(func(*mem.FS) *mem.FS { return late })
		w.startNodes(m)
		w.wantSetAside(m, "own")
	})
}

// The bucket is an older copy at the same location, so only the disk shows what it lacks.
func TestRebuildInPlaceReportsTheRecordsThatTheDiskHasEvicted(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		f := &fork{world: w, classic: w.createOn("classic", nil, m)}
		f.wal = w.createOn("wal", settings{"diskless.enable": "true"}, m)
		trimmed := w.createOn("trimmed", nil, m)
		f.upload("first", 1)
		w.must(m.broker().Snapshot(w.ctx))
		older := w.bucket.Clone()
		f.writeOwn()
		w.produce(trimmed, "trimmed")
		w.uploadAll(trimmed, 1)
		checked(w.awaitLeader(trimmed).DeleteRecords(w.ctx, 1))(w)
		w.evictUploaded("trimmed")
		w.loseDatabase(older)

		deps := gateway.RebuildDeps{InPlace: true, TakeOver: true, FS: m.currentDisk(), Bucket: older}
		report := checked(gateway.Rebuild(w.ctx, m.config(), deps))(w)
		var text strings.Builder
		checked(report.WriteTo(&text))(w)
		w.must(containing(text.String(), "lacks records of 2 partitions", "classic-0 from offset 1", "wal-0 from offset 1"))
		w.equal(len(w.applyRecover(recoverOn(m, nil)).Lost), 2)

		w.own.setLost(false)
		w.startNodes(m)
		w.await("the advice", func() bool { return m.shows("partition-offline") })
		w.must(containing(checked(m.conditions())(w), m.recoveryAdvice()))
		w.stopNodes(m)
		f.recoverAndStart(nil)
		w.equal(w.leading("wal").View().LogEnd, 3)
	})
}
