package simulation

// A purge that only the disks show is repeated by a recovery that sees one of them. Otherwise their logs are set aside
// (N14).

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// purgeAfterCopies copies the stores with "purged", and then purges the topic and writes some values. No node runs.
func (w *world) purgeAfterCopies(configs settings, values ...string) (*fork, stores) {
	w.start()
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
	w.sleep(lease)
	w.crashNodes(w.machines...)
	w.sleep(lease)
	return f, saved
}

func eachStorage(t *testing.T, test func(*testing.T, settings)) {
	t.Helper()
	for _, objectFirst := range []string{"false", "true"} {
		t.Run("objectFirst="+objectFirst, func(t *testing.T) { test(t, settings{"diskless.enable": objectFirst}) })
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
			eachStorage(t, func(t *testing.T, configs settings) {
				t.Helper()
				size.play(t, func(w *world) {
					f, saved := w.purgeAfterCopies(configs, "first", "second")
					test(f, lose(f, saved))
					w.equal(f.classic.row().Seal.Sealed(), configs["diskless.enable"] == "true")
				})
			})
		})
	}
}

func TestRecoveryRepeatsThePurgeOnItsDisk(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		eachLostPurge(t, size, func(f *fork, backup *memory.Bucket) {
			plan := f.applyRecover(recoverOn(f.machines[0], backup))
			f.must(containing(plan.Notes, "its log on this machine has history generation 2"))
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

func TestLogsOfAnUnseenPurgeAreSetAside(t *testing.T) {
	eachLostPurge(t, cluster, func(f *fork, backup *memory.Bucket) {
		if backup != nil {
			f.applyRecover(f.newRecoverRun(backup)) // on a machine that is no node
			f.own.setLost(false)
		}
		f.startNodes(f.machines...)
		f.sleep(time.Minute) // for the elections
		f.produce(f.classic, "next")
		f.wantRecords(f.classic, atOffsets(0, "purged", "next"))
		f.awaitCopies("next", f.machines...)
		for _, m := range f.machines {
			f.require(m.shows("logs-set-aside") && m.stores("second"), "%s has kept no copy", m.name)
			f.equal(len(m.glob("*-0.before-*/h?")), 1)
		}
	})
}

// The late disk's purge must not delete the records that the cluster has acknowledged without it.
func TestRecoveryRepeatsNoPurgeOfAHistoryThatHasContinued(t *testing.T) {
	eachStorage(t, func(t *testing.T, configs settings) {
		t.Helper()
		cluster.play(t, func(w *world) {
			f, _ := w.purgeAfterCopies(configs, "first")
			late, others := w.machines[0], w.machines[1:]
			w.bucket = memory.New()
			w.dropDatabase()
			w.applyRecover(w.newRecoverRun(f.older))
			w.own.setLost(false)
			w.startInTurn(1, 2)
			w.must(others[0].electIn("classic"))
			w.produce(f.classic, "next")
			w.crashNodes(others...)
			w.sleep(lease)
			w.dropDatabase()
			plan := w.applyRecover(recoverOn(late, nil))
			w.must(containing(plan.Notes, "classic/0 was purged on this machine's disk"))
			w.own.setLost(false)
			w.startNodes(w.machines...)
			w.wantRecords(f.classic, atOffsets(0, "purged", "next"))
			w.await("the copy", func() bool { return len(late.glob("*-0.before-*")) == 1 && late.stores("first") })
		})
	})
}
