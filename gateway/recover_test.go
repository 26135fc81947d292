package gateway

// The refusals of Recover. Package testenv/simulation has the table of lost and older stores.

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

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

func planText(p *RecoveryPlan) string {
	var text strings.Builder
	if p != nil {
		_, _ = p.WriteTo(&text)
	}
	return text.String()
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
