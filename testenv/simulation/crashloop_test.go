package simulation

// No number of starts hides a restore (N14).

import (
	"bytes"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const (
	keptMarks        = 100
	forgottenRefusal = "the recorded starts do not show whether"
)

// crashLoop fills the claim with marks. Nodes that start together each leave one.
func (w *world) crashLoop() { w.crashAndStart(keptMarks/len(w.machines) + 5) }

func TestBackupNoticesARestoreBeforeACrashLoop(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f := w.restoreTogether(writeOtherClassic)
			w.sleep(time.Minute)
			w.startNodes(w.machines...)
			f.writeOwn()
			w.crashLoop()
			w.rejected(w.roundTo(f.newer), continuedRefusal)
			w.must(w.roundTo(f.older))

			w.crashNodes(w.machines...)
			w.sleep(lease)
			w.rejected(f.refusalFor(w.bucket, f.newer), "for the backup's, first move")
			w.rejected(f.refusalFor(memory.New(), f.newer), divergedRefusal)
			w.rejected(f.refusalFor(f.original, nil), divergedRefusal)
			w.dropDatabase()
			w.rejected(f.refusalFor(memory.New(), f.newer), "/data "+divergedRefusal)
		})
	})
}

func TestBackupKeepsItsRoundIfTheSourceHasForgottenIt(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f := w.restoreTogether(writeOtherClassic)
		w.startNodes(w.machines...)
		f.writeOwn()
		recent := w.firstRound(w.machines[0])
		for i := range keptMarks {
			if i == keptMarks-1 {
				w.must(w.roundTo(recent.Clone()))
			}
			w.crashNodes(w.machines...)
			w.sleep(2 * time.Minute) // or the marks would be joined
			w.startNodes(w.machines...)
		}
		w.rejected(w.roundTo(f.newer), unknownRollback)
		next := memory.New()
		w.must(w.roundTo(next))
		w.must(w.roundTo(next))

		w.stopNodes(w.machines...)
		w.rejected(f.refusalFor(w.bucket, f.newer), twoHistories)
		w.equal(len(checked(w.recoverOnce(recoverOn(w.machines[0], next)))(w).Notes), 0)
	})
}

// restoreWithinCrashLoop leaves the nodes down. own is a backup of their history from within the loop.
func (w *world) restoreWithinCrashLoop() (f *fork, own *memory.Bucket) {
	f = w.restoreTogether(writeOtherClassic)
	w.startNodes(w.machines...)
	f.writeOwn()
	w.crashAndStart(2)
	own = w.round()
	w.crashLoop()
	w.crashNodes(w.machines...)
	w.sleep(lease)
	return f, own
}

// Both backups end inside a joined mark, so only their records tell them apart.
func TestRestoreWithinACrashLoopMixesNoHistories(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f, own := w.restoreWithinCrashLoop()
			live, m := w.bucket, w.machines[0]
			w.rejected(w.roundTo(f.newer.Clone()), unknownRollback)
			w.must(w.roundTo(own.Clone()))
			w.must(f.refusalFor(live, own))
			w.rejected(f.refusalFor(live, f.newer), twoHistories)
			w.rejected(f.refusalFor(memory.New(), f.newer), forgottenRefusal)
			w.rejected(f.refusalFor(f.original, nil), forgottenRefusal)

			w.dropDatabase()
			w.must(containing(f.refusalFor(memory.New(), f.newer), "the data directory /data and", forgottenRefusal))
			if w.single() {
				deps := gateway.RebuildDeps{InPlace: true, TakeOver: true, FS: m.currentDisk(), Bucket: f.original}
				_, err := gateway.Rebuild(w.ctx, m.config(), deps)
				w.rejected(err, forgottenRefusal)
			} else {
				w.applyRecover(w.newRecoverRun(f.newer)) // on a machine that is no node
				w.rejected(w.refusalOf(m), forgottenRefusal)
			}
		})
	})
}

// The marks cannot tell this backup from one of another history, so the operator decides.
func TestRecoverFromAnOwnBackupWithinACrashLoop(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			f, own := w.restoreWithinCrashLoop()
			w.must(containing(f.refusalFor(memory.New(), own), forgottenRefusal, "If no node has ever", "claim-history"))
			for _, m := range w.machines {
				w.forgetClaim(m)
			}
			if !w.single() {
				_, err := w.recoverOnce(w.newRecoverRun(own)) // a machine that never had the file overrides nothing
				w.must(containing(err, "the control database and", forgottenRefusal))
			}
			plan := w.applyRecover(recoverOn(w.machines[0], own))
			w.equal(containing(plan.Notes, "has no file claim-history") == nil, !w.single())
			w.own.setLost(false)
			w.startNodes(w.machines...)
			f.wantBoth("first", "evicted", "last")
		})
	})
}

// No node has started on the restored stores, although the backup has forgotten their last start.
func TestOldSnapshotContinuesABackupFromAfterACrashLoop(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f := w.restoreTogether(func(f *fork, saved *stores) {
			w.crashLoop()
			writeOthers(f, saved)
		})
		w.rejected(f.refusalFor(w.bucket, f.newer), "in its place to keep the backup's")
		w.rejected(f.refusalFor(f.newer, nil), forgottenRefusal)
		w.forgetClaim(w.machines[0])
		f.recoverAndStart(nil)
		f.wantBoth("first", "other", "another")
	})
}

// A joined mark is recognized by its last start, which can be another node's.
func TestEveryDiskRemembersTheStartsOfAllNodes(t *testing.T) {
	cluster.play(t, func(w *world) {
		w.start()
		w.sleep(2 * lease)
		recorded := checked(w.database.Load().ReadCluster(w.ctx))(w)
		later := marksEntry.ReplaceAll(recorded.Body, []byte("${0},9000000000000"))
		w.require(checked(w.database.Load().SwapCluster(w.ctx, recorded, later, true))(w), "the record has changed")
		for _, m := range w.machines {
			w.await("the mark on "+m.name, func() bool {
				history := checked(fsys.ReadFile(m.currentDisk(), m.config().DataDir+"/claim-history"))(w)
				return bytes.Equal(marksEntry.Find(history), marksEntry.Find(later))
			})
		}
	})
}
