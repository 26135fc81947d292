package partition

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

const secondSegment = "/data/orders-0/h1/00000000000000000002.log"

func (r *cleanRig) flipSecondSegment() {
	f, err := r.fs.OpenFile(secondSegment, os.O_RDWR, 0)
	r.must(err)
	b := make([]byte, 1)
	_, err = f.ReadAt(b, 65)
	r.must(err)
	_, err = f.WriteAt([]byte{^b[0]}, 65)
	r.must(err)
	r.must(f.Sync())
	r.must(f.Close())
}

func (r *cleanRig) removeSecondObject(key func(tiers.RemoteSegment) string) {
	v := r.o.View()
	p, _ := v.log.Index.Find(2, v.log.Readable())
	r.must(r.bucket.Delete(r.t.Context(), key(p.Segment)))
}

// repair runs a deep verification and expects no damage to remain. Only a partition without a
// bucket accepts a loss.
func (r *cleanRig) repair(when string) {
	r.t.Helper()
	_, err := r.o.Verify(r.t.Context(), 0, true)
	if err == nil && r.tier == "local" {
		err = r.o.AcceptLoss(r.t.Context())
	}
	if damage := r.o.Damage(); err != nil || len(damage) > 0 {
		r.t.Fatalf("%s: %v, %+v", when, err, damage)
	}
}

func TestRepairCrashAtEveryStep(t *testing.T) {
	for _, tc := range []struct {
		tier   string
		damage func(*cleanRig)
	}{
		{"local", (*cleanRig).flipSecondSegment},
		{"both", (*cleanRig).flipSecondSegment},
		{"both", func(r *cleanRig) { r.removeSecondObject(remote.SegmentKey) }},
		{"remote", func(r *cleanRig) { r.removeSecondObject(remote.MetaKey) }},
	} {
		onTier(t, tc.tier, func(r *cleanRig) {
			table, rec := r.writeDeletedKey(), &recorder{w: r.world}
			tc.damage(r)
			synctest.Wait()
			r.fs.OnOp(func(op fsys.Op) {
				r.rows.mu.Lock()
				defer r.rows.mu.Unlock()
				rec.take(fmt.Sprintf("%s %s", op.Kind, op.Name))
			})
			r.rows.fault = func(op string) (bool, error) { rec.take("before " + op); return false, nil }
			r.repair("without a crash")
			time.Sleep(5 * time.Minute) // replaced objects are deleted
			synctest.Wait()
			r.fs.OnOp(nil)
			if r.rows.fault = nil; len(rec.moments) < 10 {
				r.t.Fatalf("only %d steps were recorded", len(rec.moments))
			}
			for _, m := range rec.moments {
				for how, disk := range m.left {
					r.close(r.o)
					r.bucket, r.rows.byID = m.bucket.Clone(), m.rowsLeft()
					r.crash(disk)
					r.o = r.open()
					r.repair(how + " at " + m.after)
					synctest.Wait() // a compaction pass conflicts with the deletion of the replaced row
					r.wantRecovery(how+" at "+m.after, table)
				}
			}
		})
	}
}

// The repair holds the old value of a key while compaction removes both the value and its tombstone.
func TestRepairDoesNotUndoCompaction(t *testing.T) {
	for _, localRepair := range []bool{false, true} {
		onTier(t, "both", func(r *cleanRig) {
			// Large values prevent merges, so the rewrite has the same range as the repair.
			big := strings.Repeat("x", 600)
			table := map[string]string{"a": "2", "b": big, "c": big, "d": big}
			r.config.Local.SegmentBytes = 1000
			r.write(fmt.Sprintf("a=1 b=%s | gone=1 c=%[1]s | d=%[1]s | gone a=2 |", big))
			hold, reached, done := make(chan struct{}), make(chan fsys.Op), make(chan error)
			r.restartFaulty().Add(fsys.Fault{Name: ".txnindex.0", Hold: hold, Reached: reached})
			if localRepair {
				r.flipSecondSegment()
			} else {
				r.removeSecondObject(remote.SegmentKey)
			}
			go func() {
				_, err := r.o.Verify(r.t.Context(), 0, true)
				done <- err
			}()
			<-reached
			if localRepair {
				r.flipSecondSegment() // lets the cleaner read it
			}
			r.compact()
			time.Sleep(time.Hour)
			r.compact()
			r.want(1, 3, 4, 6)
			close(hold)
			if err := <-done; err != nil {
				wantKind(r.t, err, tiers.Conflict)
			}
			r.wantTable("on disk", table)
			r.repair("after compaction")
			r.tier = "remote"
			r.write("|")
			res, err := r.o.Read(r.t.Context(), readAt(2))
			r.must(err)
			if _, back := values(r.t, res.Records)[2]; back {
				r.t.Error("the deleted value is served again")
			}
			r.wantRecovery("in the bucket", table)
		})
	}
}

func TestRepairDuringACompactionPass(t *testing.T) {
	for _, damage := range []func(*cleanRig){(*cleanRig).flipSecondSegment, func(r *cleanRig) { r.removeSecondObject(remote.SegmentKey) }} {
		onTier(t, "both", func(r *cleanRig) {
			table := r.writeDeletedKey()
			resume := r.holdPass()
			damage(r)
			r.repair("during the pass")
			if err := resume(); err != nil {
				wantKind(r.t, err, tiers.Conflict)
			}
			r.wantRecovery("after the pass", table)
		})
	}
}

func TestCompactionNeitherCausesNorHidesMissingOffsets(t *testing.T) {
	onTier(t, "local", func(r *cleanRig) {
		r.write("a=1 b=1 | c=1 d=1 | a=2 b=2 |")
		r.must(r.fs.Remove(secondSegment))
		r.restart()
		r.compact()
		if _, err := r.o.Read(r.t.Context(), readAt(2)); err == nil || len(r.o.Damage()) != 1 {
			r.t.Fatalf("read: %v, damage: %+v", err, r.o.Damage())
		}
		r.repair("the removed segment")
		r.compact()
		r.restart()
		if r.want(4, 5); len(r.o.Damage()) > 0 {
			r.t.Errorf("compacted offsets are reported: %+v", r.o.Damage())
		}
	})
}
