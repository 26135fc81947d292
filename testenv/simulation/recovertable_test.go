package simulation

// The acceptance table of `strandline recover`, for one node and for three.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (d *deployment) ruin(disks, database, bucket stage, backup bool) ruin {
	return ruin{slices.Repeat([]stage{disks}, int(d.size)), database, bucket, backup}
}

// ruins has every store intact, lost or older, with and without a backup.
func (d *deployment) ruins() (all []ruin) {
	states := []stage{intactStore, lostStore, beforeBackup}
	var disks [][]stage
	for _, at := range states {
		disks = append(disks, slices.Repeat([]stage{at}, int(d.size)))
	}
	if d.size > 1 {
		disks = append(disks, []stage{lostStore, intactStore, beforeBackup}, []stage{intactStore, lostStore, lostStore},
			[]stage{afterBackup, beforeBackup, intactStore})
	}
	for _, disk := range disks {
		for _, database := range states {
			for _, bucket := range states {
				all = append(all, ruin{disk, database, bucket, false}, ruin{disk, database, bucket, true})
			}
		}
	}
	// In these, some of the older stores are still newer than the backup.
	return append(all, d.ruin(intactStore, intactStore, afterBackup, true),
		d.ruin(intactStore, afterBackup, lostStore, true), d.ruin(afterBackup, lostStore, afterBackup, true),
		d.ruin(intactStore, afterBackup, beforeBackup, false), d.ruin(intactStore, atBackup, beforeBackup, false))
}

// sampledRuins are those of a cluster that run without STRANDLINE_SOAK.
var sampledRuins = []string{
	"disk=intact,database=intact,bucket=lost,backup=true",
	"disk=intact,database=old,bucket=old,backup=false",
	"disk=lost,database=intact,bucket=lost,backup=true",
	"disk=lost,database=lost,bucket=intact,backup=false",
	"disk=lost+intact+old,database=lost,bucket=old,backup=false",
	"disk=recent+old+intact,database=lost,bucket=lost,backup=true",
}

func soaking() bool { return os.Getenv("STRANDLINE_SOAK") != "" }

func eachSize(t *testing.T, test func(*testing.T, *deployment)) {
	t.Helper()
	for _, size := range []*deployment{singleNode, cluster} {
		t.Run(size.name, func(t *testing.T) {
			t.Parallel()
			test(t, size)
		})
	}
}

func TestRecoverServesWhatSurvived(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		p := writePast(t, size)
		for _, r := range size.ruins() {
			if size.size > 1 && !soaking() && !slices.Contains(sampledRuins, r.String()) {
				continue
			}
			t.Run(r.String(), func(t *testing.T) {
				t.Parallel()
				size.play(t, func(w *world) { p.previewAndRecover(w, r) })
			})
		}
	})
}

func (p *past) previewAndRecover(w *world, r ruin) {
	run := w.prepareRecover(r, p.left(w, r))
	run.dryRun = true
	changes := w.watchChanges(run)
	preview, err := w.recoverOnce(run)
	w.require(!changes(), "the dry run has changed a store")
	if r.source() == lostStore {
		w.must(containing(err, "empty or missing", "--backup"))
		w.equal(tiers.KindOf(err), tiers.Conflict)
		return
	}
	w.must(err)
	if max(r.database, r.source()) < afterBackup && slices.Max(r.disks) >= afterBackup {
		w.must(containing(preview.Notes, "sets aside the log"))
	}
	run.dryRun = false
	plan := p.recoverAndCheck(w, r, run)
	w.equal([]any{plan.Summary, plan.Lost, plan.Unconfirmed}, []any{preview.Summary, preview.Lost, preview.Unconfirmed})
	if slices.Min(r.disks) == intactStore && r.database == intactStore && r.bucket == intactStore {
		w.equal(plan.Summary, "")
	}
}

// prepareRecover gives the stores to the world. A cluster's command runs on a machine without a data directory,
// unless only a disk shows that it or the database is outdated.
func (w *world) prepareRecover(r ruin, s stores) *recoverRun {
	w.inherit(s)
	run := w.newRecoverRun(s.backup)
	run.previous = s.previous
	if newest := slices.Max(r.disks); r.source() <= r.database && r.database < newest {
		run.on = w.machines[slices.Index(r.disks, newest)]
	} else if newest < r.database {
		run.on = w.machines[0]
	}
	w.mount(run.on)
	return run
}

// watchChanges returns a function that reports whether any store has changed since then.
func (w *world) watchChanges(run *recoverRun) func() bool {
	var changes int
	disk, database := run.on.currentDisk(), w.database.Load()
	before := checked(database.Dump(w.ctx))(w)
	disk.OnOp(func(op fsys.Op) {
		if !strings.HasSuffix(op.Name, "/.lock") { // a test of the lock opens it for writing
			changes++
		}
	})
	return func() bool {
		disk.OnOp(nil)
		for _, b := range []*memory.Bucket{w.bucket, run.backup} {
			if b != nil {
				changes += len(b.Calls(memory.OpPut|memory.OpDelete, ""))
			}
		}
		return changes > 0 || !reflect.DeepEqual(before, checked(database.Dump(w.ctx))(w))
	}
}

// recoverAndCheck recovers, starts the nodes as the plan says, and compares what they serve with the plan and the past.
func (p *past) recoverAndCheck(w *world, r ruin, run *recoverRun) *gateway.RecoveryPlan {
	plan := checked(w.recoverOnce(run))(w)
	again := checked(w.recoverOnce(run))(w)
	// The first node to start performs a cluster's take-over, so until then the command asks for it again.
	w.require(!again.Applied || !w.single() && plan.Action == "take-over", "a second run has changed something")
	w.equal(again.Bucket, plan.Bucket)
	if containing(plan.Next, "resume-deletion") == nil {
		w.must(containing(again.Next, "resume-deletion"))
	}
	if !w.single() && plan.Rebuild != nil && plan.Applied {
		w.must(containing(plan.Notes, "deleted keys can return in compacted"))
		if r.source() >= afterBackup {
			w.must(containing(plan.Notes, "repeat these erase requests"))
		}
	}
	w.useBucketOf(plan, run)
	w.startNodes(w.machines...)

	api, facts := w.machines[0].admin(), max(r.database, r.source())
	switched, _ := w.machines[0].broker().Catalog().Topic("switched")
	w.equal(switched.Configs[pastHold] == "true", facts >= afterBackup)
	w.retry("the end of the hold, which forbids accepting a loss", func() error {
		return api.AlterConfigs(w.ctx, "switched", map[string]*string{pastHold: nil})
	})
	w.passStatus(func(name string) bool {
		if w.single() {
			return named(plan, name, tiers.NoOffset)
		}
		return p.loses(r, name)
	})
	for name := range p.stages[facts].inBucket {
		if o := w.leading(name); plan.Applied && !o.Identity().Seal.Sealed() {
			w.require(o.Uploaded(0, o.View().LogEnd), "the status passes before %s is uploaded", name)
		}
	}
	end := int64(w.leading("classic").View().LogEnd)
	got := checked(api.Group(w.ctx, "group"))(w).Offsets[0].Committed
	w.require(min(end, p.stages[r.source()].committed) <= got && got <= end, "the group is at %d of %d", got, end)
	for _, name := range slices.Sorted(maps.Keys(p.stages[facts].inBucket)) {
		p.checkTopic(w, r, plan, name)
		w.checkReplicasContinue(name)
	}
	for i, m := range w.machines {
		if facts < afterBackup && r.disks[i] >= afterBackup {
			w.require(len(m.glob("*-0.before-*")) > 0, "%s has not kept the directory of the later topic", m.name)
			w.require(!w.single() || containing(plan.Notes, "renamed") == nil || !plan.Applied, "the plan omits it")
		}
	}
	return plan
}

// passStatus waits until no node reports an error. It follows the advice to accept a loss only for the given topics.
func (w *world) passStatus(mayLose func(topic string) bool) {
	patient := time.Now().Add(2 * lease) // for the elections and the repairs
	w.retry("a status without errors", func() (errs error) {
		w.sleep(time.Second)
		for _, m := range w.machines {
			conditions, err := m.conditions()
			errs = errors.Join(errs, err)
			for _, c := range conditions {
				if c.Severity != admin.SeverityError && c.Code != "partition-offline" {
					continue
				}
				errs = errors.Join(errs, fmt.Errorf("%+v", c))
				if time.Now().After(patient) {
					errs = errors.Join(errs, w.acceptLosses(c, mayLose))
				}
			}
			if errs != nil {
				break
			}
		}
		return errs
	})
}

func (w *world) acceptLosses(c admin.Condition, mayLose func(topic string) bool) (errs error) {
	for _, step := range c.Next {
		for _, t := range w.machines[0].broker().Catalog().Topics() {
			if step.AcceptsLoss && strings.Contains(step.Command, " "+t.Name) && mayLose(t.Name) {
				w.note("the operator runs %s, because %s", step.Command, c.Cause)
				errs = errors.Join(errs, w.machines[0].admin().Reopen(w.ctx, t.Name, 0, true))
			}
		}
	}
	return errs
}

// named reports whether a plan has an offset as lost or unconfirmed. NoOffset stands for any.
func named(plan *gateway.RecoveryPlan, topic string, o tiers.Offset) bool {
	for _, l := range slices.Concat(plan.Lost, plan.Unconfirmed) {
		if l.Topic == topic && (o == tiers.NoOffset || l.Start <= o && o < l.End) {
			return true
		}
	}
	return false
}

func (p *past) checkTopic(w *world, r ruin, plan *gateway.RecoveryPlan, name string) {
	served, end := w.keys(name), w.leading(name).View().LogEnd
	beforeErasure := func(at stage) bool { return at == beforeBackup || at == atBackup }
	erased := r.source() >= afterBackup && !slices.ContainsFunc(r.disks, beforeErasure)
	for o, key := range served {
		w.require(key == p.written[name][o] && (key != pastErasedKey || !erased), "%s has %s at offset %d", name, key, o)
	}
	committed := w.committedKeys(name)
	for o, key := range served {
		_, isRead := committed[o]
		w.require(isRead == (key != pastAbortedKey), "read_committed is wrong about %s at offset %d of %s", key, o, name)
	}
	for _, o := range slices.Sorted(maps.Keys(p.final[name])) {
		_, isServed := served[o]
		isNamed := named(plan, name, o)
		// The plan of a cluster names what only the disks can have, and knows of no record beyond its newest store.
		seen := w.single() && isServed || o < p.stages[r.source()].inBucket[name]
		foreseeable := w.single() || r.database == intactStore ||
			r.database != lostStore && o < p.stages[r.database].inBucket[name]
		switch {
		case isNamed && seen:
			w.require(false, "offset %d of %s has survived, but the plan has it as lost", o, name)
		case isServed:
		case p.survives(r, name, o):
			w.require(false, "offset %d of %s has survived, and is not served", o, name)
		case isNamed:
		case o < end:
			warned := containing(plan.Unknown, "followed the bucket's state and are on no disk") == nil
			w.require(!foreseeable && warned, "the plan omits the loss of offset %d of %s", o, name)
		case w.single() && (r.disks[0] == lostStore || r.disks[0] < r.source()), !w.single() && plan.Summary != "":
			w.require(len(plan.Unknown) > 0, "the plan does not warn that the end of %s may be lost", name)
		}
	}
}

// checkReplicasContinue writes a record, after which every replica must end where the leader does.
func (w *world) checkReplicasContinue(name string) {
	w.retry("a record of "+name, func() error {
		_, err := w.machines[0].admin().ProduceTo(w.ctx, name, 0, admin.Record{Key: []byte("next"), Value: []byte("v")})
		return err
	})
	w.retry("the replicas of "+name, func() error {
		leader := w.leading(name)
		id := leader.Identity()
		for _, m := range w.machines {
			o, err := m.broker().ReplicaByID(id.ID.Topic, 0)
			if err != nil {
				return err
			}
			if got, want := o.View().LocalLogEnd, leader.View().LogEnd; got != want {
				return fmt.Errorf("%s ends at offset %d, and the leader at %d", m.name, got, want)
			}
		}
		return nil
	})
}

// watchedBucket calls a function before each write.
type watchedBucket struct {
	remote.Bucket
	before func()
}

func (b watchedBucket) Put(
	ctx context.Context, key string, body remote.Body, o remote.PutOptions,
) (remote.Object, error) {
	if !strings.Contains(key, "selftest") {
		b.before()
	}
	return b.Bucket.Put(ctx, key, body, o)
}

// kills recovers, and returns what a kill would have left at each write of an object or of a cluster's database, and
// after each rename.
func (p *past) kills(w *world, r ruin) (left []stores, whole *gateway.RecoveryPlan) {
	run := w.prepareRecover(r, p.left(w, r))
	var mu sync.Mutex
	run.step = func() {
		mu.Lock()
		defer mu.Unlock()
		s := w.stores()
		s.backup, s.previous = run.backup, run.previous
		left = append(left, s.clone())
	}
	run.on.currentDisk().OnOp(func(op fsys.Op) {
		if op.Kind == fsys.OpRename && !strings.HasSuffix(op.NewName, "checkpoint") {
			run.step()
		}
	})
	whole = checked(w.recoverOnce(run))(w)
	w.require(len(left) >= 2, "only %d steps", len(left))
	return left, whole
}

func TestRecoverCanBeRepeatedAfterAKill(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		p, all := writePast(t, size), size.size == 1 || soaking()
		ruins := []ruin{
			size.ruin(intactStore, intactStore, lostStore, true),
			size.ruin(lostStore, beforeBackup, intactStore, false),
			size.ruin(intactStore, lostStore, intactStore, false),
			size.ruin(intactStore, intactStore, beforeBackup, false),
			size.ruin(lostStore, lostStore, beforeBackup, true),
		}
		if soaking() {
			ruins = append(ruins, size.ruin(intactStore, lostStore, lostStore, true))
		} else if !all {
			ruins = ruins[:1]
		}
		for _, r := range ruins {
			t.Run(r.String(), func(t *testing.T) {
				t.Parallel()
				var left []stores
				var whole *gateway.RecoveryPlan
				size.play(t, func(w *world) { left, whole = p.kills(w, r) })
				for step := 0; step < len(left) && !t.Failed(); step++ {
					if !all && step != len(left)/2 && step != len(left)-2 {
						continue
					}
					size.play(t, func(w *world) {
						w.sleep(pastEnd)
						w.note("killed at step %d of %d", step, len(left))
						plan := p.recoverAndCheck(w, r, w.prepareRecover(r, left[step]))
						w.equal([]any{plan.Lost, plan.Unconfirmed}, []any{whole.Lost, whole.Unconfirmed})
					})
				}
			})
		}
	})
}
