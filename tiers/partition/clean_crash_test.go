package partition

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

// holdPass starts a pass and stops it once it has written a segment but not installed it.
func (r *cleanRig) holdPass() (resume func() error) {
	faulty := r.restartFaulty()
	hold, reached, done := make(chan struct{}), make(chan fsys.Op), make(chan error)
	faulty.Add(fsys.Fault{Name: ".txnindex.0", Hold: hold, Reached: reached})
	go func() {
		_, err := r.o.Compact(r.t.Context())
		done <- err
	}()
	<-reached
	return func() error {
		close(hold)
		return <-done
	}
}

func (r *cleanRig) restartFaulty() *fsys.Faulty {
	r.close(r.o)
	faulty := fsys.NewFaulty(r.fs)
	r.files = faulty
	r.o = r.open()
	return faulty
}

func TestTruncationAbandonsTheSwap(t *testing.T) {
	onTier(t, "local", func(r *cleanRig) {
		r.write("a=1 b=1 |")
		r.compact()
		r.write("a=2 |")
		resume := r.holdPass()
		var err error
		r.must(r.o.do(r.t.Context(), "cut", func(s *state) { err = s.onCut(1) }))
		r.must(err)
		r.write("c=1 d=1 |") // the same boundaries as before
		if status, _ := r.o.CompactionStatus(r.t.Context()); status.FirstDirty != 0 {
			r.t.Errorf("the checkpoint is still at %d", status.FirstDirty)
		}
		r.must(resume())
		r.wantTable("after the truncation", map[string]string{"a": "1", "c": "1", "d": "1"})
	})
}

func TestReaderKeepsReplacedSegments(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.write(vectorK)
		v, drop := r.o.pinned()
		r.compact()
		time.Sleep(time.Second)
		if res, err := r.o.reader.ReadUnder(r.t.Context(), &v.log, read.Request(readAt(0))); err != nil || len(values(r.t, res.Records)) != 4 {
			r.t.Fatalf("the old view reads %v, %v", values(r.t, res.Records), err)
		}
		drop()
		r.wantNoGarbage()
	})
}

func TestLegalHoldStopsTheCleaner(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.write(vectorK)
		resume := r.holdPass()
		r.config.Retention.LegalHold = true
		r.must(r.o.Configure(r.t.Context(), r.config))
		wantKind(r.t, resume(), tiers.PolicyViolation)
		r.want(0, 1, 2, 3, 4, 5, 6)
		r.wantNoGarbage()
	})
}

// writeDeletedKey writes a log whose pass has two groups: one merges the segments with the value of
// "gone", and the other has its tombstone.
func (r *cleanRig) writeDeletedKey() map[string]string {
	r.config.Local.SegmentBytes = 1000
	r.restart()
	big := strings.Repeat("x", 400)
	r.write("a=1 b=1 | gone=1 c=1 | big=" + big + " | gone a=2 |") // the newest record would never expire
	return map[string]string{"a": "2", "b": "1", "c": "1", "big": big}
}

// wantRecovery checks the log now, and after its tombstone has expired.
func (r *cleanRig) wantRecovery(when string, table map[string]string) {
	r.t.Helper()
	for range 2 {
		r.wantTable(when, table)
		r.compact()
		r.wantTable(when, table)
		time.Sleep(time.Hour)
	}
	r.want(1, 3, 4, 6)
	r.wantNoGarbage()
}

func TestCleanerCrashAtEveryStep(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		table, rec := r.writeDeletedKey(), &recorder{w: r.world}
		time.Sleep(time.Second)
		r.fs.OnOp(func(op fsys.Op) { rec.take(fmt.Sprintf("%s %s", op.Kind, op.Name)) })
		r.rows.fault = func(op string) (bool, error) { rec.take("before " + op); return false, nil }
		if res := r.compact(); res.Written != 2 || res.Replaced != 3 {
			r.t.Fatalf("the recorded pass: %+v", res)
		}
		r.fs.OnOp(nil)
		r.rows.fault = nil
		for _, m := range rec.moments {
			for how, disk := range m.left {
				r.close(r.o)
				r.bucket, r.rows.byID = m.bucket.Clone(), m.rowsLeft()
				r.crash(disk)
				r.o = r.open()
				r.wantRecovery(how+" at "+m.after, table)
			}
		}
	})
}

func TestCleanerRegistryFailures(t *testing.T) {
	for _, op := range []string{"copy-started", "replace"} {
		for _, applied := range []bool{false, true} {
			onTier(t, "both", func(r *cleanRig) {
				table := r.writeDeletedKey()
				r.rows.failNext(op, 1, applied, io.ErrUnexpectedEOF)
				if _, err := r.o.Compact(r.t.Context()); !errors.Is(err, io.ErrUnexpectedEOF) {
					r.t.Fatalf("%s: %v", op, err)
				}
				r.wantRecovery(op, table)
			})
		}
	}
}

func TestCleanerDiskFailures(t *testing.T) {
	for n, hit := 0, true; hit && !t.Failed(); n++ {
		hit = false
		onTier(t, "local", func(r *cleanRig) {
			table := r.writeDeletedKey()
			hits := r.restartFaulty().Add(fsys.Fault{Kinds: fsys.OpRename | fsys.OpSyncDir | fsys.OpSync | fsys.OpWrite, Skip: n / 2, Applied: n%2 == 1})
			_, err := r.o.Compact(r.t.Context())
			if hit = hits() > 0; hit != (err != nil) {
				r.t.Fatalf("fault injected: %t, error: %v", hit, err)
			}
			r.restart()
			r.wantRecovery(fmt.Sprint(err), table)
		})
	}
}

// A local segment missed its swap and cannot be evicted. Its tombstone must stay on disk.
func TestOutdatedLocalSegmentKeepsItsTombstone(t *testing.T) {
	onTier(t, "both", func(r *cleanRig) {
		table := r.writeDeletedKey()
		r.must(r.o.do(r.t.Context(), "block eviction", func(s *state) { s.evictor.busy = true }))
		r.rows.failNext("replace", 1, true, io.ErrUnexpectedEOF)
		_, _ = r.o.Compact(r.t.Context()) // fails as injected
		r.compact()
		time.Sleep(time.Hour)
		if res := r.compact(); res.Tombstones != 1 {
			r.t.Fatalf("the tombstone did not leave the bucket: %+v", res)
		}
		r.wantTable("for consumers", table)
		const tombstone = 5
		v, drop := r.o.pinned()
		defer drop()
		raw, err := v.log.Files.Read(tombstone, v.LogEnd, 1<<20, true, nil)
		if _, ok := values(r.t, raw)[tombstone]; !ok {
			r.t.Fatalf("the tombstone left the disk before its value: %v", err)
		}
	})
}
