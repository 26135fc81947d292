package simulation

// After a rollback of the database and the bucket, a take-over repeats the purges that only the disks show, unless the
// partition has had a leader without them (N14).

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// takeOverOnce starts a node with --take-over, which its later starts then lack.
func (w *world) takeOverOnce(m *machine) {
	w.intercept = func(_ *machine, d *gateway.Deps) { d.TakeOver = true }
	w.startInTurn(int(m.id - 1))
	w.intercept = nil
}

// wantTakeOverAdvice requires that a node refuses to undo a purge.
func (w *world) wantTakeOverAdvice(m *machine) {
	refusal := w.refusalOf(m)
	w.rejected(refusal, "lacks the purge of 1 partition")
	w.equal(gateway.NextCommand(refusal), "serve --take-over")
}

// purgeOn creates a topic with "purged" on some replicas, copies the stores, and purges it.
func (w *world) purgeOn(configs settings, replicas ...*machine) (*partition, stores) {
	p := w.createOn("classic", configs, replicas...)
	w.produce(p, "purged")
	w.uploadAll(p, 1)
	older := w.stores().clone()
	w.must(replicas[0].broker().Purge(w.ctx, "classic", broker.History{Gen: 1}))
	return p, older
}

// restoreSharedStores crashes all nodes, and rolls back the database and the bucket.
func (w *world) restoreSharedStores(older stores) {
	w.sleep(15 * time.Second) // for the disks to record all starts
	w.crashRunning()
	w.sleep(lease)
	w.bucket = older.bucket
	w.restoreDatabase(older.database)
}

func (w *world) crashRunning() {
	w.crashNodes(slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.running() == nil })...)
}

func TestTakeOverRepeatsAPurgeAfterAnotherNodeHasStarted(t *testing.T) {
	for _, stops := range []bool{false, true} {
		t.Run(fmt.Sprint("stops=", stops), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p, older := w.purgeOn(settings{"min.insync.replicas": "1"}, a, b)
				w.produce(p, "first")
				w.stopNodes(b)
				w.produce(p, "only on one disk")
				w.restoreSharedStores(older)
				w.startInTurn(2)
				if stops { // a recovery would be misled by its start
					w.stopNodes(c)
				}
				w.wantTakeOverAdvice(a)
				w.wantTakeOverAdvice(b)
				w.takeOverOnce(b)
				w.startNodes(a)
				if stops {
					w.startNodes(c)
				}
				w.produce(p, "next")
				w.wantRecords(p, atOffsets(0, "first", "only on one disk", "next"))
				w.wantNothingSetAside()
				w.uploadAll(p, 3)
				w.wantWithoutDisks(p, "first", "only on one disk", "next")
			})
		})
	}
}

// A replica that was already out of sync cannot lead, and is the only one that does not refuse.
func TestTakeOverRepeatsAPurgeThatARunningReplicaLacks(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("classic", nil, a, b, c)
		w.produce(p, "purged")
		w.uploadAll(p, 1)
		w.crashNodes(c)
		w.awaitInSync(p, a, b)
		older := w.stores().clone()
		w.must(a.broker().PurgeAcceptingLoss(w.ctx, "classic", broker.History{Gen: 1}))
		w.produce(p, "first")
		w.restoreSharedStores(older)
		w.startInTurn(2)
		w.wantTakeOverAdvice(a)
		w.takeOverOnce(a)
		w.startNodes(b)
		w.awaitInSync(p, a, b, c)
		w.elect(p, c)
		w.wantValues(p, "first")
	})
}

func TestTakeOverOfTheFirstNodeRepeatsAPurge(t *testing.T) {
	cluster.playEachStorage(t, func(w *world, configs settings) {
		f, saved := w.purgeAfterCopies(configs, "first", "second")
		losePurge["rolled back"](f, saved)
		w.takeOverOnce(w.machines[1])
		w.startInTurn(0, 2)
		if f.classic.row().Seal.Sealed() { // like any object-first log that is beyond the WAL
			w.must(containing(checked(w.machines[1].conditions())(w), "run `strandline recover`"))
			w.stopNodes(w.machines...)
			plan := w.applyRecover(recoverOn(w.machines[1], nil))
			w.equal(fmt.Sprint(plan.Unconfirmed), "[classic/0, offsets [0,2)]") // those that followed the purge
			w.own.setLost(false)
			w.startNodes(w.machines...)
		}
		w.produce(f.classic, "next")
		w.wantRecords(f.classic, atOffsets(0, "first", "second", "next"))
		w.wantNothingSetAside()
		w.uploadAll(f.classic, 3)
		w.wantWithoutDisks(f.classic, "first", "second", "next")
	})
}

func TestTakeOverAwaitsAReplicaWithALaterPurge(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p, older := w.purgeOn(settings{"min.insync.replicas": "1"}, a, b)
		w.produce(p, "purged later")
		w.crashNodes(b)
		w.awaitInSync(p, a)
		w.must(a.broker().PurgeAcceptingLoss(w.ctx, "classic", broker.History{Gen: 2}))
		w.produce(p, "first")
		w.restoreSharedStores(older)
		w.startRefused(b, "lacks the purge of 1 partition") // it crashed too soon to be sure of the rollback
		w.takeOverOnce(b)
		w.startInTurn(2)
		w.wantTakeOverAdvice(a)
		w.takeOverOnce(a)
		w.wantValues(p, "first")
	})
}

// The failed start has renewed the node's lease, but has led nothing.
func TestFailedTakeOverCanBeRepeated(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, older := w.purgeOn(nil, a, b)
		w.produce(p, "first")
		w.restoreSharedStores(older)
		older.returnDisks(c) // which then notices nothing, so that no partition awaits its replicas
		w.startInTurn(2)
		name := a.glob("*-0/partition.metadata")[0]
		w.must(a.currentDisk().Rename(name, "/moved"))
		w.must(a.currentDisk().MkdirAll(name, 0o700))
		w.intercept = func(_ *machine, d *gateway.Deps) { d.TakeOver = true }
		w.rejected(w.refusalOf(a), "repair the disk")
		w.intercept = nil
		w.must(a.currentDisk().Remove(name))
		w.must(a.currentDisk().Rename("/moved", name))
		w.sleep(time.Minute)
		w.wantTakeOverAdvice(a)
		w.takeOverOnce(a)
		w.startNodes(b)
		w.wantValues(p, "first")
	})
}

func TestTakeOverRepeatsNoPurgeOfAHistoryThatHasContinued(t *testing.T) {
	for _, stops := range []bool{false, true} {
		t.Run(fmt.Sprint("stops=", stops), func(t *testing.T) {
			cluster.playEachStorage(t, func(w *world, configs settings) {
				f, saved := w.purgeAfterCopies(configs, "first", "second")
				late, others := w.machines[0], w.machines[1:]
				saved.returnDisks(others...)
				losePurge["rolled back"](f, saved)
				w.startInTurn(1, 2)
				w.produce(f.classic, "continued value")
				if stops {
					w.stopNodes(others...)
					w.sleep(time.Minute)
				}
				copyFile(late, late, late.glob("*-0/partition.metadata")[0]) // its time then proves nothing
				w.takeOverOnce(late)
				if stops {
					w.startNodes(others...)
				}
				w.wantValues(f.classic, "purged", "continued value")
				w.wantSetAside(late, "second")
			})
		})
	}
}

func TestTakeOverOfASingleNodeRepeatsAPurge(t *testing.T) {
	for name, values := range map[string][]string{"no records": nil, "records": {"one", "two"}, "0.6.0": {"one", "two"}} {
		t.Run(name, func(t *testing.T) {
			singleNode.playEachStorage(t, func(w *world, configs settings) {
				f, saved := w.purgeAfterCopies(configs, values...)
				m, first := w.machines[0], f.classic.row().FirstEpoch
				disk, dir := m.currentDisk(), m.config().DataDir+"/"
				w.bucket = saved.bucket
				for _, file := range []string{gateway.ControlFile, gateway.ControlFile + "-wal"} {
					w.must(fsys.WriteFileAtomic(disk, dir+file, checked(fsys.ReadFile(saved.disks[0], dir+file))(w), 0o600))
				}
				file := m.glob("*-0/partition.metadata")[0]
				if name == "0.6.0" {
					text, _, _ := strings.Cut(string(checked(fsys.ReadFile(disk, file))(w)), "first_epoch")
					w.must(fsys.WriteFileAtomic(disk, file, []byte(text), 0o600))
				}
				w.takeOverOnce(m)
				w.produce(f.classic, "next")
				w.wantRecords(f.classic, atOffsets(0, append(values, "next")...))
				w.equal(f.classic.row().FirstEpoch, first) // a consumer commits the epochs of the records
				w.wantNothingSetAside()
				w.uploadAll(f.classic, tiers.Offset(len(values)+1))
				w.wantWithoutDisks(f.classic, append(values, "next")...)
			})
		})
	}
}

func TestUnreadableLogDoesNotStopAStartAfterAPowerFailure(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("classic", nil, a, b)
		w.produce(p, "first")
		w.sleep(lease)
		w.crashNodes(w.machines...)
		w.sleep(2 * lease)
		w.restoreDatabase(w.database.Load()) // a restart
		name := b.glob("*-0/partition.metadata")[0]
		w.must(b.currentDisk().Remove(name))
		w.must(b.currentDisk().MkdirAll(name, 0o700))
		w.startInTurn(0, 1, 2)
		w.wantValues(p, "first")
	})
}

// The disk has seen the last start of the original, which has run on while a copy of all its stores was purged.
func TestTakeOverRepeatsNoPurgeOfACopy(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("classic", nil, a, b)
		w.produce(p, "purged")
		w.sleep(15 * time.Second)
		copied := w.stores().clone()
		w.produce(p, "continued value")
		w.uploadAll(p, 2)
		w.sleep(15 * time.Second)
		original := w.stores().clone()
		w.restoreSharedStores(copied)
		copied.returnDisks(w.machines...)
		w.startNodes(w.machines...)
		w.awaitInSync(p, a, b)
		w.must(a.broker().Purge(w.ctx, "classic", broker.History{Gen: 1}))
		w.produce(p, "later value")
		w.restoreSharedStores(original)
		original.returnDisks(b, c)
		w.takeOverOnce(a)
		w.startNodes(b, c)
		w.wantValues(p, "purged", "continued value")
		w.wantSetAside(a, "later value")
	})
}

func TestTakeOverRepeatsAPurgeAfterLaterElections(t *testing.T) {
	for _, first := range []int{0, 1} {
		t.Run(fmt.Sprint("first=", first), func(t *testing.T) {
			directed(t, func(w *world, a, b, _ *machine) {
				p, older := w.purgeOn(settings{"min.insync.replicas": "1"}, a, b)
				w.electUpTo(p, p.row().Epoch+12, a, b)
				w.produce(p, "first")
				w.stopNodes(b)
				for range 10 {
					w.stopNodes(a)
					w.startNodes(a)
				}
				w.produce(p, "second")
				w.restoreSharedStores(older)
				w.startInTurn(2)
				w.takeOverOnce(w.machines[first])
				w.startInTurn(1 - first)
				w.wantValues(p, "first", "second")
			})
		})
	}
}

func replaceWith[T any](value T) func(T) T { return func(T) T { return value } }

// forgetStarts leaves the bucket's claim with the marks of an earlier one, and the database and some disks with none.
func (w *world) forgetStarts(earlier control.ClaimRecord, disks ...*machine) {
	held, _, err := control.ReadClaim(w.ctx, w.bucket)
	w.must(err)
	checked(control.UpdateMarks(w.ctx, w.bucket, held.Generation, replaceWith(earlier.History().Marks)))(w)
	w.unmarkDatabase()
	for _, m := range disks {
		w.forgetClaim(m)
	}
}

// startUnmarked runs a node for a while as release 0.6.0 would, which records no start.
func (w *world) startUnmarked(m *machine, meanwhile func()) {
	held, _, err := control.ReadClaim(w.ctx, w.bucket)
	w.must(err)
	w.startInTurn(int(m.id - 1))
	meanwhile()
	w.stopNodes(m)
	w.forgetStarts(held, m)
	w.sleep(time.Minute)
}

// Release 0.6.0 leaves no mark, so the last one before its leader is from before the rollback.
func TestTakeOverRepeatsNoPurgeAfterAnUnmarkedStart(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, older := w.purgeOn(settings{"min.insync.replicas": "1"}, a, b)
		w.produce(p, "first")
		w.restoreSharedStores(older)
		older.returnDisks(b, c)
		w.startUnmarked(b, func() { w.produce(p, "continued value") })
		w.startInTurn(2)
		w.takeOverOnce(a)
		w.startNodes(b)
		w.wantValues(p, "purged", "continued value")
	})
}

func TestTakeOverRepeatsAPurgeAfterTheLeaderHasLostItsDisk(t *testing.T) {
	directed(t, func(w *world, a, b, _ *machine) {
		p := w.createOn("classic", settings{"min.insync.replicas": "1"}, a, b)
		w.produce(p, "purged")
		w.uploadAll(p, 1)
		w.stopNodes(b)
		w.awaitInSync(p, a)
		older := w.stores().clone()
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		w.must(a.broker().Purge(w.ctx, "classic", broker.History{Gen: 1}))
		w.produce(p, "first")
		w.restoreSharedStores(older)
		w.wipeNodes(a)
		w.startInTurn(2, 0)
		w.wantTakeOverAdvice(b)
		w.takeOverOnce(b)
		w.wantValues(p, "first")
	})
}
