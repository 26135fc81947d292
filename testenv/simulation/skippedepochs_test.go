package simulation

// A database that restarts while a node is down skips the leader epochs that it may have lost (N13).

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// electPast moves the leadership between two nodes until p has at least a leader epoch.
func (w *world) electPast(p *partition, epoch tiers.LeaderEpoch, b, c *machine) {
	w.electUpTo(p, max(epoch, p.row().Epoch), b, c)
}

// restartDatabase kills the running nodes, and gives the database a new incarnation.
func (w *world) restartDatabase(running ...*machine) {
	w.crashNodes(running...)
	w.restoreDatabase(w.database.Load())
}

// skipEpochs does what a running node does if the database first restarts while another is down.
func (w *world) skipEpochs(gap tiers.LeaderEpoch) {
	w.await("the gap", func() bool {
		record := checked(w.database.Load().ReadCluster(w.ctx))(w)
		var fields map[string]json.RawMessage
		w.must(json.Unmarshal(record.Body, &fields))
		fields["skipped_epochs"] = fmt.Append(nil, gap)
		return checked(w.database.Load().SkipEpochs(w.ctx, record, checked(json.Marshal(fields))(w), gap))(w)
	})
}

// The leader has compacted the offset away, so no comparison could show the difference.
func TestLostElectionIsNotHeldAgain(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.createOn("t", settings{"cleanup.policy": "compact", "remote.storage.enable": "false"}, b, c, late)
		w.connect(p).write(keyed("first", "first"))
		w.sleep(lease) // for the replicas
		older, epoch := w.stores().clone(), p.row().Epoch+10
		w.electUpTo(p, epoch, b, c)
		w.connect(p).write(keyed("a", "a"))
		w.connect(p).write(keyed("lost", "discarded"))
		w.rollBackAllBut(late, older)
		w.restoreDatabase(older.database)
		w.startNodes(b, c)
		w.awaitInSync(p, b, c)
		w.electPast(p, epoch, b, c)
		w.connect(p).write(keyed("a", "a"))
		w.connect(p).write(keyed("hot", "replaced"))
		w.connect(p).write(keyed("hot", "continued"))
		leader := w.leaderOf(p)
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.await("the compaction", func() bool { return leader.compact(p) == nil && !leader.stores("replaced") })
		want := w.keys("t")

		w.startNodes(late)
		w.requireNoCertainRollback(late)
		w.elect(p, late)
		w.equal(w.keys("t"), want)
	})
}

func TestBackupThatIsRestoredTwiceRepeatsNoEpoch(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, b, c, a)
		w.sleep(lease) // for the replicas
		older, assigned := w.stores().clone(), p.row().Epoch
		for range 2 {
			w.rollBackAllBut(nil, older.clone())
			w.restoreDatabase(older.database)
			w.startNodes(b, c)
			w.awaitInSync(p, b, c)
			w.require(p.row().Epoch > assigned, "epoch %d is not above %d", p.row().Epoch, assigned)
			w.electUpTo(p, p.row().Epoch+10, b, c)
			assigned = p.row().Epoch
			w.startNodes(a)
			w.sleep(time.Minute)
		}
	})
}

// The stopped replica would win an unclean election, and clients would ignore the new leaders.
func TestRebuildPassesTheGapsThatItsBucketLacks(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b)
		w.sleep(lease) // for the bucket
		older := w.stores().clone()
		w.restartDatabase(a, b, c)
		w.sleep(time.Hour)
		w.startNodes(a, b, c)
		w.awaitInSync(p, a, b)
		assigned := p.row().Epoch
		w.require(assigned > control.EpochGap, "the gap ends at epoch %d", assigned)

		w.crashNodes(a, b, c)
		w.bucket = older.bucket
		w.rebuild(true)
		w.require(p.row().Epoch > assigned, "epoch %d is not above %d", p.row().Epoch, assigned)
	})
}

// The gap falls short of the rebuild's, so the stamps must show it.
func TestNodeNoticesThatARebuildWasUndone(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.createOn("t", nil, b, c, late)
		w.produce(p, "first")
		w.sleep(lease) // for the replicas
		older := w.stores().clone()
		w.crashNodes(late, b, c)
		w.rebuild(true)
		w.startNodes(late, b, c)
		w.produce(p, "discarded")
		w.awaitCopies("discarded", late)
		w.rollBackAllBut(late, older)
		w.restoreDatabase(older.database)
		w.startNodes(b, c)
		w.produce(p, "continued")
		w.startNodes(late)
		_, certain := late.broker().Cluster().Rollbacks()
		w.require(certain > 0, "the stamps show no rollback")
		w.wantSetAside(late, "discarded")
		w.elect(p, late)
		w.wantValues(p, "first", "continued")
	})
}

// The leader has missed the last record, and would make the only replica that has it set its log aside.
func TestSkippedEpochsHideNoLogThatIsNewerThanTheDatabase(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b)
		w.sleep(lease) // for the replicas
		older := w.stores().clone()
		w.electUpTo(p, p.row().Epoch+20, a, b)
		w.produce(p, "first")
		w.sleep(lease) // for the stamps
		w.crashNodes(a)
		w.awaitInSync(p, b)
		w.produce(p, "the only copy")
		w.crashNodes(b, c)
		w.bucket = older.bucket
		w.restoreDatabase(older.database)
		for range 2 { // a further gap must not end the refusal
			w.startNodes(a)
			w.retry("the refusal", func() error {
				return containing(a.admin().Reopen(w.ctx, "t", 0, false), "knows only the elections", "strandline recover")
			})
			w.restartDatabase(a)
		}
		w.applyRecover(&recoverRun{on: a, step: func() {}})
		w.startNodes(a, b, c)
		w.wantValues(p, "first", "the only copy")
		w.awaitInSync(p, a, b)

		w.restartDatabase(a, b, c) // the logs have continued, so that this gap no longer counts
		w.startNodes(a, b, c)
		w.elect(p, a)
		w.stopNodes(a, b, c)
		w.equal(w.applyRecover(&recoverRun{on: a, step: func() {}}).Action, "start")
	})
}

func TestSkippedEpochsHideNoReplicaThatALostMoveHasCreated(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b)
		w.sleep(lease) // for the replicas
		older := w.stores().clone()
		stamps := checked(fsys.ReadFile(c.currentDisk(), c.config().DataDir+"/node-identity"))(w)
		w.electUpTo(p, p.row().Epoch+20, a, b)
		w.must(a.reassign(p, c.id))
		w.awaitRow("the move", p, func(row control.Partition) bool { return row.Placement.IsZero() })
		w.produce(p, "the only copy")
		w.rollBackAllBut(c, older)
		w.must(fsys.WriteFileAtomic(c.currentDisk(), c.config().DataDir+"/node-identity", stamps, 0o600)) // they lag
		w.restoreDatabase(older.database)
		w.startNodes(a, b, c)
		w.requireNoCertainRollback(c)
		w.wantSetAside(c, "the only copy")
	})
}

func TestNodeThatMissedAGapDeletesWhatItNoLongerHas(t *testing.T) {
	for _, objectFirst := range []bool{false, true} {
		directed(t, func(w *world, a, b, c *machine) {
			configs := settings{"diskless.enable": fmt.Sprint(objectFirst), "strandline.undo.ms": "0"}
			moved, deleted := w.createOn("moved", configs, c, a), w.createOn("deleted", configs, c, a)
			w.produce(moved, "moved")
			w.produce(deleted, "deleted")
			w.sleep(lease) // for the replicas
			w.restartDatabase(a, b, c)
			w.startNodes(a, b)
			w.awaitLeader(moved)
			w.must(a.reassign(moved, a.id, b.id))
			w.awaitRow("the move", moved, func(row control.Partition) bool { return row.Placement.IsZero() })
			w.must(a.admin().DeleteTopic(w.ctx, "deleted"))
			w.startNodes(c)
			w.awaitEqual("the old replicas", func() any { return c.glob("*-0*") }, "[]")
		})
	}
}
