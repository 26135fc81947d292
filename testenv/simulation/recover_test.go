package simulation

// `strandline recover` in a cluster. Package gateway has the cases of a single node.

import (
	"fmt"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// recoverFrom is `strandline recover --yes` with an optional backup, while all nodes are down. It passes a new database
// if the command asks for one, and leaves the world with the stores that the plan names.
func (w *world) recoverFrom(backup *memory.Bucket, single bool) (plan *gateway.RecoveryPlan, _ string) {
	m, database := w.machines[0], w.database.Load()
	if !single {
		m = newMachine(w, 0)
	}
	command, disk := m.newCommand()
	defer command.kill()
	deps := gateway.RecoverDeps{FS: disk, Log: m.logger(command), Bucket: bucketClient{w.bucket, command}}
	if backup != nil {
		deps.Backup, deps.BackupBucket = "memory:backup", bucketClient{backup, command}
	}
	w.retry("the recovery", func() (err error) { // it refuses until the leases have ended
		if !single {
			deps.Store = database.Through(command.transact)
		}
		plan, err = gateway.Recover(w.ctx, m.config(), deps)
		if strings.Contains(fmt.Sprint(err), "--previous-control") {
			deps.PreviousStore, database = deps.Store, model.New(model.Options{})
		}
		return err
	})
	var text strings.Builder
	checked(plan.WriteTo(&text))(w)
	w.note("%s", text.String())
	w.database.Store(database)
	if backup != nil && plan.Bucket == deps.Backup {
		w.bucket = backup
	}
	return plan, text.String()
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
				plan, _ := w.recoverFrom(backup, false)
				w.equal(plan.Action, c.action)
				w.require(plan.Whole(), "the plan has a loss")
				if c.database == "intact" && plan.Rebuild != nil {
					w.require(plan.Rebuild.Kept != nil, "the database was discarded")
				}
				again, _ := w.recoverFrom(nil, false)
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
