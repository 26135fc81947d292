package simulation

// Logs that are newer than the control database and the bucket, and what the nodes do with them after a recovery.

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
)

// leaveAhead kills the nodes, and rolls back everything but the disk of a, which alone has more than two values.
func (w *world) leaveAhead(a, b, c *machine, values []string) *partition {
	p := w.createOn("wal", settings{"diskless.enable": "true"}, b, c, a)
	w.produce(p, values[:2]...)
	w.sleep(lease) // for the replicas
	older := w.stores().clone()
	w.produce(p, values[2:]...)
	w.await("the last record", func() bool { return a.stores(values[len(values)-1]) })
	w.crashNodes(a, b, c)
	for _, m := range []*machine{b, c} {
		m.crash(func(*mem.FS) *mem.FS { return older.disks[m.id-1] })
	}
	w.bucket = older.bucket
	w.database.Store(older.database)
	return p
}

// recoverAhead is leaveAhead and a recovery on the machine of a.
func (w *world) recoverAhead(a, b, c *machine, values []string) *partition {
	p := w.leaveAhead(a, b, c, values)
	run := w.newRecoverRun(nil)
	run.on = a
	w.must(containing(w.applyRecover(run).Unknown, "can assign their offsets again"))
	return p
}

// wantRecordsOn makes m the leader, so that a consumer reads its log.
func (w *world) wantRecordsOn(m *machine, p *partition, runs ...[]string) {
	w.retry("the local log of "+m.name, func() error {
		_, err := m.broker().ReplicaByID(p.id().Topic, 0)
		return err
	})
	w.sleep(lease) // for its copy of the WAL
	w.must(w.storeElection(p, m, true))
	w.wantRecords(p, runs...)
	w.equal(p.row().Leader, m.id)
}

func TestShorterLogWaitsForTheWinnerOfARecovery(t *testing.T) {
	for _, accept := range []bool{false, true} {
		directed(t, func(w *world, a, b, c *machine) {
			values := numbered("v", 5)
			p := w.recoverAhead(a, b, c, values)
			w.startNodes(b, c)
			a.release()
			a.release = nil
			a.supervise()
			for deadline := time.Now().Add(patience); p.row().Placement.Rebuilt; w.sleep(time.Millisecond) {
				w.require(time.Now().Before(deadline), "no leader was elected")
			}
			w.equal(p.row().Leader, a.id)
			w.crashNodes(a)
			w.retry("the refusal", func() error {
				return containing(checked(b.conditions())(w), "offsets [2,5) are only on another replica's disk")
			})
			for _, m := range []*machine{b, c} {
				w.require(w.produceTo(m, "wal", acksAll) != nil, "%s has acknowledged a record", m.name)
			}
			if accept {
				w.retry("the advice", func() error { return b.admin().Reopen(w.ctx, "wal", 0, true) })
				values = values[:2]
			}
			w.startNodes(a)
			w.passStatus(func(string) bool { return false })
			w.produce(p, "next")
			w.wantRecordsOn(a, p, atOffsets(0, values...), atOffsets(5, "next"))
		})
	}
}

func TestAbsentReplicaSetsReusedOffsetsAsideOnce(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		values, later := numbered("v", 5), numbered("later", 5)
		p := w.recoverAhead(a, b, c, values)
		w.startNodes(b, c)
		w.retry("the advice", func() error { return b.admin().Reopen(w.ctx, "wal", 0, true) })
		w.produce(p, later...)
		w.startNodes(a)
		w.wantRecordsOn(a, p, atOffsets(0, values[:2]...), atOffsets(2, later...))
		saved := a.glob("*-0.before-*/h1/*.log")
		w.require(len(saved) > 0 && a.stores(values[4]), "the old records were deleted")
		w.stopNodes(a)
		w.startNodes(a)
		w.wantRecordsOn(a, p, atOffsets(0, values[:2]...), atOffsets(2, later...))
		w.equal(a.glob("*-0.before-*/h1/*.log"), saved)
	})
}

func TestFollowerSetsReusedOffsetsAsideAfterAMissedRollback(t *testing.T) {
	for _, running := range []bool{true, false} {
		directed(t, func(w *world, a, b, c *machine) {
			values, later := numbered("v", 5), numbered("later", 5)
			p := w.leaveAhead(a, b, c, values)
			w.startNodes(b, c)
			w.awaitLeader(p)
			w.startNodes(a)
			w.await("the note of the follower", func() bool { return len(a.glob("*-0/h*/continuation-checkpoint")) > 0 })
			w.equal(a.glob("*-0.before-*/h1/*.log"), "[]") // a recovery could still keep the records
			if !running {
				w.crashNodes(a)
			}
			w.produce(p, later...)
			if !running {
				w.startNodes(a)
			}
			w.wantRecordsOn(a, p, atOffsets(0, values[:2]...), atOffsets(2, later...))
			w.require(a.stores(values[4]), "the old records were deleted")
		})
	}
}

// The operator notices the rollback after one start, and restores a newer copy that still lacks the last records.
func TestNewerCopyOfTheWALReusesNoOffsets(t *testing.T) {
	t.Run("complete", func(t *testing.T) { restoreNewerWAL(t, false) })
	t.Run("without its last object", func(t *testing.T) { restoreNewerWAL(t, true) })
}

func restoreNewerWAL(t *testing.T, loseObject bool) {
	t.Helper()
	directed(t, func(w *world, a, b, c *machine) {
		values := numbered("v", 5)
		p := w.createOn("wal", settings{"diskless.enable": "true"}, b, c, a)
		var copies []stores
		for _, written := range [][]string{values[:2], values[2:3]} {
			w.produce(p, written...)
			w.sleep(lease) // for the replicas
			copies = append(copies, w.stores().clone())
		}
		w.produce(p, values[3:]...)
		w.await("the last record", func() bool { return a.stores(values[4]) })
		restore := func(from stores) {
			w.crashNodes(a, b, c)
			for _, m := range []*machine{b, c} {
				m.crash(func(*mem.FS) *mem.FS { return from.disks[m.id-1] })
			}
			w.bucket = from.bucket
			w.database.Store(from.database)
		}
		restore(copies[0])
		w.startNodes(b, c)
		w.awaitLeader(p)
		w.startNodes(a)
		w.await("the note of the follower", func() bool { return len(a.glob("*-0/h*/continuation-checkpoint")) > 0 })
		restore(copies[1])
		if loseObject {
			w.loseObjectsWith(values[2])()
		}
		run := w.newRecoverRun(nil)
		run.on = a
		_, err := w.recoverOnce(run)
		w.rejected(err, divergedRefusal)
		w.forgetClaim(a) // as the refusal allows, because nothing was written after the first restore
		w.applyRecover(run)
		w.startNodes(a, b, c)
		w.passStatus(func(string) bool { return false })
		w.produce(p, "next")
		w.wantRecordsOn(b, p, atOffsets(0, values...), atOffsets(5, "next"))
	})
}

func TestTransactionWhoseMarkerIsInAGapStaysAborted(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			w.start()
			p := w.createOn("t", settings{"diskless.enable": "true"}, w.machines[0])
			client := w.franz(kgo.TransactionalID("writer"), kgo.TransactionTimeout(10*time.Minute))
			defer client.Close()
			write := func(key string) {
				w.must(client.BeginTransaction())
				w.must(client.ProduceSync(w.ctx, &kgo.Record{Topic: "t", Key: []byte(key)}).FirstErr())
			}
			write("aborted")
			older := w.bucket.Clone()
			w.must(client.EndTransaction(w.ctx, kgo.TryAbort))
			w.produce(p, "lost")
			w.uploadAll(p, 3)
			w.evictUploaded("t")
			write("committed")
			w.must(client.EndTransaction(w.ctx, kgo.TryCommit))
			w.sleep(lease) // for the local log

			w.loseDatabase(older)
			plan := w.applyRecover(w.newRecoverRun(nil))
			w.must(containing(plan.Unknown, "transactions"))
			w.own.setLost(false)
			w.startNodes(w.machines...)
			w.equal(w.committedKeys("t"), "map[3:committed]")
			w.passStatus(func(string) bool { return true })
			w.equal(w.keys("t"), "map[0:aborted 3:committed]")
			w.equal(w.committedKeys("t"), "map[3:committed]")
		})
	})
}

func TestMissedRollbackKeepsAMovedPartition(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a)
		w.sleep(lease) // the bucket has everything so far
		older := w.stores().clone()
		w.must(a.reassign(p, c.id))
		w.awaitEqual("the old replica", func() any { return a.glob("*-0") }, "[]")
		w.produce(p, "the only copy")
		w.crashNodes(a, b, c)
		w.bucket = older.bucket
		w.database.Store(older.database)
		w.startNodes(c)
		w.awaitEqual("the directory", func() any { return c.glob("*-0") }, "[]")
		w.require(c.stores("the only copy"), "the log was deleted")
		w.startNodes(a, b)
	})
}

func TestRepeatedRecoveryNamesALostTail(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		p := w.createOn("t", nil, m)
		m.uploadEach(p, "kept")
		disk, kept := m.currentDisk().KillCopy(), w.bucket.Keys(remote.TopicsPrefix)
		m.uploadEach(p, "lost")
		w.must(m.broker().Snapshot(w.ctx))
		w.crashNodes(m)
		m.crash(func(*mem.FS) *mem.FS { return disk })
		isKept := func(key string) bool { return slices.Contains(kept, key) }
		w.must(w.bucket.Delete(w.ctx, slices.DeleteFunc(w.bucket.Keys(remote.TopicsPrefix), isKept)...))
		for range 2 { // the first run ends before it has installed the database
			w.putBack(m.currentDisk(), mem.New(), controlFiles...)
			w.equal(w.applyRecover(w.newRecoverRun(nil)).Lost, "[t/0, offsets [1,2)]")
		}
	})
}

func TestOnlyARecoveryMovesGroupsBack(t *testing.T) {
	singleNode.play(t, func(w *world) {
		var takeOver atomic.Bool
		w.intercept = func(_ *machine, d *gateway.Deps) { d.TakeOver = takeOver.Load() }
		w.start()
		m := w.machines[0]
		p := w.createOn("t", nil, m)
		w.produce(p, "only")
		client, offsets := w.franz(), kadm.Offsets{}
		offsets.Add(kadm.Offset{Topic: "t", At: 3, LeaderEpoch: -1})
		w.must(kadm.NewClient(client).CommitAllOffsets(w.ctx, "group", offsets))
		client.Close()
		restart := func(between func()) int64 {
			w.stopNodes(m)
			between()
			w.startNodes(m)
			takeOver.Store(false)
			w.passStatus(func(string) bool { return false })
			return checked(m.admin().Group(w.ctx, "group"))(w).Offsets[0].Committed
		}
		w.equal(restart(func() { takeOver.Store(true) }), 3)
		w.equal(restart(func() { w.applyRecover(w.newRecoverRun(nil)) }), 1)
	})
}
