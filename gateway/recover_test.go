package gateway

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const lostStore = -1

// disaster has the moment to which each store has returned, or lostStore.
type disaster struct {
	disk, database, bucket int
	backup                 bool
}

func (d disaster) String() string {
	names := map[int]string{lostStore: "lost", beforeBackup: "old", afterBackup: "recent", latest: "intact"}
	return fmt.Sprintf("disk=%s,database=%s,bucket=%s,backup=%t",
		names[d.disk], names[d.database], names[d.bucket], d.backup)
}

// remains is what a disaster has left.
type remains struct {
	disk           *mem.FS
	bucket, backup *memory.Bucket // backup may be nil
}

func (h *history) strike(t *testing.T, d disaster) remains {
	t.Helper()
	r := remains{disk: mem.New(), bucket: memory.New()}
	if d.disk != lostStore {
		r.disk = h.moments[d.disk].disk.KillCopy()
	}
	if err := r.disk.MkdirAll("/data", 0o700); err != nil {
		t.Fatal(err)
	}
	if d.database == lostStore {
		putBack(t, r.disk, mem.New(), controlPlane...)
	} else {
		putBack(t, r.disk, h.moments[d.database].disk, append([]string{StartsFile}, controlPlane...)...)
	}
	if d.bucket != lostStore {
		r.bucket = h.moments[d.bucket].bucket.Clone()
	}
	if d.backup {
		r.backup = h.backup.Clone()
	}
	return r
}

func (r remains) deps() RecoverDeps {
	d := RecoverDeps{FS: r.disk, Bucket: r.bucket}
	if r.backup != nil {
		d.Backup, d.BackupBucket = "memory:copy", movedBucket{r.backup}
	}
	return d
}

// source returns the moment of the newer of the bucket and the backup.
func (d disaster) source() int {
	if d.backup {
		return max(d.bucket, atBackup)
	}
	return d.bucket
}

// survives reports whether a store has the record at an offset.
func (h *history) survives(d disaster, topic string, o tiers.Offset) bool {
	if d.disk != lostStore {
		if ends := h.moments[d.disk].logs[topic]; ends.localStart <= o && o < ends.localEnd {
			return true
		}
	}
	return o < h.moments[d.source()].logs[topic].inBucket
}

func planText(p *RecoveryPlan) string {
	var text strings.Builder
	if p != nil {
		_, _ = p.WriteTo(&text)
	}
	return text.String()
}

// TestRecoverServesWhatSurvived has every store intact, lost or older, with and without a backup.
func TestRecoverServesWhatSurvived(t *testing.T) {
	h := writeHistory(t)
	var disasters []disaster
	states := []int{latest, lostStore, beforeBackup}
	for _, disk := range states {
		for _, database := range states {
			for _, bucket := range states {
				disasters = append(disasters, disaster{disk, database, bucket, false}, disaster{disk, database, bucket, true})
			}
		}
	}
	// In these, the older stores are still newer than the backup.
	disasters = append(disasters, disaster{latest, latest, afterBackup, true},
		disaster{latest, afterBackup, lostStore, true}, disaster{afterBackup, lostStore, afterBackup, true})
	for _, d := range disasters {
		t.Run(d.String(), func(t *testing.T) {
			t.Parallel()
			onFakeClock(t, func(t *testing.T) {
				time.Sleep(historyEnd)
				r := h.strike(t, d)
				deps, changes := r.deps(), r.watchChanges()
				deps.DryRun = true
				preview, err := Recover(t.Context(), h.config, deps)
				if changes() > 0 {
					t.Error("the dry run has changed a store")
				}
				if d.source() == lostStore {
					wantKind(t, "recover", err, tiers.Conflict, "empty or missing", "--backup")
					return
				}
				if err != nil {
					t.Fatalf("%v\n%s", err, planText(preview))
				}
				plan := h.recoverAndCheck(t, d, r)
				if !slices.Equal(plan.Lost, preview.Lost) || plan.Summary != preview.Summary {
					t.Errorf("the dry run has another plan:\n%s", planText(preview))
				}
				if healthy := d.disk == latest && d.database == latest && d.bucket == latest; healthy && plan.Summary != "" {
					t.Error("a healthy node has something to recover")
				}
			})
		})
	}
}

// watchChanges returns a function that counts the changes of all stores since then.
func (r remains) watchChanges() func() int {
	var n int
	r.disk.OnOp(func(op fsys.Op) {
		if !strings.HasSuffix(op.Name, "/.lock") { // a test of the lock opens it for writing
			n++
		}
	})
	return func() int {
		r.disk.OnOp(nil)
		if r.backup != nil {
			n += len(r.backup.Calls(memory.OpPut|memory.OpDelete, ""))
		}
		return n + len(r.bucket.Calls(memory.OpPut|memory.OpDelete, ""))
	}
}

// recoverAndCheck recovers, starts the node as the plan says, and compares its records with the plan and the history.
func (h *history) recoverAndCheck(t *testing.T, d disaster, r remains) *RecoveryPlan {
	t.Helper()
	plan, err := Recover(t.Context(), h.config, r.deps())
	t.Log(planText(plan))
	if err != nil {
		t.Fatal(err)
	}
	if again, err := Recover(t.Context(), h.config, r.deps()); err != nil || again.Applied || again.Bucket != plan.Bucket {
		t.Fatalf("a second run: %v\n%s", err, planText(again))
	}
	var bucket remote.Bucket = r.bucket
	if plan.Bucket == "memory:copy" {
		bucket = movedBucket{r.backup}
	}
	s := &site{t: t, Node: startNode(t, h.config, Deps{FS: r.disk, Bucket: bucket})}
	s.api = adminClient(t, s.Node)
	s.Broker().Settle(t.Context())
	facts := max(d.database, d.source())
	topic, _ := s.Broker().Catalog().Topic("switched")
	if held := topic.Configs[legalHold] == "true"; held != (facts >= afterBackup) {
		t.Errorf("the legal hold is %t", held)
	}
	s.must(s.api.AlterConfigs(t.Context(), "switched", map[string]*string{legalHold: nil})) // it forbids accepting a loss
	await.Success(t, "a status without errors", func() error {
		for topic := range h.written {
			// Only without the newest database can a disk have object-first records whose commits are lost.
			advised := d.database < latest && strings.Contains(fmt.Sprint(plan.Next), "reopen "+topic+" --accept-loss")
			if advised || slices.ContainsFunc(plan.Lost, func(l recovery.Loss) bool { return l.Topic == topic }) {
				_, _ = s.api.Verify(t.Context(), topic, 0, client.Verify{}) // it fails while the partition is offline
				s.must(s.api.Reopen(t.Context(), topic, 0, true))
			}
		}
		time.Sleep(time.Second) // on the fake clock, for the next round of the check
		status, err := s.api.Status(t.Context())
		for _, c := range status.Conditions {
			if c.Severity == client.SeverityError {
				err = errors.Join(err, errors.New(c.Cause))
			}
		}
		return err
	})
	for topic := range h.written {
		if _, known := h.moments[facts].logs[topic]; known {
			h.checkTopic(s, d, plan, topic)
		} else if d.disk >= afterBackup && !strings.Contains(planText(plan), "renamed") {
			t.Errorf("the plan does not name the directory of %s", topic)
		}
	}
	if g, err := s.api.Group(t.Context(), "group"); err != nil || len(g.Offsets) != 1 {
		t.Errorf("the group has %+v: %v", g, err)
	}
	return plan
}

func (h *history) checkTopic(s *site, d disaster, plan *RecoveryPlan, topic string) {
	t, served := s.t, s.records(topic)
	for o, key := range served {
		if key != h.written[topic][o] || key == erasedKey && d.source() >= afterBackup && d.disk >= afterBackup {
			t.Errorf("%s has %s at offset %d", topic, key, o)
		}
	}
	o, err := s.Broker().Owner(topic, 0)
	s.must(err)
	for _, at := range slices.Sorted(maps.Keys(h.final[topic])) {
		named := slices.ContainsFunc(plan.Lost, func(l recovery.Loss) bool {
			return l.Topic == topic && l.Start <= at && at < l.End
		})
		switch _, isServed := served[at]; {
		case isServed && named:
			t.Errorf("offset %d of %s is served, but the plan has it as lost", at, topic)
		case isServed:
		case h.survives(d, topic, at):
			t.Errorf("offset %d of %s has survived, and is not served", at, topic)
		case named:
		case at < o.View().LogEnd:
			t.Errorf("the plan omits the loss of offset %d of %s", at, topic)
		case len(plan.Unknown) == 0 && (d.disk == lostStore || d.disk < d.source()):
			t.Errorf("the plan does not warn that the end of %s may be lost", topic)
		}
	}
}

// watchedBucket calls a function before each write.
type watchedBucket struct {
	remote.Bucket
	before func()
}

func (b watchedBucket) Put(
	ctx context.Context, k string, body remote.Body, o remote.PutOptions,
) (remote.Object, error) {
	if !strings.Contains(k, "selftest") {
		b.before()
	}
	return b.Bucket.Put(ctx, k, body, o)
}

// kills recovers, and returns what a kill would have left before each write of an object and after each rename.
func (h *history) kills(t *testing.T, d disaster) (left []remains, whole *RecoveryPlan) {
	t.Helper()
	r := h.strike(t, d)
	var mu sync.Mutex
	kill := func() {
		mu.Lock()
		defer mu.Unlock()
		k := remains{disk: r.disk.KillCopy(), bucket: r.bucket.Clone()}
		if r.backup != nil {
			k.backup = r.backup.Clone()
		}
		left = append(left, k)
	}
	r.disk.OnOp(func(op fsys.Op) {
		if op.Kind == fsys.OpRename && !strings.HasSuffix(op.NewName, "checkpoint") {
			kill()
		}
	})
	deps := r.deps()
	deps.Bucket = watchedBucket{deps.Bucket, kill}
	if r.backup != nil {
		deps.BackupBucket = watchedBucket{deps.BackupBucket, kill}
	}
	whole, err := Recover(t.Context(), h.config, deps)
	if err != nil || len(left) < 4 {
		t.Fatalf("%d steps: %v", len(left), err)
	}
	return left, whole
}

func TestRecoverCanBeRepeatedAfterAKill(t *testing.T) {
	h := writeHistory(t)
	for _, d := range []disaster{
		{lostStore, beforeBackup, latest, false}, // a rebuild
		{latest, lostStore, latest, false},       // in place
		{latest, latest, beforeBackup, false},    // a take-over
		{lostStore, lostStore, beforeBackup, true},
		{latest, latest, lostStore, true},
	} {
		t.Run(d.String(), func(t *testing.T) {
			t.Parallel()
			var left []remains
			var whole *RecoveryPlan
			onFakeClock(t, func(t *testing.T) {
				time.Sleep(historyEnd)
				left, whole = h.kills(t, d)
			})
			for step, r := range left {
				onFakeClock(t, func(t *testing.T) {
					time.Sleep(2 * historyEnd)
					if plan := h.recoverAndCheck(t, d, r); t.Failed() || !reflect.DeepEqual(plan.Lost, whole.Lost) {
						t.Fatalf("after step %d of %d, the losses are %v, want %v", step, len(left), plan.Lost, whole.Lost)
					}
				})
			}
		})
	}
}

func TestRecoverRefuses(t *testing.T) {
	h, other := writeHistory(t), writeHistory(t)
	for name, c := range map[string]struct {
		change func(*testing.T, *remains)
		kind   tiers.Kind
		words  string
	}{
		"a running node": {func(t *testing.T, r *remains) {
			t.Helper()
			startNode(t, h.config, Deps{FS: r.disk, Bucket: r.bucket})
		}, tiers.Conflict, "a node is running"},
		"a bucket that denies access": {func(_ *testing.T, r *remains) {
			r.bucket.Add(memory.Fault{Sticky: true, Err: remote.ErrDenied})
		}, tiers.RemoteUnavailable, "not known to be lost"},
		"another cluster's backup": {func(_ *testing.T, r *remains) {
			r.bucket, r.backup = memory.New(), other.backup.Clone()
		}, tiers.Conflict, "a backup of another cluster"},
		"another cluster's bucket": {func(_ *testing.T, r *remains) {
			r.bucket = other.moments[latest].bucket.Clone()
		}, tiers.Conflict, "does not belong to cluster"},
		"an empty backup": {func(_ *testing.T, r *remains) { r.backup = memory.New() }, tiers.Conflict, "holds no backup"},
		"a bucket that another directory has used": {func(t *testing.T, r *remains) {
			t.Helper()
			if _, err := Rebuild(t.Context(), h.config, RebuildDeps{FS: mem.New(), Bucket: r.bucket}); err != nil {
				t.Fatal(err)
			}
		}, tiers.Conflict, "`strandline rebuild --in-place --take-over`"},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T) {
				time.Sleep(historyEnd)
				r := h.strike(t, disaster{latest, latest, latest, true})
				c.change(t, &r)
				deps := r.deps()
				deps.Confirm = func(*RecoveryPlan) error { return errors.New("it has asked for consent") }
				_, err := Recover(t.Context(), h.config, deps)
				wantKind(t, "recover", err, c.kind, c.words)
			})
		})
	}
}

func TestRecoverChangesNothingWithoutConsent(t *testing.T) {
	h, declined := writeHistory(t), errors.New("declined")
	for _, d := range []disaster{
		{lostStore, beforeBackup, latest, false}, {latest, latest, beforeBackup, false}, {latest, latest, lostStore, true},
	} {
		onFakeClock(t, func(t *testing.T) {
			r := h.strike(t, d)
			deps, changes := r.deps(), r.watchChanges()
			deps.Confirm = func(*RecoveryPlan) error { return declined }
			if _, err := Recover(t.Context(), h.config, deps); !errors.Is(err, declined) {
				t.Errorf("%s: %v", d, err)
			}
			if changes() > 0 {
				t.Errorf("%s: a store has changed", d)
			}
		})
	}
}
