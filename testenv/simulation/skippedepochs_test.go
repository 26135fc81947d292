package simulation

// A database that restarts while a node is down skips the leader epochs that it may have lost (N13).

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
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
		return checked(w.database.Load().SkipEpochs(w.ctx, record, record.Body, gap))(w)
	})
}

// editNodes changes the nodes' entries in the cluster record.
func (w *world) editNodes(edit func([]map[string]any) []map[string]any) {
	w.await("the nodes' entries", func() bool {
		record := checked(w.database.Load().ReadCluster(w.ctx))(w)
		var fields map[string]json.RawMessage
		var nodes []map[string]any
		w.must(json.Unmarshal(record.Body, &fields))
		w.must(json.Unmarshal(fields["nodes"], &nodes))
		fields["nodes"] = checked(json.Marshal(edit(nodes)))(w)
		return checked(w.database.Load().SwapCluster(w.ctx, record, checked(json.Marshal(fields))(w), true))(w)
	})
}

// addRetiredNode lists a node that last ran release 0.6.0, and that nobody has removed.
func (w *world) addRetiredNode() {
	w.editNodes(func(nodes []map[string]any) []map[string]any {
		return append(nodes, map[string]any{"id": 9, "process": "retired/level-4", "status": "offline"})
	})
}

// The leader has compacted the offset away, so no comparison could show the difference.
func TestLostElectionIsNotHeldAgain(t *testing.T) {
	t.Run("upgraded", func(t *testing.T) { loseAnElection(t, func(*world) {}, true) })
	t.Run("beside a retired node", func(t *testing.T) { loseAnElection(t, (*world).addRetiredNode, true) })
}

func TestFollowerNeedsProofAfterARestartWithoutAGap(t *testing.T) {
	loseAnElection(t, func(*world) {}, false)
}

func loseAnElection(t *testing.T, prepare func(*world), skips bool) {
	t.Helper()
	directed(t, func(w *world, late, b, c *machine) {
		p := w.createOn("t", settings{"cleanup.policy": "compact", "remote.storage.enable": "false"}, b, c, late)
		prepare(w)
		want := w.compactALostElection(p, skips, late, b, c)
		w.startNodes(late)
		w.requireNoCertainRollback(late)
		w.elect(p, late)
		w.equal(w.keys("t"), want)
		w.equal(len(slices.Concat(b.glob("*.before-*"), c.glob("*.before-*"))), 0)
		w.equal(late.stores("discarded"), !skips) // only a comparison keeps a copy
	})
}

// compactALostElection leaves late down with "discarded" at an offset that the leader has compacted away. It returns
// the keys that the leader has.
func (w *world) compactALostElection(p *partition, skips bool, late, b, c *machine) map[tiers.Offset]string {
	w.connect(p).write(keyed("first", "first"))
	w.sleep(lease) // for the replicas
	older, epoch := w.stores().clone(), p.row().Epoch+10
	w.electUpTo(p, epoch, b, c)
	w.connect(p).write(keyed("a", "a"))
	w.connect(p).write(keyed("lost", "discarded"))
	w.rollBackAllBut(late, older)
	w.restoreDatabase(older.database)
	w.restoration.Load().unskipped = !skips
	w.startNodes(b, c)
	w.awaitInSync(p, b, c)
	w.electPast(p, epoch, b, c)
	w.connect(p).write(keyed("hot", "replaced"))
	w.connect(p).write(keyed("hot", "replaced"))
	w.connect(p).write(keyed("hot", "continued"))
	leader := w.leaderOf(p)
	w.must(w.awaitLeader(p).Roll(w.ctx))
	w.await("the compaction", func() bool { return leader.compact(p) == nil && !leader.stores("replaced") })
	return w.keys("t")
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

// The gap falls short of the rebuild's, so the stamps must show it wherever the claim does not.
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
		w.rejected(w.refusalOf(late), "has run on an older backup or copy")
		w.forgetClaim(late)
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
		for i := range 2 { // a further gap must not end the refusal
			w.startNodes(a)
			if i == 0 { // it would wait for the others
				w.must(containing(a.electIn("t"), "knows only the elections"))
			}
			w.retry("the refusal", func() error {
				return containing(a.admin().Reopen(w.ctx, "t", 0, false), "knows only the elections", "strandline recover")
			})
			w.restartDatabase(a)
		}
		w.wantRecoveryToAwait("nodes 2, 3", a)
		w.startInTurn(0, 1, 2)
		w.stopNodes(a, b, c)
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
		revertWitness := w.saveWitness(c)
		w.electUpTo(p, p.row().Epoch+20, a, b)
		w.must(a.reassign(p, c.id))
		w.awaitRow("the move", p, func(row control.Partition) bool { return row.Placement.IsZero() })
		w.produce(p, "the only copy")
		w.rollBackAllBut(c, older)
		revertWitness()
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

// promoteAlone is a promotion in place without the old database, whose leader epochs it would otherwise pass.
func (w *world) promoteAlone(target *memory.Bucket) {
	w.stopNodes(slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.running() == nil })...)
	w.database.Store(model.New(model.Options{}))
	deps := gateway.RebuildDeps{InPlace: true, Promote: true, FS: mem.New(), Store: w.database.Load(), Bucket: target}
	checked(gateway.Rebuild(w.ctx, w.machines[0].config(), deps))(w)
	w.bucket = target
}

// promoteTheWrongBackup promotes the older of two backups, and returns the newer. Its promotion skips fewer epochs.
func (w *world) promoteTheWrongBackup(p *partition) (newer *memory.Bucket) {
	leader := w.leaderOf(p)
	leader.uploadEach(p, "first")
	older := w.firstRound(leader)
	w.sleep(2 * time.Minute)
	leader.uploadEach(p, "second")
	newer = w.firstRound(leader)
	w.promoteAlone(older)
	return newer
}

func TestPromotionOfANewerBackupContinuesTheLogs(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, a, b, c)
		newer := w.promoteTheWrongBackup(p)
		w.startNodes(a, b, c)
		w.produce(p, "between")
		assigned := p.row().Epoch
		w.promoteAlone(newer)
		w.require(p.row().Epoch < assigned, "epoch %d is not below %d", p.row().Epoch, assigned)
		for _, m := range w.machines { // the operator knows that they had every record of the newer backup
			w.forgetClaim(m)
		}
		w.startNodes(a, b, c)
		w.produce(p, "after")
		w.require(p.row().Epoch > assigned, "epoch %d is not above %d", p.row().Epoch, assigned)
		w.elect(p, c)
		w.wantValues(p, "first", "second", "between", "after")
	})
}

// The operator continues without the only node that ran in between, so its log has a later epoch than its leader.
func TestLogFromBetweenTwoPromotionsIsSetAside(t *testing.T) {
	for name, after := range map[string]int{"longer than the leader's": 1, "shorter": 3, "evicted by the leader": 4} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("t", nil, a, b, c)
				newer := w.promoteTheWrongBackup(p)
				w.startNodes(c)
				w.retry("the election", c.electByAPI)
				w.must(c.configure(p, settings{"min.insync.replicas": "1"}))
				w.produce(p, "between", "and more")
				w.promoteAlone(newer)
				w.forgetClaim(c)
				w.startNodes(a, b)
				w.retry("the election", a.electByAPI)
				w.produce(p, numbered("after", after)...)
				if after == 4 {
					w.uploadAll(p, 6)
					w.must(a.configure(p, settings{"local.retention.bytes": "0"}))
					w.awaitEqual("the eviction", func() any { return w.leaderOf(p).localStart(p) }, tiers.Offset(6))
				}
				w.startNodes(c)
				w.requireNoCertainRollback(c)
				w.elect(p, c)
				w.wantValues(p, append([]string{"first", "second"}, numbered("after", after)...)...)
				w.require(c.stores("and more"), "the end of the log is truncated without a copy")
				w.wantSetAside(c, "between")
			})
		})
	}
}
