package simulation

// The original of a restored machine does not continue a backup of the restored one (N14).

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/importer"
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
		w.sleep(15 * time.Second) // for the disks to record their commits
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

// The database has higher stamps than the disks, and every mark that they know.
func TestOriginalDisksAreLateReplicasOfTheRestoredCluster(t *testing.T) {
	cluster.play(t, func(w *world) {
		var original stores
		f := w.restoreTogether(func(f *fork, _ *stores) {
			w.produce(f.wal, "own")
			w.awaitCopies("own", w.machines...)
			w.stopNodes(w.machines...)
			original = w.stores().clone()
			w.startNodes(w.machines...)
		})
		w.startNodes(w.machines...)
		w.produce(f.wal, "other", "another")
		w.sleep(5 * time.Minute)
		restored := w.stores().clone()
		original.bucket, original.database = restored.bucket, restored.database
		w.rollBackAllBut(nil, original)
		w.startNodes(w.machines...)
		w.wantValues(f.wal, "first", "other", "another")
		for _, m := range w.machines {
			w.await("the copy on "+m.name, func() bool { return m.shows("logs-set-aside") && m.stores("own") })
		}
	})
}
