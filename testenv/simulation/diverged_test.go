package simulation

// Data directories that have run on an older backup diverge from a newer one (N14).

import (
	"fmt"
	"path"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// fork is a cluster whose nodes have "first", "evicted" and "last" in both partitions. The other
// history has "first" and "other".
type fork struct {
	*world
	classic, wal *partition
	// The two backups have the same metadata snapshot. The nodes ran on a promoted copy of the older one.
	older, newer, original *memory.Bucket
	originalDisk           *mem.FS // of the first node
}

func (f *fork) upload(value string, end tiers.Offset) {
	for _, p := range []*partition{f.classic, f.wal} {
		f.produce(p, value)
		f.uploadAll(p, end)
	}
}

func (w *world) fork() *fork { return w.forkFrom(true) }

// forkFrom begins the nodes' history with the older backup, or else with a plain copy of the bucket from that time.
func (w *world) forkFrom(backup bool) *fork {
	w.start()
	f := &fork{world: w, classic: w.createOn("classic", nil, w.machines...)}
	f.wal = w.createOn("wal", settings{"diskless.enable": "true"}, w.machines...)
	f.upload("first", 1)
	f.older = w.firstRound(w.machines[0])
	copied := w.bucket.Clone()
	w.sleep(lease)
	f.upload("other", 2)
	f.newer, f.original = w.round(), w.bucket.Clone()
	f.originalDisk = w.machines[0].currentDisk().KillCopy()

	w.loseDatabase(memory.New())
	w.wipeNodes(w.machines...)
	if backup {
		f.recoverAndStart(f.older.Clone())
	} else {
		w.bucket = copied
		f.recoverAndStart(nil)
	}
	f.upload("evicted", 2)
	w.retry("the end of the suspension", w.resumeDeletion)
	for _, p := range []*partition{f.classic, f.wal} {
		w.evictUploaded(p.topic.name)
		w.produce(p, "last")
	}
	w.sleep(lease) // for the replicas
	return f
}

// forgetClaim leaves the data directory of a node that is down as release 0.6.0 would.
func (w *world) forgetClaim(m *machine) {
	w.must(m.currentDisk().Remove(m.config().DataDir + "/claim-history"))
}

func recoverOn(m *machine, from *memory.Bucket) *recoverRun {
	return &recoverRun{on: m, backup: from, step: func() {}}
}

func (f *fork) recoverAndStart(from *memory.Bucket) {
	f.applyRecover(recoverOn(f.machines[0], from))
	f.own.setLost(false)
	f.startNodes(f.machines...)
}

func (f *fork) wantRefusal(from *memory.Bucket) {
	run := recoverOn(f.machines[0], from)
	plan, err := f.recoverOnce(run)
	f.rejected(err, "has run on an older backup")
	f.equal(plan.Found[0].State, "diverged")
	f.require(!plan.Applied && run.previous == nil, "the command has gone on: %+v", plan)
}

func (f *fork) wantBoth(values ...string) {
	f.wantValues(f.classic, values...)
	f.wantValues(f.wal, values...)
}

func TestRecoverChoosesNeitherOfTwoHistories(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for _, keepsDatabase := range []bool{false, true} {
			t.Run(fmt.Sprint("database=", keepsDatabase), func(t *testing.T) {
				size.play(t, func(w *world) {
					f := w.fork()
					live := w.bucket
					if keepsDatabase {
						w.stopNodes(w.machines...)
					} else {
						w.loseDatabase(live)
					}
					_, err := w.recoverOnce(recoverOn(w.machines[0], f.newer))
					w.rejected(err, "may each have changes that the other lacks")
					w.bucket = memory.New()
					f.wantRefusal(f.newer)

					w.bucket = live
					f.recoverAndStart(nil)
					f.wantBoth("first", "evicted", "last")
				})
			})
		}
	})
}

func TestDivergedDisksMakeWayForTheOtherHistory(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.fork()
			w.loseDatabase(f.original)
			f.wantRefusal(nil)
			w.wipeNodes(w.machines...)
			f.recoverAndStart(nil)
			f.wantBoth("first", "other")
		})
	})
}

func TestDisksContinueTheBackupThatTheyBeganWith(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.fork()
			w.stopNodes(w.machines...)
			w.bucket = memory.New()
			f.recoverAndStart(f.older)
			for _, p := range []*partition{f.classic, f.wal} {
				w.awaitEqual("the log end", func() any { return w.awaitLeader(p).View().HighWatermark }, tiers.Offset(3))
			}
			w.loseDatabase(memory.New()) // the bucket's claim no longer had the first promotion
			f.wantRefusal(f.newer)
		})
	})
}

// The command runs on a machine that is no node, so only the nodes can notice.
func TestDivergedNodesDoNotJoin(t *testing.T) {
	cluster.play(t, func(w *world) {
		f := w.fork()
		w.loseDatabase(memory.New())
		w.applyRecover(w.newRecoverRun(f.newer))
		w.own.setLost(false)
		for _, m := range w.machines {
			w.rejected(w.refusalOf(m), "start the node with an empty one")
			w.require(m.stores("last"), "%s has deleted its records", m.name)
		}
		f.wantRefusal(nil)
		w.wipeNodes(w.machines...)
		w.startNodes(w.machines...)
		f.wantBoth("first", "other")
	})
}

func TestRebuildInPlaceMixesNoHistories(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, m := w.fork(), w.machines[0]
		w.stopNodes(m)
		deps := gateway.RebuildDeps{InPlace: true, Promote: true, TakeOver: true, FS: m.currentDisk(), Bucket: f.newer}
		for _, deps.DryRun = range []bool{true, false} {
			_, err := gateway.Rebuild(w.ctx, m.config(), deps)
			w.rejected(err, "rebuild without --in-place")
		}
	})
}

// The two copies have the same journal, so only their log ends differ.
func TestDisksDivergeFromALaterCopyOfTheBucket(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.forkFrom(false)
			w.loseDatabase(memory.New())
			w.sleep(lease)
			_, err := w.recoverOnce(recoverOn(w.machines[0], f.newer))
			w.rejected(err, "has run on an older backup or copy")
			if !w.single() {
				w.applyRecover(w.newRecoverRun(f.newer))
				w.rejected(w.refusalOf(w.machines[1]), "has run on an older backup or copy")
			}
		})
	})
}

// Its group offsets and log starts belong to the other history, whose discarded records would return.
func TestDivergedDatabaseIsNotKept(t *testing.T) {
	cluster.play(t, func(w *world) {
		f := w.fork()
		w.stopNodes(w.machines...)
		w.wipeNodes(w.machines...)
		w.bucket = memory.New()
		plan, err := w.recoverOnce(w.newRecoverRun(f.newer))
		w.rejected(err, "with an empty database in --control")
		w.equal(plan.Found[1].State, "diverged")
		w.database.Store(model.New(model.Options{}))
		f.recoverAndStart(f.newer)
		f.wantBoth("first", "other")
	})
}

// The original disk returns after another has continued an older state. A cluster treats it as a late replica.
func TestReturningDiskOfASingleNodeYieldsToItsReplacement(t *testing.T) {
	for _, backup := range []bool{false, true} {
		singleNode.play(t, func(w *world) {
			f, m := w.forkFrom(backup), w.machines[0]
			w.uploadAll(f.classic, 3)
			w.stopNodes(m)
			m.crash(func(*mem.FS) *mem.FS { return f.originalDisk })
			_, err := w.recoverOnce(recoverOn(m, nil))
			w.rejected(err, "`strandline rebuild --in-place --take-over`")
			deps := gateway.RebuildDeps{InPlace: true, TakeOver: true, FS: m.currentDisk(), Bucket: w.bucket}
			for _, deps.DryRun = range []bool{true, false} {
				report := checked(gateway.Rebuild(w.ctx, m.config(), deps))(w)
				w.must(containing(report.Notes, "wal/0 are set aside"))
			}
			w.equal(len(m.glob("*-0.before-*")), map[bool]int{false: 1, true: 2}[backup])
			w.startNodes(m)
			f.wantBoth("first", "evicted", "last")
			w.equal(len(m.glob("*-0.before-*")), 2) // the start has saved the classic record
			w.wantSetAside(m, "other")
		})
	}
}

func TestFailedRebuildNamesTheLogsThatItHasSetAside(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, m := w.fork(), w.machines[0]
		w.uploadAll(f.classic, 3)
		w.stopNodes(m)
		m.crash(func(*mem.FS) *mem.FS { return f.originalDisk })
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: control.ClaimKey, Sticky: true})
		deps := gateway.RebuildDeps{InPlace: true, TakeOver: true, FS: m.currentDisk(), Bucket: w.bucket}
		_, err := gateway.Rebuild(w.ctx, m.config(), deps)
		aside := m.glob("*-0.before-*")
		w.equal(len(aside), 2)
		w.must(containing(err, path.Base(aside[0]), path.Base(aside[1])))
	})
}

// The new bucket's claim starts again, and so has none of the holders in the backup.
func TestRebuiltNodeRecognizesItsOwnBackup(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, m := w.fork(), w.machines[0]
		own := w.firstRound(m)
		w.produce(f.classic, "the only copy")
		w.stopNodes(m)
		w.bucket = memory.New()
		w.intercept = func(_ *machine, d *gateway.Deps) { d.TakeOver = true }
		w.startNodes(m)
		w.intercept = nil
		w.loseDatabase(memory.New())
		deps := gateway.RebuildDeps{InPlace: true, Promote: true, TakeOver: true, FS: m.currentDisk(), Bucket: own}
		checked(gateway.Rebuild(w.ctx, m.config(), deps))(w)
		w.bucket = own
		w.own.setLost(false)
		w.startNodes(m)
		w.wantValues(f.classic, "first", "evicted", "last", "the only copy")
		w.equal(len(m.glob("*.before-*/h1")), 0)
	})
}
