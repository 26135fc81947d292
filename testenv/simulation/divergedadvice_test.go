package simulation

// The commands that `strandline recover` names when it chooses neither of two histories (N14).

import (
	"testing"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/importer"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// The marks cannot place this backup, and the bucket has lost the records that would.
func TestTrustedRepairFollowsTheRefusalOfAnOwnBackup(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, own := w.restoreWithinCrashLoop()
		m, name := w.machines[0], tiers.TopicPartition{Topic: "classic"}
		w.removeObjects(remote.TopicPrefix(f.classic.id().Topic))
		w.must(containing(f.refusalFor(w.bucket, own), "without --backup", "--repair --trust-backup"))

		f.recoverAndStart(nil)
		unreadable := func() []admin.Unreadable {
			return checked(m.admin().Verify(w.ctx, name.Topic, 0, admin.Verify{}))(w).Unreadable
		}
		w.require(len(unreadable()) > 0, "no records are lost")
		repair := checked(importer.NewRepair(w.ctx, m.admin(), own))(w)
		repair.Trusted = true
		_, failures := repair.Segments(w.ctx, name, unreadable(), func(string) {})
		w.equal(failures, "[]")
		f.wantBoth("first", "evicted", "last")
	})
}

// divergeDatabaseFromBackup leaves a single node down, with an empty bucket. Its database has more changes than the
// newer backup and fewer snapshots, and no marks show more, as after release 0.6.0.
func (w *world) divergeDatabaseFromBackup() *fork {
	f := w.restoreTogether(func(f *fork, saved *stores) {
		writeOthers(f, saved)
		for range 5 {
			w.must(w.machines[0].broker().Snapshot(w.ctx))
		}
	})
	m := w.machines[0]
	w.startNodes(m)
	w.produce(f.classic, "own")
	w.must(m.configure(f.classic, settings{"retention.ms": "-1"}))
	w.crashNodes(m)
	w.forgetClaim(m)
	w.must(containing(f.refusalFor(memory.New(), f.newer), "each lack changes of the other",
		"`strandline rebuild --in-place --take-over --promote --bucket",
		"`strandline serve --take-over` on the nodes' own bucket"))
	return f
}

func TestPromotionKeepsTheBackupThatADatabaseHasLeft(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, m := w.divergeDatabaseFromBackup(), w.machines[0]
		w.bucket = f.newer
		deps := gateway.RebuildDeps{InPlace: true, TakeOver: true, Promote: true, FS: m.currentDisk(), Bucket: w.bucket}
		checked(gateway.Rebuild(w.ctx, m.config(), deps))(w)
		w.startNodes(m)
		w.wantValues(f.wal, "first", "other", "another")
		w.require(m.stores("own"), "the node has deleted its own record")
	})
}

func TestTakeOverKeepsTheDatabaseThatHasLeftABackup(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f := w.divergeDatabaseFromBackup()
		w.intercept = func(_ *machine, d *gateway.Deps) { d.TakeOver = true }
		w.startNodes(w.machines...)
		w.wantValues(f.classic, "first", "own")
		w.wantValues(f.wal, "first")
	})
}
