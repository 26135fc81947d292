package simulation

// An object-first log that has evicted every offset of the WAL has no batch to compare. It continues the WAL unless the
// timestamps show that another history has assigned one of those offsets (N14).

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// loseAllButAnEvictedLog recovers a cluster from a backup that has only "first". The one replica has evicted the next
// record too, and has "last" unless evictsAll is set. The nodes are then down.
func (w *world) loseAllButAnEvictedLog(first *kgo.Record, evictsAll bool) *partition {
	w.start()
	m := w.machines[0]
	p := w.createOn("wal", settings{"diskless.enable": "true"}, m)
	client := w.franz()
	w.must(client.ProduceSync(w.ctx, first).FirstErr())
	client.Close()
	backup := w.firstRound(m)
	w.produce(p, "evicted")
	w.uploadAll(p, 2)
	w.evictUploaded("wal")
	w.produce(p, "last")
	if evictsAll {
		w.uploadAll(p, 3)
		w.evictUploaded("wal")
	}
	w.sleep(lease)
	w.crashNodes(w.machines...)
	w.sleep(lease)
	w.dropDatabase()
	w.bucket = memory.New()
	w.applyRecover(recoverOn(m, backup))
	w.own.setLost(false)
	return p
}

// withEmptyDisk runs a node that is down on an empty data directory, and then gives it its own again.
func (w *world) withEmptyDisk(m *machine, run func()) {
	own := m.currentDisk().KillCopy()
	w.wipeNodes(m)
	w.startNodes(m)
	run()
	w.stopNodes(m)
	m.crash(func(*mem.FS) *mem.FS { return own })
}

func TestEvictedLogOutlastsAStartWithoutIt(t *testing.T) {
	for _, evictsAll := range []bool{false, true} {
		for _, ahead := range []time.Duration{0, 30 * time.Minute} { // of the producer's clock
			t.Run(fmt.Sprint("evictsAll=", evictsAll, ",ahead=", ahead), func(t *testing.T) {
				cluster.play(t, func(w *world) {
					first := &kgo.Record{Topic: "wal", Value: []byte("first"), Timestamp: time.Now().Add(ahead)}
					w.loseAllButAnEvictedLog(first, evictsAll)
					m := w.machines[0]
					w.withEmptyDisk(m, func() {})
					w.startNodes(w.machines...)
					w.sleep(time.Minute)
					w.equal(w.leading("wal").View().LogEnd, 3)
					w.require(!m.shows("logs-set-aside"), "the log is set aside")
					w.require(evictsAll || m.stores("last"), "the last record is gone")
				})
			})
		}
	}
}

// The other partition makes the second recovery find other log ends than the first.
func TestEvictedLogOutlastsTheWritesToAnotherPartition(t *testing.T) {
	cluster.play(t, func(w *world) {
		w.loseAllButAnEvictedLog(&kgo.Record{Topic: "wal", Value: []byte("first")}, false)
		m, others := w.machines[0], w.machines[1:]
		w.startNodes(others...)
		w.produce(w.createOn("other", settings{"diskless.enable": "true"}, others...), "other")
		w.stopNodes(others...)
		w.dropDatabase()
		(&fork{world: w}).recoverAndStart(nil)
		w.sleep(time.Minute)
		w.equal(w.leading("wal").View().LogEnd, 3)
		w.require(!m.shows("logs-set-aside"), "the log is set aside")
	})
}

// continuations each add "other" to the object-first partition.
var continuations = map[string]func(*fork){
	"in the WAL": func(f *fork) { f.produce(f.wal, "other") },
	"in a segment": func(f *fork) {
		f.produce(f.wal, "other")
		f.uploadAll(f.wal, 2)
		f.sleep(10 * time.Minute) // for the WAL to release it
	},
}

// The logs have never had the records that they lack.
func TestLogsFromTheBucketDoNotContinueAPromotedHistory(t *testing.T) {
	cluster.play(t, func(w *world) {
		f := w.meetPromotedHistory(func(f *fork) {
			f.upload("evicted", 2)
			f.upload("evicted too", 3)
			w.sleep(10 * time.Minute) // for the WAL to release them
			for _, m := range w.machines {
				w.stopNodes(m)
				w.wipeNodes(m)
				w.startNodes(m)
				w.awaitInSync(f.classic, w.machines...)
			}
			w.equal(w.leading("wal").View().LocalLogStart, 3)
		}, continuations["in the WAL"])
		f.recoverAndStart(nil)
		w.wantValues(f.wal, "first", "other")
		w.equal(w.leading("wal").View().LogEnd, 2)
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

func TestEvictedLogDoesNotContinueAPromotedHistory(t *testing.T) {
	for name, continued := range continuations {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				f := w.meetPromotedHistory((*fork).writeOwn, continued)
				f.recoverAndStart(nil)
				w.wantValues(f.wal, "first", "other")
				w.equal(w.leading("wal").View().LogEnd, 2)
				for _, m := range w.machines {
					w.await("the copy on "+m.name, func() bool { return m.shows("logs-set-aside") })
				}
			})
		})
	}
}

// No rebuild marks the point at which the histories part.
func TestEvictedLogDoesNotContinueAfterAMissedRollback(t *testing.T) {
	for name, continued := range continuations {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				var late *mem.FS
				m := w.machines[0]
				f := w.restoreTogether(func(f *fork, _ *stores) {
					f.writeOwn()
					late = m.currentDisk().KillCopy()
				})
				w.startNodes(w.machines[1:]...)
				continued(f)
				m.crash(func(*mem.FS) *mem.FS { return late })
				w.startNodes(m)
				w.sleep(time.Minute)
				w.stopNodes(w.machines...)
				f.recoverAndStart(nil)
				w.wantValues(f.wal, "first", "other")
				w.equal(w.leading("wal").View().LogEnd, 2)
				w.wantSetAside(m, "last")
			})
		})
	}
}
