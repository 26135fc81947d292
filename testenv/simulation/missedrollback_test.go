package simulation

// Nodes whose disks are newer than the control database and the bucket, and that start after the others have moved on.

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// rollBackAllBut kills the nodes, and returns every store to a copy, except for one disk.
func (w *world) rollBackAllBut(survivor *machine, older stores) {
	w.crashNodes(w.machines...)
	for _, m := range w.machines {
		if m != survivor {
			m.crash(func(*mem.FS) *mem.FS { return older.disks[m.id-1] })
		}
	}
	w.bucket = older.bucket
	w.database.Store(older.database)
}

// saveWitness returns a function that reverts the files which show a rollback to a node, as if they had lagged.
func (w *world) saveWitness(m *machine) (revert func()) {
	saved := map[string][]byte{}
	for _, name := range []string{"node-identity", "claim-history"} {
		path := m.config().DataDir + "/" + name
		saved[path] = checked(fsys.ReadFile(m.currentDisk(), path))(w)
	}
	return func() {
		for path, content := range saved {
			w.must(fsys.WriteFileAtomic(m.currentDisk(), path, content, 0o600))
		}
	}
}

func (m *machine) shows(code string) bool {
	conditions, _ := m.conditions()
	return slices.ContainsFunc(conditions, func(c admin.Condition) bool { return c.Code == code })
}

// recoveryAdvice is how a condition asks for a recovery with the disk of m.
func (m *machine) recoveryAdvice() string {
	if m.w.single() {
		return "run `strandline recover` on this machine"
	}
	return fmt.Sprint("run `strandline recover` on the machine of node ", m.id)
}

// wantSetAside checks that m has kept a value, and that its status shows that until the directory is removed.
func (w *world) wantSetAside(m *machine, value string) {
	w.await("the condition", func() bool { return m.shows("logs-set-aside") })
	w.require(m.stores(value), "%s has deleted %q", m.name, value)
	for _, dir := range m.glob("*-0.before-*") {
		w.must(m.currentDisk().RemoveAll(dir))
	}
	w.await("the end of the condition", func() bool { return !m.shows("logs-set-aside") && !m.stores(value) })
}

func TestMovedObjectFirstLogSurvivesAMissedRollback(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("wal", settings{"diskless.enable": "true"}, a)
		w.sleep(lease) // the bucket has everything so far
		older := w.stores().clone()
		w.must(a.reassign(p, c.id))
		w.awaitEqual("the old replica", func() any { return a.glob("*-0") }, "[]")
		w.produce(p, "the only copy")
		w.await("the record", func() bool { return c.stores("the only copy") })
		w.rollBackAllBut(c, older)
		w.startNodes(a, b)
		w.produce(p, "later")
		w.startNodes(c)
		w.wantSetAside(c, "the only copy")
	})
}

func TestReplicasThatMovedAwayMeanwhileAreDeleted(t *testing.T) {
	for _, remove := range []bool{false, true} {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOn("wal", settings{"diskless.enable": "true"}, a, c)
			w.produce(p, "moved")
			w.sleep(lease) // for the stamps
			w.crashNodes(c)
			w.must(a.reassign(p, a.id, b.id))
			w.awaitRow("the move", p, func(row control.Partition) bool { return row.Placement.IsZero() })
			if remove {
				w.retry("the removal", func() error { return a.admin().RemoveNode(w.ctx, c.id) })
			}
			w.startNodes(c)
			w.awaitEqual("the old replica", func() any { return c.glob("*-0*") }, "[]")
		})
	}
}

func TestLateFollowerSetsReusedOffsetsAside(t *testing.T) {
	for name, c := range map[string]struct {
		later          int // the follower has three records after the rollback point
		upload, sudden bool
	}{
		"the WAL has passed it":     {later: 5},
		"the WAL is shorter":        {later: 1},
		"a segment ends with it":    {later: 3, upload: true},
		"a segment has passed it":   {later: 5, upload: true},
		"the stamps do not show it": {later: 5, sudden: true},
	} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, late, leader, third *machine) {
				values, later := numbered("value", 5), numbered("later", c.later)
				p := w.createOn("wal", settings{"diskless.enable": "true"}, leader, third, late)
				w.produce(p, values[:2]...)
				w.sleep(lease) // for the replicas
				older := w.stores().clone()
				w.produce(p, values[2:]...)
				w.await("the last record", func() bool { return late.stores(values[4]) })
				if !c.sudden {
					w.sleep(lease)
				}
				w.rollBackAllBut(late, older)
				if c.sudden {
					w.restoreDatabase(older.database)
				}
				w.startNodes(leader, third)
				w.produce(p, later...)
				if c.upload {
					w.leaderOf(p).upload(p)
					w.await("the release of the WAL", func() bool { return w.awaitLeader(p).View().WAL.Start > 2 })
				}
				w.startNodes(late)
				w.wantRecordsOn(late, p, atOffsets(0, values[:2]...), atOffsets(2, later...))
				w.wantSetAside(late, values[4])
			})
		})
	}
}

// electUpTo moves the leadership between two nodes until p has a leader epoch.
func (w *world) electUpTo(p *partition, epoch tiers.LeaderEpoch, b, c *machine) {
	for p.row().Epoch < epoch {
		w.elect(p, map[bool]*machine{true: c, false: b}[w.leaderOf(p) == b])
	}
	w.equal(p.row().Epoch, epoch)
}

func TestLateClassicFollowerSetsAReusedEpochAside(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, same := w.createOn("t", nil, b, c, a), w.createOn("same", nil, b, c, a)
		w.produce(p, "first")
		w.produce(same, "unchanged")
		w.sleep(lease) // for the replicas
		older := w.stores().clone()
		epoch := p.row().Epoch + 20
		writeInEpoch := func(values ...string) {
			w.electUpTo(p, epoch, b, c)
			w.produce(p, values...)
		}
		writeInEpoch("the only copy")
		w.sleep(lease)
		w.rollBackAllBut(a, older)
		w.startNodes(b, c)
		w.awaitInSync(p, b, c)
		writeInEpoch("second", "third")
		w.startNodes(a)
		w.awaitInSync(p, a, b, c)
		w.awaitInSync(same, a, b, c)
		w.elect(p, a)
		w.wantRecords(p, atOffsets(0, "first", "second", "third"))
		w.equal(len(a.glob("*-0.before-*")), 1)
		w.wantSetAside(a, "the only copy")
	})
}

func TestLateClassicFollowerIsComparedAfterASwitch(t *testing.T) {
	for _, phase := range []seal.Phase{seal.Phase1, seal.Phase2} {
		directed(t, func(w *world, a, b, c *machine) {
			p, same := w.createOn("t", nil, b, c, a), w.createOn("same", nil, b, c, a)
			w.produce(p, "first")
			w.produce(same, "unchanged")
			w.sleep(lease) // for the replicas
			older, epoch := w.stores().clone(), p.row().Epoch+20
			w.electUpTo(p, epoch, b, c)
			w.produce(p, "the only copy")
			w.sleep(lease)
			w.rollBackAllBut(a, older)
			w.startNodes(b, c)
			w.awaitInSync(p, b, c)
			w.electUpTo(p, epoch, b, c)
			w.produce(p, "second")
			release := func() {}
			if phase == seal.Phase1 {
				release = nodePair{world: w}.holdPuts(remote.TopicsPrefix)
			}
			for _, q := range []*partition{p, same} {
				w.must(b.broker().Switch(w.ctx, q.topic.name, broker.SwitchOptions{AllowOfflineReplicas: true}))
				w.awaitEqual("the phase", func() any { return w.awaitLeader(q).Identity().Seal.Phase }, phase)
			}
			w.startNodes(a)
			w.await("the condition", func() bool { return a.shows("logs-set-aside") })
			release()
			w.awaitEqual("the phase", func() any { return p.row().Seal.Phase }, seal.Phase2)
			w.wantRecordsOn(a, p, atOffsets(0, "first", "second"))
			w.equal(len(a.glob("*-0.before-*")), 1)
			w.wantSetAside(a, "the only copy")
		})
	}
}

// loseRecordObjects deletes the records of every segment from the bucket, and leaves their metadata.
func (w *world) loseRecordObjects() {
	isMeta := func(key string) bool { return !strings.HasSuffix(key, ".log") }
	w.must(w.bucket.Delete(w.ctx, slices.DeleteFunc(w.bucket.Keys(remote.TopicsPrefix), isMeta)...))
}

// offersRepair reports whether another replica can read records of p from the disk of m.
func (m *machine) offersRepair(p *partition) bool {
	o, err := m.broker().ReplicaByID(p.id().Topic, p.index)
	if err != nil {
		return false
	}
	page, err := o.ReadDisk(m.w.ctx, local.Range{To: 2})
	return err == nil && len(page.Records) > 0
}

func TestLateClassicFollowerNeedsProofIfTheBucketLostTheSegment(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, same := w.createOn("t", nil, b, c, a), w.createOn("same", nil, b, c, a)
		w.produce(p, "first")
		w.produce(same, "unchanged")
		w.sleep(lease) // for the replicas
		older, epoch := w.stores().clone(), p.row().Epoch+20
		w.electUpTo(p, epoch, b, c)
		w.produce(p, "the only copy")
		w.sleep(lease)
		w.rollBackAllBut(a, older)
		w.startNodes(b, c)
		w.awaitInSync(p, b, c)
		w.electUpTo(p, epoch, b, c)
		w.produce(p, "second")
		for _, q := range []*partition{p, same} {
			w.must(b.broker().Switch(w.ctx, q.topic.name, broker.SwitchOptions{AllowOfflineReplicas: true}))
			w.awaitEqual("the phase", func() any { return q.row().Seal.Phase }, seal.Phase2)
		}
		w.loseRecordObjects()
		w.startNodes(a)
		w.await("the condition", func() bool { return a.shows("logs-set-aside") })
		w.awaitEqual("the unchanged log", func() any { return a.offersRepair(same) }, true)
		w.equal(len(a.glob("*-0.before-*")), 1)
		w.wantSetAside(a, "the only copy")
	})
}

// beginTrimmed gives p a first record, which the follower has in a segment of its own. Once switchAndTrim has removed
// that, the follower has only the end of the uploaded segment, which a checksum cannot prove.
func (w *world) beginTrimmed(p *partition, follower *machine) {
	w.produce(p, "trimmed")
	w.must(checked(follower.broker().ReplicaByID(p.id().Topic, p.index))(w).Roll(w.ctx))
}

func (w *world) switchAndTrim(p *partition) {
	w.must(w.leaderOf(p).broker().Switch(w.ctx, p.topic.name, broker.SwitchOptions{AllowOfflineReplicas: true}))
	w.awaitEqual("the phase", func() any { return w.awaitLeader(p).Identity().Seal.Phase }, seal.Phase2)
	checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
}

func TestLogThatSwitchedBeforeAMissedRollbackStays(t *testing.T) {
	for _, proof := range []string{"an object-first batch", "another follower"} {
		t.Run(proof, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("t", nil, b, c, a)
				w.beginTrimmed(p, a)
				w.produce(p, "classic")
				w.switchAndTrim(p)
				w.awaitEqual("the follower's start", func() any { return a.localStart(p) }, tiers.Offset(1))
				if proof == "an object-first batch" {
					w.produce(p, "object-first")
				}
				w.sleep(lease) // for the replicas
				older := w.stores().clone()
				w.produce(p, "the only copy")
				w.await("the record", func() bool { return a.stores("the only copy") })
				w.sleep(lease)
				w.rollBackAllBut(a, older)
				w.loseRecordObjects()
				defer nodePair{world: w}.holdPuts(remote.TopicsPrefix)() // no repair
				w.startNodes(b, c)
				w.elect(p, b)
				w.awaitEqual("the other follower", func() any { return c.offersRepair(p) }, true)
				defer w.net.Cut(a.name, b.name)()
				if proof != "another follower" {
					defer w.net.Cut(a.name, c.name)()
				}
				w.startNodes(a)
				w.await("the follower's log", func() bool {
					o, err := a.broker().ReplicaByID(p.id().Topic, p.index)
					return err == nil && o.View().Err == nil && o.View().LocalLogEnd > 0
				})
				w.equal(a.glob("*-0.before-*"), []string(nil))
			})
		})
	}
}

func TestLogOfASwitchThatWasRepeatedIsSetAside(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, b, c, a)
		w.beginTrimmed(p, a)
		w.sleep(lease) // for the replicas
		older, epoch := w.stores().clone(), p.row().Epoch+20
		switchAfter := func(value string) seal.State {
			w.electUpTo(p, epoch, b, c)
			w.produce(p, value)
			w.switchAndTrim(p)
			return p.row().Seal
		}
		first := switchAfter("the only copy")
		w.awaitEqual("the follower's start", func() any { return a.localStart(p) }, tiers.Offset(1))
		w.produce(p, "object-first")
		w.await("the record", func() bool { return a.stores("object-first") })
		w.sleep(lease)
		w.rollBackAllBut(a, older)
		w.startNodes(b, c)
		w.awaitInSync(p, b, c)
		w.equal(switchAfter("second"), first)
		w.loseRecordObjects()
		defer nodePair{world: w}.holdPuts(remote.TopicsPrefix)() // no repair
		defer all(w.net.Cut(a.name, b.name), w.net.Cut(a.name, c.name))()
		w.startNodes(a)
		w.wantSetAside(a, "the only copy")
	})
}

func TestEarlierSegmentProvesNothingAboutALostOne(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, b, c, a)
		w.produce(p, "first")
		w.must(checked(c.broker().ReplicaByID(p.id().Topic, p.index))(w).Roll(w.ctx)) // it uploads the next one
		b.upload(p)
		w.sleep(lease) // for the replicas
		older, epoch := w.stores().clone(), p.row().Epoch+20
		w.electUpTo(p, epoch, b, c)
		w.produce(p, "the only copy")
		w.sleep(lease)
		w.rollBackAllBut(a, older)
		w.startNodes(b, c)
		w.awaitInSync(p, b, c)
		w.electUpTo(p, epoch, b, c)
		w.produce(p, "second")
		w.must(b.broker().Switch(w.ctx, "t", broker.SwitchOptions{AllowOfflineReplicas: true}))
		w.awaitEqual("the phase", func() any { return p.row().Seal.Phase }, seal.Phase2)
		keys := w.bucket.Keys(remote.TopicsPrefix)
		w.must(w.bucket.Delete(w.ctx, keys[len(keys)-2]))        // the records of the last segment
		defer nodePair{world: w}.holdPuts(remote.TopicsPrefix)() // no repair
		w.startNodes(a)
		w.wantSetAside(a, "the only copy")
	})
}

func TestLogThatWasCompactedAfterAMissedRollback(t *testing.T) {
	for name, survivors := range map[string][]string{"no classic survivor": nil, "a classic survivor": {"cold"}} {
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("t", settings{"cleanup.policy": "compact"}, a, b, c)
				for _, key := range survivors {
					w.connect(p).write(keyed(key, key))
				}
				w.connect(p).write(keyed("hot", "last classic"))
				w.must(a.broker().Switch(w.ctx, "t", broker.SwitchOptions{}))
				w.awaitEqual("the phase", func() any { return w.awaitLeader(p).Identity().Seal.Phase }, seal.Phase2)
				w.connect(p).write(keyed("hot", "object-first"))
				w.sleep(lease) // for the replicas
				older := w.stores().clone()
				w.connect(p).write(keyed("hot", "the only copy"))
				a.upload(p)
				w.await("the compaction", func() bool {
					return a.compact(p) == nil && !a.stores("last classic") && !a.stores("object-first")
				})
				w.sleep(lease)
				w.rollBackAllBut(a, older)
				w.startNodes(b, c)
				w.awaitInSync(p, b, c)
				heal := all(w.net.Cut(a.name, b.name), w.net.Cut(a.name, c.name))
				w.startNodes(a)
				w.await("the follower's log", func() bool {
					o, err := a.broker().ReplicaByID(p.id().Topic, p.index)
					return err == nil && o.View().Err == nil
				})
				w.equal(a.glob("*-0.before-*"), []string(nil)) // a recovery can still serve its last record

				heal()
				w.connect(p).write(keyed("new", "later"))
				w.wantSetAside(a, "the only copy")
				w.wantRecordsOn(a, p, atOffsets(0, append(survivors, "last classic", "object-first", "later")...))
			})
		})
	}
}

func TestUncomparedFollowerSuppliesNoRepair(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", nil, b, c, a)
		w.produce(p, "first")
		w.sleep(lease) // for the replicas
		older := w.stores().clone()
		w.sleep(lease) // for the stamps
		w.rollBackAllBut(a, older)
		w.startNodes(b, c)
		w.awaitInSync(p, b, c)
		heal := all(w.net.Cut(a.name, b.name), w.net.Cut(a.name, c.name))
		w.startNodes(a)
		w.await("the replica", func() bool {
			o, err := a.broker().ReplicaByID(p.id().Topic, p.index)
			return err == nil && o.View().LocalLogEnd == 1
		})
		w.equal(a.offersRepair(p), false)
		heal()
		w.awaitEqual("the compared log", func() any { return a.offersRepair(p) }, true)
	})
}

func TestReassignmentDropsNoLogThatARecoveryNeeds(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		values := numbered("v", 5)
		p := w.createOn("wal", settings{"diskless.enable": "true"}, a)
		w.produce(p, values[:2]...)
		w.stopNodes(c)
		w.must(a.reassign(p, c.id))
		w.must(a.broker().Snapshot(w.ctx))
		w.sleep(lease)
		older := w.bucket.Clone()
		w.produce(p, values[2:]...)
		w.await("the last record", func() bool { return a.stores(values[4]) })
		w.crashNodes(a, b)
		w.bucket = older
		w.database.Store(model.New(model.Options{}))
		w.applyRecover(w.newRecoverRun(nil))
		release := nodePair{world: w}.holdPuts(remote.TopicsPrefix)
		w.startNodes(a, b, c)
		w.awaitLeader(p)
		w.sleep(2 * lease) // the move would finish
		w.equal(p.row().Leader, a.id)
		w.wantRecords(p, atOffsets(0, values...))

		a.allowEveryMove()
		w.must(a.reassign(p, c.id)) // too early
		w.awaitEqual("the old replica", func() any { return a.glob("*-0") }, "[]")
		release()
		w.wantSetAside(a, values[4])
	})
}

func TestStatusNamesAnErasureThatAnOutdatedDiskCanRevert(t *testing.T) {
	for _, lose := range []bool{true, false} {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOn("t", nil, a, b, c)
			w.produce(p, bobRecord, anaRecord, bobRecord)
			w.equal(w.awaitReceipt(eraseAna(w, a), admin.EraseReceipt.Ended).State, admin.EraseComplete)
			w.loseDatabase(w.bucket)
			if lose {
				w.must(w.bucket.Delete(w.ctx, w.bucket.Keys(remote.TopicsPrefix)...))
			}
			for range 2 { // the first run ends before it has installed the database
				w.database.Store(model.New(model.Options{}))
				w.applyRecover(w.newRecoverRun(nil))
			}
			w.startNodes(a, b, c)
			w.await("the end of the request", func() bool { // the snapshot is from its last step
				requests, err := a.admin().Erases(w.ctx, "t")
				return err == nil && !requests[0].EndedAt.IsZero()
			})
			w.awaitEqual("the condition", func() any { return a.shows("erase-reverted") }, lose)
		})
	}
}

// The follower has the records of a transaction, and its abort marker is in the gap that follows them.
func TestGapAfterAFollowersRecordsAbortsTheirTransactions(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		release := c.holdPuts("topics/")
		client := c.franz(kgo.TransactionalID("writer"), kgo.TransactionTimeout(10*time.Minute))
		defer client.Close()
		write := func(key string) {
			c.must(client.BeginTransaction())
			c.must(client.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Key: []byte(key)}).FirstErr())
		}
		write("aborted")
		c.leaveAlone(c.a)
		c.must(client.EndTransaction(c.ctx, kgo.TryAbort))
		c.await("the marker", func() bool { return c.awaitLeader(c.p).View().LastStable == 82 })
		c.switchTo(seal.Phase1)
		write("committed")
		c.must(client.EndTransaction(c.ctx, kgo.TryCommit))
		c.stopNodes(c.a)
		c.must(c.a.currentDisk().RemoveAll(c.a.glob("*-0")[0]))
		c.startNodes(c.machines...)
		release()
		c.retry("accepting the loss", func() error { return c.a.admin().Reopen(c.ctx, "t", 0, true) })
		c.awaitPhase(seal.Phase2)
		c.awaitInSync(c.p, c.a, c.b)
		c.await("the follower's record", func() bool { return c.keys("t")[80] == "aborted" })
		var keys map[tiers.Offset]string
		c.await("the commit", func() bool {
			keys = c.committedKeys("t")
			return keys[82] == "committed"
		})
		c.equal(keys[80], "")
	})
}

// A follower takes over before it has copied the newer records.
func TestLateLeaderSetsAsideWhatItsSuccessorLacks(t *testing.T) {
	directed(t, func(w *world, late, b, c *machine) {
		p := w.createOn("t", nil, late, b, c)
		w.produce(p, "first")
		w.sleep(lease) // for the replicas
		older := w.stores().clone()
		w.produce(p, "the only copy")
		w.sleep(lease) // for the stamps
		w.rollBackAllBut(late, older)
		heal := all(w.net.Cut(late.name, b.name), w.net.Cut(late.name, c.name))
		w.startNodes(b, c) // first, or the partition would wait for the answers of all three
		w.startNodes(late)
		w.must(w.storeElection(p, late, true))
		w.awaitLeader(p)
		w.must(w.storeElection(p, b, true))
		w.awaitLeader(p)
		heal()
		w.wantSetAside(late, "the only copy")
	})
}

func TestFollowerBeyondTheWALStaysOutOfElections(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.leaveAhead(a, b, c, numbered("v", 5))
		w.startNodes(b, c)
		w.awaitInSync(p, b, c)
		w.startNodes(a)
		w.retry("the advice", func() error {
			conditions, _ := a.conditions()
			return containing(conditions, a.recoveryAdvice())
		})
		w.sleep(2 * lease)
		w.awaitInSync(p, b, c)
		w.produce(p, "later")
		w.awaitInSync(p, a, b, c)
	})
}
