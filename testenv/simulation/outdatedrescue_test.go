package simulation

// An outdated leader cannot restore a lost segment exactly, because it has only a part or an older copy of it (R25).

import (
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The replica with the whole segment stops first, so it is out of sync, and it starts only after the refusal.
func TestSealedLeaderWithPartOfALostSegmentHandsOver(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("t", settings{"diskless.enable": "true", "strandline.merge": "never"}, a, b)
		w.produce(p, "in both")
		w.awaitCopies("in both", a)
		disk := a.currentDisk().KillCopy()
		w.produce(p, "only on b")
		w.awaitCopies("only on b", a)
		w.uploadAll(p, 2)
		lost := w.bucket.Keys(remote.TopicsPrefix)
		w.produce(p, "uploaded")
		w.awaitCopies("uploaded", a, b)
		w.uploadAll(p, 3)
		w.sleep(2 * time.Minute) // for the WAL to release the records
		w.stopNodes(b, a)
		a.crash(func(*mem.FS) *mem.FS { return disk })
		w.must(w.bucket.Delete(w.ctx, lost...))

		w.startNodes(a)
		w.retry("the refusal", func() error {
			all, _ := a.conditions()
			return containing(all, "lost segments in offsets [0,2)")
		})
		w.equal(p.row().Leader, a.id)
		w.startNodes(b)
		w.awaitLeader(p)
		w.equal(p.row().Leader, b.id)
		w.wantValues(p, "in both", "only on b", "uploaded")
	})
}

// The disk is from before an erasure, whose result is lost. The rebuilt database has no row for that segment.
func TestOutdatedDiskRestoresACompactedTopicAfterARebuild(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.playEachStorage(t, func(w *world, configs settings) {
			w.start()
			m := w.machines[0]
			configs["cleanup.policy"], configs["file.delete.delay.ms"] = "compact", "0"
			p := w.createOn("t", configs, m)
			w.connect(p).write(keyed("cold", `{"id":"bob"}`))
			w.connect(p).write(keyed("erased", `{"id":"ana"}`))
			w.uploadAll(p, 2)
			disk := m.currentDisk().KillCopy()
			request := eraseAna(w, m)
			w.equal(w.awaitReceipt(request, admin.EraseReceipt.Ended).State, admin.EraseComplete)
			rewritten := w.bucket.Keys(remote.TopicsPrefix)
			w.must(m.configure(p, settings{"min.cleanable.dirty.ratio": "1"}))
			w.connect(p).write(keyed("last", "{}"))
			w.uploadAll(p, 3)
			w.sleep(2 * time.Minute) // for the WAL to release the records
			w.stopNodes(w.machines...)
			m.crash(func(*mem.FS) *mem.FS { return disk })
			w.must(w.bucket.Delete(w.ctx, rewritten...))
			w.dropDatabase()

			w.must(containing(w.applyRecover(recoverOn(m, nil)).Notes, "repeat erase request "+request))
			w.own.setLost(false)
			w.startNodes(w.machines...)
			w.passStatus(func(string) bool { return false })
			w.equal(w.keys("t"), map[tiers.Offset]string{0: "cold", 1: "erased", 2: "last"})
			w.require(m.shows("erase-reverted"), "the status does not name the erase request")
			w.wantNothingSetAside()
		})
	})
}
