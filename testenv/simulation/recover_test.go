package simulation

// Scenarios of `strandline recover`. Its table of lost and older stores is in recovertable_test.go.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// recoverRun is a command line of `strandline recover`, for which all nodes are down.
type recoverRun struct {
	on       *machine
	backup   *memory.Bucket // may be nil
	previous *model.Store   // may be nil
	dryRun   bool
	step     func() // called around the command's writes to the buckets and to a cluster's database
}

const backupURL = "memory:backup"

func (w *world) newRecoverRun(backup *memory.Bucket) *recoverRun {
	run := &recoverRun{on: w.machines[0], backup: backup, step: func() {}}
	if !w.single() {
		run.on = newMachine(w, 0)
	}
	return run
}

// recoverOnce runs the command. If that asks for a new database, it gives the world one and runs the command again.
func (w *world) recoverOnce(run *recoverRun) (*gateway.RecoveryPlan, error) {
	command, disk := run.on.newCommand()
	defer command.kill()
	reach := func(b *memory.Bucket) remote.Bucket { return bucketClient{watchedBucket{b, run.step}, command} }
	deps := gateway.RecoverDeps{FS: disk, Log: run.on.logger(command), Bucket: reach(w.bucket), DryRun: run.dryRun}
	if run.backup != nil {
		deps.Backup, deps.BackupBucket = backupURL, reach(run.backup)
	}
	transact := func(ctx context.Context, op string, apply func() error) error {
		if verb, _, _ := strings.Cut(op, " "); !slices.Contains([]string{"read", "list", "dump", "scan"}, verb) {
			defer run.step()
		}
		return command.transact(ctx, op, apply)
	}
	if !w.single() {
		deps.Store = w.database.Load().Through(transact)
	}
	if run.previous != nil {
		deps.PreviousStore = run.previous.Through(transact)
	}
	config := run.on.config()
	if run.on.id == 0 { // it is no node, but has the default ID
		config.NodeID = 1
	}
	w.mount(run.on)
	plan, err := gateway.Recover(w.ctx, config, deps)
	if run.previous == nil && strings.Contains(gateway.NextCommand(err), "--previous-control") {
		run.previous = w.database.Swap(model.New(model.Options{}))
		return w.recoverOnce(run)
	}
	if plan != nil {
		w.note("%s", planText(plan))
	}
	return plan, err
}

// mount leaves a cluster's node with an empty data directory if its disk is lost.
func (w *world) mount(m *machine) {
	disk, dir := m.currentDisk(), m.config().DataDir
	if _, err := disk.Stat(dir); err != nil && m.id > 0 && !w.single() {
		w.must(disk.MkdirAll(dir, 0o700))
	}
}

func planText(plan *gateway.RecoveryPlan) string {
	var text strings.Builder
	plan.WriteTo(&text)
	return text.String()
}

func (w *world) useBucketOf(plan *gateway.RecoveryPlan, run *recoverRun) {
	if plan.Bucket == backupURL {
		w.bucket = run.backup
	}
}

// applyRecover is `strandline recover --yes`, and leaves the world with the stores that the plan names.
func (w *world) applyRecover(run *recoverRun) (plan *gateway.RecoveryPlan) {
	w.retry("the recovery", func() (err error) { // it refuses until the leases have ended
		plan, err = w.recoverOnce(run)
		return err
	})
	w.useBucketOf(plan, run)
	return plan
}

func TestRecoverLeavesANeedlessDatabaseUnused(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOld(settings{}, a, b)
		w.stopNodes(a, b, c)
		run := w.newRecoverRun(nil)
		run.previous = w.database.Swap(model.New(model.Options{}))
		w.equal(w.applyRecover(run).Summary, "continue from the previous database, and leave the new one unused")
		w.database.Store(run.previous)
		w.startNodes(a, b, c)
		w.wantValues(p, "old")
	})
}

func TestDryRunOfARebuildWarnsOfOutdatedReplicas(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.createOn("t", settings{"cleanup.policy": "compact"}, a, b)
		w.stopNodes(a, b, c)
		w.database.Store(model.New(model.Options{}))
		run := w.newRecoverRun(nil)
		run.dryRun = true
		w.must(containing(checked(w.recoverOnce(run))(w).Notes, "deleted keys can return in t"))
	})
}

func TestRecoverOfACluster(t *testing.T) {
	for _, c := range []struct {
		lostDisks        int
		database, bucket string
		backup           bool
		action           string
		classic, wal     int // the records that survive
	}{
		{0, "intact", "intact", true, "start", 30, 30},
		{0, "intact", "older", false, "take-over", 30, 30},
		{0, "intact", "older", true, "rebuild", 30, 30},
		{0, "intact", "lost", true, "rebuild", 30, 30},
		{0, "intact", "without cluster/", false, "rebuild", 30, 30},
		{0, "intact", "without cluster/claim", false, "rebuild", 30, 30},
		{1, "intact", "lost", true, "rebuild", 30, 30},
		{0, "lost", "intact", true, "rebuild", 30, 30},
		{2, "lost", "intact", false, "rebuild", 30, 30},
		{3, "lost", "intact", false, "rebuild", 20, 30},
		{3, "lost", "older", true, "rebuild", 20, 20},
		{3, "lost", "lost", true, "rebuild", 20, 20},
	} {
		name := fmt.Sprintf("lost disks=%d,database=%s,bucket=%s,backup=%t", c.lostDisks, c.database, c.bucket, c.backup)
		t.Run(name, func(t *testing.T) {
			directed(t, func(w *world, a, b, third *machine) {
				classic := w.createOn("classic", nil, a, b, third)
				wal := w.createOn("wal", settings{"diskless.enable": "true"}, b, third, a)
				values := numbered("v", 30)
				write := func(from int) {
					for _, p := range []*partition{classic, wal} {
						w.produce(p, values[from:from+10]...)
						if from < 20 {
							w.uploadAll(p, tiers.Offset(from+10))
						}
					}
				}
				write(0)
				buckets := map[string]*memory.Bucket{"intact": w.bucket, "older": w.bucket.Clone(), "lost": memory.New()}
				write(10)
				var backup *memory.Bucket
				if c.backup {
					backup = w.firstRound(a)
				}
				write(20)
				w.sleep(lease) // for the replicas of the object-first partition

				w.crashNodes(w.machines...)
				w.wipeNodes(w.machines[:c.lostDisks]...)
				if prefix, damaged := strings.CutPrefix(c.bucket, "without "); damaged {
					w.must(w.bucket.Delete(w.ctx, w.bucket.Keys(prefix)...))
				} else {
					w.bucket = buckets[c.bucket]
				}
				if c.database == "lost" {
					w.database.Store(model.New(model.Options{}))
				}
				plan := w.applyRecover(w.newRecoverRun(backup))
				w.equal(plan.Action, c.action)
				w.require(plan.Whole(), "the plan has a loss")
				if c.database == "intact" && plan.Rebuild != nil {
					w.require(plan.Rebuild.Kept != nil, "the database was discarded")
				}
				again := w.applyRecover(w.newRecoverRun(nil))
				if c.action != "take-over" {
					w.require(!again.Applied, "a second run has changed something")
				}

				w.startNodes(w.machines...)
				for p, end := range map[*partition]int{classic: c.classic, wal: c.wal} {
					w.wantValues(p, values[:end]...)
					w.produce(p, "next")
					w.wantValues(p, append(values[:end:end], "next")...)
				}
				w.awaitEqual("the check", func() any { return a.failures() }, "[]")
				w.await("the end of the recovery", func() bool {
					return checked(w.database.Load().Document(w.ctx, "recovery", ""))(w).Version == 0
				})
			})
		})
	}
}

// loseDatabase kills the nodes, and leaves them with an older bucket and no database.
func (w *world) loseDatabase(older *memory.Bucket) {
	w.crashNodes(w.machines...)
	w.bucket = older
	w.dropDatabase()
}

// dropDatabase removes the database of nodes that are down.
func (w *world) dropDatabase() {
	w.database.Store(model.New(model.Options{}))
	if w.single() {
		w.must(w.machines[0].currentDisk().Remove(w.machines[0].config().DataDir + "/" + gateway.ControlFile))
		w.own.setLost(true)
	}
}

func TestRecoverContinuesTheWALAfterTheDisks(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		size.play(t, func(w *world) {
			w.start()
			diskless, values := settings{"diskless.enable": "true"}, numbered("v", 6)
			evicted := w.createOn("evicted", diskless, w.machines[0])
			w.createOn("txn", diskless, w.machines...)
			w.produce(evicted, values[:3]...)
			client := w.franz(kgo.TransactionalID("writer"), kgo.TransactionTimeout(10*time.Minute))
			defer client.Close()
			begin := func(value string) {
				w.must(client.BeginTransaction())
				w.must(client.ProduceSync(w.ctx, &kgo.Record{Topic: "txn", Value: []byte(value)}).FirstErr())
			}
			begin("committed")
			older := w.bucket.Clone() // its WAL has the only copy of the first records, and an open transaction
			w.must(client.EndTransaction(w.ctx, kgo.TryCommit))
			begin("open")
			w.uploadAll(evicted, 3)
			w.evictUploaded("evicted")
			w.produce(evicted, values[3:]...)
			w.sleep(lease) // for the replicas

			w.loseDatabase(older)
			w.applyRecover(w.newRecoverRun(nil))
			w.own.setLost(false)
			w.startNodes(w.machines...)
			w.passStatus(func(string) bool { return false })
			w.wantValues(evicted, values...)
			w.checkReplicasContinue("txn")
			reader := w.franz(kgo.ConsumeTopics("txn"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
			defer reader.Close()
			ctx, cancel := context.WithTimeout(w.ctx, patience)
			defer cancel()
			var got []string
			for len(got) < 2 && ctx.Err() == nil {
				reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
			}
			w.equal(got, "[committed v]")
		})
	})
}

// Nothing but the disks shows that the database and the bucket have returned to the same moment.
func TestAdviceAfterARollbackOfAllButTheDisksWorks(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p, values := w.createOn("wal", settings{"diskless.enable": "true"}, a, b, c), numbered("v", 6)
		w.produce(p, values[:3]...)
		older := w.stores().clone()
		w.produce(p, values[3:]...)
		w.produce(w.createOn("late", nil, a), "the only copy")
		w.sleep(lease) // for the replicas
		w.crashNodes(a, b, c)
		w.bucket = older.bucket
		w.database.Store(older.database)
		w.equal(w.applyRecover(w.newRecoverRun(nil)).Summary, "")

		w.startNodes(a, b, c)
		w.retry("the advice", func() error {
			return containing(checked(a.conditions())(w), a.recoveryAdvice())
		})
		w.require(a.stores("the only copy"), "the later topic was deleted")
		run := w.newRecoverRun(nil)
		run.on = w.leaderOf(p)
		w.stopNodes(a, b, c)
		w.must(containing(w.applyRecover(run).Next, "resume-deletion"))
		w.startNodes(a, b, c)
		w.passStatus(func(string) bool { return false })
		w.wantValues(p, values...)
	})
}

func TestOnlyAnUnpublishedElectionLeavesTheBucketCurrent(t *testing.T) {
	for _, election := range []bool{true, false} {
		directed(t, func(w *world, a, b, c *machine) {
			p := w.createOn("t", nil, a, b, c)
			w.sleep(lease) // the bucket has everything so far
			w.changesRefused.Store(true)
			if election {
				w.elect(p, b)
			} else {
				_ = a.configure(p, settings{"retention.ms": "-1"}) // it is stored, and fails to reach the bucket
			}
			deps := gateway.RebuildDeps{InPlace: true, DryRun: true, Bucket: w.bucket, PreviousStore: w.database.Load()}
			w.equal(len(checked(gateway.Rebuild(w.ctx, a.config(), deps))(w).Doubts) == 0, election)
		})
	}
}

// Without an object-first topic, nothing shows that the database is older than the disk.
func TestRecoverServesACompactionThatTheDatabaseHasMissed(t *testing.T) {
	singleNode.play(t, func(w *world) {
		w.start()
		m := w.machines[0]
		p := w.createOn("t", settings{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "1"}, m)
		var saved []stores
		for i := range 3 {
			saved = append(saved, w.stores().clone())
			for _, key := range []string{"same", fmt.Sprint(i), "same"} {
				checked(m.admin().ProduceTo(w.ctx, "t", 0, admin.Record{Key: []byte(key), Value: []byte("v")}))(w)
			}
			m.upload(p)
			w.must(m.compact(p))
			w.must(m.broker().Snapshot(w.ctx))
		}
		want := w.keys("t")
		w.crashNodes(m)
		w.bucket = saved[0].bucket
		w.putBack(m.currentDisk(), saved[2].disks[0], controlFiles...)
		w.require(w.applyRecover(w.newRecoverRun(nil)).Whole(), "the plan has a loss")
		w.startNodes(m)
		w.passStatus(func(string) bool { return false })
		w.equal(w.keys("t"), want)
	})
}

func TestPromotionInPlaceContinuesTheDisksOfALaterRebuild(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		logs, values := []*partition{w.createOn("one", nil, a), w.createOn("three", nil, a, b, c)}, numbered("v", 3)
		target := w.firstRound(a)
		for i := range 2 {
			w.loseDatabase(w.bucket)
			w.applyRecover(w.newRecoverRun(nil))
			w.startNodes(a, b, c)
			w.passStatus(func(string) bool { return false })
			for _, p := range logs {
				w.produce(p, values[i])
			}
		}
		w.promoteSurvivor(target, false)
		w.startNodes(a, b, c)
		for _, p := range logs {
			w.produce(p, values[2])
			w.wantValues(p, values...)
		}
	})
}
