package simulation

// What a recovery reports if a single node's whole directory is from a snapshot, or if a gap precedes intact records.

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// No upload has followed the snapshot, so only the database shows its age.
func TestPlanForASnapshotOfTheDiskNamesWhatTheOriginalMayHave(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		classic, wal := w.createOn("classic", nil, m), w.createOn("wal", settings{"diskless.enable": "true"}, m)
		w.produce(classic, "first")
		snapshot := m.currentDisk().KillCopy()
		w.produce(classic, "lost")
		w.produce(wal, "later")
		w.crashNodes(m)
		m.crash(func(*mem.FS) *mem.FS { return snapshot })
		w.must(containing(planText(w.applyRecover(recoverOn(m, nil))), "may be lost: the newest records of classic topics",
			"restart the idempotent producers", "any node that still uses it is stopped"))
		w.must(containing(planText(w.applyRecover(recoverOn(m, nil))), "may be lost: the newest records of classic topics",
			"restart the idempotent producers"))
		w.startNodes(m)
		w.wantValues(classic, "first")
		w.wantValues(wal, "later")
		w.awaitEqual("the markers", func() any { return m.glob("*-in-doubt") }, "[]")
	})
}

// The gap keeps the pruner from releasing the lost WAL object of the last record.
func TestRecordsAfterAGapAreNotReportedAsUnreadable(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		p := w.createOn("wal", settings{"diskless.enable": "true"}, m)
		w.produce(p, "first")
		backup := w.firstRound(m)
		w.produce(p, "lost")
		w.uploadAll(p, 2)
		w.evictUploaded("wal")
		w.produce(p, "last")
		w.awaitCopies("last", m)
		w.crashNodes(m)
		w.bucket = memory.New()
		w.must(containing(planText(w.applyRecover(recoverOn(m, backup))), "offsets [1,2)"))
		w.startNodes(m)
		w.sleep(2 * time.Minute)
		w.verifyDeeply(p)
		var unreadable []string
		for _, d := range w.awaitLeader(p).Damage() {
			unreadable = append(unreadable, fmt.Sprintf("[%d,%d)", d.From, d.End))
		}
		w.equal(unreadable, "[[1,2)]")
		w.must(m.admin().Reopen(w.ctx, "wal", 0, true))
		w.wantRecords(p, atOffsets(0, "first"), atOffsets(2, "last"))
	})
}
