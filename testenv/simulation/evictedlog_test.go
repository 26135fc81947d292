package simulation

// An object-first log that has evicted every offset of the WAL has no batch to compare. It continues the WAL unless the
// record of a rebuild or the timestamps show that another history has assigned one of those offsets (N14).

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (w *world) produceDated(p *partition, value string, ahead time.Duration) {
	client := w.franz()
	defer client.Close()
	record := &kgo.Record{Topic: p.topic.name, Value: []byte(value), Timestamp: time.Now().Add(ahead)}
	w.must(client.ProduceSync(w.ctx, record).FirstErr())
}

// loseAllButAnEvictedLog recovers a cluster from a backup that has only "first". The one replica has evicted the next
// record too, and has "last" unless evictsAll is set. The nodes are then down.
func (w *world) loseAllButAnEvictedLog(ahead time.Duration, evictsAll bool) {
	w.start()
	m := w.machines[0]
	p := w.createOn("wal", settings{"diskless.enable": "true"}, m)
	w.produceDated(p, "first", ahead)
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
}

func TestEvictedLogOutlastsAStartWithoutIt(t *testing.T) {
	for _, evictsAll := range []bool{false, true} {
		for _, ahead := range []time.Duration{0, 2 * time.Minute} { // of the producer's clock
			t.Run(fmt.Sprint("evictsAll=", evictsAll, ",ahead=", ahead), func(t *testing.T) {
				cluster.play(t, func(w *world) {
					w.loseAllButAnEvictedLog(ahead, evictsAll)
					m := w.machines[0]
					w.sleep(ahead)
					w.withEmptyDisks(m)
					w.startNodes(w.machines...)
					w.sleep(time.Minute)
					w.must(containing(checked(m.conditions())(w), m.recoveryAdvice()))
					w.stopNodes(w.machines...)
					(&fork{world: w}).recoverAndStart(nil)
					w.equal(w.leading("wal").View().LogEnd, 3)
					_, served := w.keys("wal")[2]
					w.equal(served, !evictsAll)
				})
			})
		}
	}
}

// The other partition makes the second recovery find other log ends than the first.
func TestEvictedLogOutlastsTheWritesToAnotherPartition(t *testing.T) {
	cluster.play(t, func(w *world) {
		w.loseAllButAnEvictedLog(0, false)
		m, others := w.machines[0], w.machines[1:]
		w.startNodes(others...)
		w.produce(w.createOn("other", settings{"diskless.enable": "true"}, others...), "other")
		w.stopNodes(others...)
		w.dropDatabase()
		(&fork{world: w}).recoverAndStart(nil)
		w.sleep(time.Minute)
		_, served := w.keys("wal")[2]
		w.require(served && !m.shows("logs-set-aside"), "the log is set aside")
	})
}

// continuations each add "other" to the object-first partition.
var continuations = map[string]func(*fork){
	"in the WAL": func(f *fork) { f.produce(f.wal, "other") },
	"in a segment": func(f *fork) {
		f.produce(f.wal, "other")
		f.uploadAll(f.wal, 2)
		f.sleep(time.Minute) // for the WAL to release it
		f.equal(f.leading("wal").View().WAL.Start, 2)
	},
}

// shortLimit lets the timestamps of a short test decide about records that a log has never had, or has compacted.
var shortLimit = settings{"message.timestamp.after.max.ms": "10000"}

// recreateFirstLog gives the first node a log that begins after the uploaded records, of which two are trimmed.
func recreateFirstLog(f *fork) {
	f.upload("evicted", 2)
	f.upload("evicted too", 3)
	checked(f.awaitLeader(f.wal).DeleteRecords(f.ctx, 2))(f.world)
	f.sleep(time.Minute) // for the WAL to release the records
	m := f.machines[0]
	f.stopNodes(m)
	f.wipeNodes(m)
	f.startNodes(m)
	f.produce(f.wal, "last")
	f.sleep(time.Minute)
}

func TestLogFromTheBucketDoesNotContinueAnotherHistory(t *testing.T) {
	for name, meet := range map[string]func(*world) *fork{
		"promoted": func(w *world) *fork {
			f := w.meetPromotedHistory(recreateFirstLog, continuations["in the WAL"])
			f.recoverAndStart(nil)
			return f
		},
		"rolled back": func(w *world) *fork {
			return w.meetMissedRollback(func(f *fork, _ *stores) {
				w.must(w.machines[0].configure(f.wal, shortLimit))
				recreateFirstLog(f)
			}, continuations["in the WAL"])
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				w.wantValues(meet(w).wal, "first", "other")
				w.equal(w.leading("wal").View().LogEnd, 2)
			})
		})
	}
}

// The logs still have the first batch, which both histories share.
func TestCompactedLogDoesNotContinueAnotherHistory(t *testing.T) {
	for _, promoted := range []bool{false, true} {
		t.Run(fmt.Sprint("promoted=", promoted), func(t *testing.T) {
			cluster.play(t, func(w *world) {
				var p *partition
				begin := func() {
					p = w.createOn("compacted", settings{"cleanup.policy": "compact", "diskless.enable": "true"}, w.machines...)
					w.connect(p).write(keyed("cold", "first"))
					w.uploadAll(p, 1)
				}
				compact := func() {
					w.connect(p).write(keyed("hot", "own value"))
					w.connect(p).write(keyed("hot", "last value"))
					w.uploadAll(p, 3)
					leader := w.leaderOf(p)
					w.await("the compaction", func() bool { return leader.compact(p) == nil && !leader.stores("own value") })
					w.sleep(2 * time.Minute) // for the replicas
				}
				writeOther := func(*fork) { w.connect(p).write(keyed("new", "other")) }
				if promoted {
					w.meetPromotedHistory(func(f *fork) {
						begin()
						f.older = w.round()
						compact()
					}, writeOther).recoverAndStart(nil)
				} else {
					w.meetMissedRollback(func(_ *fork, saved *stores) {
						begin()
						w.must(w.machines[0].configure(p, shortLimit))
						*saved = w.stores().clone()
						compact()
					}, writeOther)
				}
				w.wantValues(p, "first", "other")
			})
		})
	}
}

func TestEvictedLogOfASingleNodeDoesNotContinueAnotherHistory(t *testing.T) {
	singleNode.play(t, func(w *world) {
		f, restored := w.returnAfter(func(f *fork) {
			f.produce(f.wal, "evicted")
			f.uploadAll(f.wal, 2)
			f.evictUploaded("wal")
			f.produce(f.wal, "own")
		}, 0, continuations["in the WAL"])
		w.bucket = memory.New()
		w.dropDatabase()
		f.recoverAndStart(restored)
		w.wantValues(f.wal, "first", "other")
	})
}

// The log has evicted its records, and ends where the other history's segment does. It must not keep its own times.
func TestEvictedLogThatJoinsAnotherHistoryIsNotRefutedByIt(t *testing.T) {
	cluster.play(t, func(w *world) {
		var p *partition
		f := w.meetPromotedHistory(func(f *fork) {
			p = w.createOn("one", settings{"diskless.enable": "true"}, w.machines[0])
			w.produce(p, "first")
			w.uploadAll(p, 1)
			f.older = w.round()
			w.produce(p, "own")
			w.uploadAll(p, 2)
			w.evictUploaded("one")
		}, func(*fork) {
			w.produce(p, "other")
			w.uploadAll(p, 2)
			w.sleep(time.Minute) // for the WAL to release it
		})
		f.recoverAndStart(nil)
		w.wantValues(p, "first", "other")
		backup := w.round()
		w.produceDated(p, "next", -time.Hour)
		w.awaitCopies("next", w.machines[0])
		w.sleep(lease)
		w.crashNodes(w.machines...)
		w.sleep(lease)
		w.dropDatabase()
		w.bucket = memory.New()
		f.recoverAndStart(backup)
		w.wantValues(p, "first", "other", "next")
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

// promotions are the commands that make the older backup the bucket of nodes with empty disks, which they then start.
var promotions = map[string]func(*fork){
	"recover":            func(f *fork) { f.recoverAndStart(f.older) },
	"rebuild":            func(f *fork) { f.promoteOlder(false) },
	"rebuild --in-place": func(f *fork) { f.promoteOlder(true) },
}

func (f *fork) promoteOlder(inPlace bool) {
	f.bucket = f.older
	f.rebuildEverything(gateway.RebuildDeps{Promote: true, InPlace: inPlace})
}

// A stream processor repeats its output with the times of its input, so only the offsets show the other history.
func TestEvictedLogDoesNotContinueAPromotedHistoryOfEarlierTimes(t *testing.T) {
	for name, promote := range promotions {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				f := w.meetHistoryPromotedBy(promote, (*fork).writeOwn, func(f *fork) {
					w.produceDated(f.wal, "other", -time.Hour)
				})
				f.recoverAndStart(nil)
				w.wantValues(f.wal, "first", "other")
				w.equal(w.leading("wal").View().LogEnd, 2)
				m := w.machines[0]
				w.await("the copy", func() bool { return m.shows("logs-set-aside") && m.stores("last") })
			})
		})
	}
}

// The promoted cluster only aborts a transaction that the disk has committed. Joining the two would serve half of it.
func TestEvictedLogDoesNotContinueAnAbortedTransaction(t *testing.T) {
	for name, promote := range promotions {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				m := w.machines[0]
				awaitMarker := func(end tiers.Offset) {
					w.await("the marker", func() bool { return w.leading("one").View().LastStable == end })
				}
				w.meetHistoryPromotedBy(promote, func(f *fork) {
					p := w.createOn("one", settings{"diskless.enable": "true"}, m)
					producer := w.patientProducer()
					producer.begin(true, p)
					f.older = w.firstRound(m)
					w.must(producer.end(true))
					awaitMarker(2)
					w.uploadAll(p, 2)
					w.evictUploaded("one")
					w.produce(p, "last")
					w.awaitCopies("last", m)
				}, func(*fork) {
					w.patientProducer()
					awaitMarker(2)
				}).recoverAndStart(nil)
				w.equal(w.leading("one").View().LogEnd, 2)
				w.wantSetAside(m, "last")
			})
		})
	}
}

// The log is found beyond a newer backup, and then meets an older one, whose next offset is written before or after.
func TestLogBeyondTheWALNoticesASecondRollback(t *testing.T) {
	for _, absent := range []bool{false, true} {
		t.Run(fmt.Sprint("absent=", absent), func(t *testing.T) {
			cluster.play(t, func(w *world) {
				w.start()
				m, f := w.machines[2], &fork{world: w}
				p := w.createOn("one", settings{"diskless.enable": "true"}, w.machines[0], m)
				w.produce(p, "first")
				older := w.firstRound(m)
				w.produce(p, "second")
				newer := w.firstRound(m)
				w.elect(p, m)
				w.produce(p, "evicted")
				w.uploadAll(p, 3)
				w.evictUploaded("one")
				w.produce(p, "last")
				w.awaitCopies("last", m)
				for _, f.older = range []*memory.Bucket{newer, older} {
					w.crashNodes(w.machines...)
					mount := w.unmount(m)
					w.sleep(lease)
					f.promoteOlder(false)
					if absent && f.older == older {
						w.produceDated(p, "other", -time.Hour)
					}
					w.stopNodes(m)
					mount(m)
					w.startNodes(m)
					w.sleep(time.Minute)
				}
				if !absent {
					w.produceDated(p, "other", -time.Hour)
				}
				w.awaitCopies("other", m)
				w.wantSetAside(m, "last")
			})
		})
	}
}

// meetMissedRollback restores all stores without a rebuild, which would record where the histories part. The first node
// is absent while continued runs. It then returns with the disk that has run own, and is recovered.
func (w *world) meetMissedRollback(own func(*fork, *stores), continued func(*fork)) *fork {
	var late *mem.FS
	m := w.machines[0]
	f := w.restoreTogether(func(f *fork, saved *stores) {
		own(f, saved)
		late = m.currentDisk().KillCopy()
	})
	w.startNodes(w.machines[1:]...)
	continued(f)
	m.crash(func(*mem.FS) *mem.FS { return late })
	w.startNodes(m)
	w.sleep(time.Minute)
	w.stopNodes(w.machines...)
	f.recoverAndStart(nil)
	return f
}

func TestEvictedLogDoesNotContinueAfterAMissedRollback(t *testing.T) {
	for name, continued := range continuations {
		t.Run(name, func(t *testing.T) {
			cluster.play(t, func(w *world) {
				f := w.meetMissedRollback(func(f *fork, _ *stores) { f.writeOwn() }, continued)
				w.wantValues(f.wal, "first", "other")
				w.equal(w.leading("wal").View().LogEnd, 2)
				w.wantSetAside(w.machines[0], "last")
			})
		})
	}
}

// The log has written beyond the offset at which an earlier recovery has resumed, so that record does not refute it.
func TestEvictedLogContinuesTheBackupOfARecoveredCluster(t *testing.T) {
	for _, corrupt := range []bool{false, true} {
		t.Run(fmt.Sprint("corrupt=", corrupt), func(t *testing.T) {
			cluster.play(t, func(w *world) {
				f := w.restoreTogether(func(*fork, *stores) {})
				w.dropDatabase()
				f.recoverAndStart(nil)
				w.retry("the end of the suspension", w.resumeDeletion)
				f.produce(f.wal, "second")
				backup := w.round()
				f.produce(f.wal, "evicted")
				f.uploadAll(f.wal, 3)
				w.evictUploaded("wal")
				f.produce(f.wal, "last")
				w.awaitCopies("last", w.machines...)
				m, id := w.machines[0], w.leading("wal").Identity().ID
				checkpoint := m.glob(fmt.Sprintf("%x-0/*/continuation-checkpoint", id.Topic[:]))[0]
				w.crashNodes(w.machines...)
				if corrupt {
					w.must(fsys.WriteFileAtomic(m.currentDisk(), checkpoint, []byte("corrupt"), 0o600))
				}
				w.sleep(lease)
				w.dropDatabase()
				w.bucket = memory.New()
				f.recoverAndStart(backup)
				w.equal(w.leading("wal").View().LogEnd, 4)
				w.require(!m.shows("logs-set-aside"), "a log is set aside")
			})
		})
	}
}
