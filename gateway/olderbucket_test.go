package gateway

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestOlderBucket: the bucket was restored from a replica or a backup. The data directory has the
// newest state, which the bucket's must not replace.
func TestOlderBucket(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	for range 2 {
		stopNode(t, startNode(t, c, Deps{FS: disk, Bucket: b}))
	}
	older := b.Clone()
	for range 2 {
		n := startNode(t, c, Deps{FS: disk, Bucket: b})
		produce(t, n, 0, 1)
		stopNode(t, n)
	}
	_, err := Start(t.Context(), c, Deps{FS: disk, Bucket: older})
	wantKind(t, "start", err, tiers.Conflict, "the bucket", "older", "strandline recover")
	if err != nil && strings.Contains(err.Error(), "recreate") {
		t.Errorf("the newest control database is to be replaced: %v", err)
	}
	n := startNode(t, c, Deps{FS: disk, Bucket: older, TakeOver: true})
	if end := mustOwner(t, n).View().LogEnd; end != 2 {
		t.Errorf("the log ends at %d", end)
	}
	stopNode(t, n)
	stopNode(t, startNode(t, c, Deps{FS: disk, Bucket: older}))
}

// TestOlderBucketOfTheSameStart: the claim does not reveal the rollback, because the line of starts
// began with the one that the older bucket names, or no start has happened since.
func TestOlderBucketOfTheSameStart(t *testing.T) {
	for name, since := range map[string]func(*testing.T, *Node){
		"a snapshot": func(t *testing.T, n *Node) {
			t.Helper()
			if err := n.Broker().Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		},
		"a copy": copyOrders,
	} {
		t.Run(name, func(t *testing.T) {
			c := testConfig(t)
			c.DataDir = "/data"
			disk, b := mem.New(), memory.New()
			n := startNode(t, c, Deps{FS: disk, Bucket: b})
			produce(t, n, 0, 20)
			copyOrders(t, n)
			older := b.Clone()
			produce(t, n, 20, 40)
			since(t, n)
			left, then := killed(disk, b)
			_, err := Start(t.Context(), c, Deps{FS: left, Bucket: older})
			wantKind(t, "start", err, tiers.Conflict, "the bucket", "older", "strandline recover")
			consume(t, startNode(t, c, Deps{FS: left, Bucket: then}), 40)
		})
	}
}

// TestTakeOverOfAnOlderBucket: what it has lost is copied again while the disk has it, also
// if the node is stopped at once.
func TestTakeOverOfAnOlderBucket(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	copyOrders(t, n)
	older := b.Clone()
	for i := range 3 {
		produce(t, n, 20+10*i, 30+10*i)
		copyOrders(t, n)
	}
	stopNode(t, n)
	older.Add(memory.Fault{Ops: memory.OpStat, Key: "topics/", Sticky: true, Err: remote.ErrUnavailable})
	stopNode(t, startNode(t, c, Deps{FS: disk, Bucket: older, TakeOver: true}))
	older.Clear()
	n = startNode(t, c, Deps{FS: disk, Bucket: older})
	for tries := 0; ; tries++ {
		if _, err := disk.Stat("/data/copies-in-doubt"); errors.Is(err, fs.ErrNotExist) {
			break
		}
		if tries == 600 {
			t.Fatal("the copies are still unverified")
		}
		time.Sleep(50 * time.Millisecond)
	}
	copyOrders(t, n)
	stopNode(t, n)
	fresh := mem.New()
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: fresh, Bucket: older}); err != nil {
		t.Fatal(err)
	}
	consume(t, startNode(t, c, Deps{FS: fresh, Bucket: older}), 50)
}

// TestSnapshotsThatFailed: the bucket is not taken for an older one since it did not get
// them.
func TestSnapshotsThatFailed(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := testConfig(t)
		c.DataDir = "/data"
		disk, b := mem.New(), memory.New()
		n := startNode(t, c, Deps{FS: disk, Bucket: b})
		produce(t, n, 0, 20)
		copyOrders(t, n)
		b.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/snapshot/", Sticky: true, Err: remote.ErrUnavailable})
		for range 3 {
			if err := n.Broker().Snapshot(t.Context()); err == nil {
				t.Fatal("the bucket took a snapshot")
			}
		}
		left, then := killed(disk, b)
		b.Clear()
		then.Clear()
		consume(t, startNode(t, c, Deps{FS: left, Bucket: then}), 20)
	})
}

// TestExternallyDeletedObject: one missing object among the recent uploads does not count as a
// rolled-back bucket, and does not prevent a start after a crash.
func TestExternallyDeletedObject(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	for i := range 2 {
		produce(t, n, 10*i, 10*i+10)
		copyOrders(t, n)
	}
	rows, err := n.store.Segments(t.Context(), mustOwner(t, n).Identity().ID, 1)
	if err != nil || len(rows) < 2 {
		t.Fatalf("%d segments, %v", len(rows), err)
	}
	left, then := killed(disk, b)
	if err := then.Delete(t.Context(), remote.MetaKey(rows[0])); err != nil {
		t.Fatal(err)
	}
	consume(t, startNode(t, c, Deps{FS: left, Bucket: then}), 20)
}

type movedBucket struct{ *memory.Bucket }

func (movedBucket) String() string { return "memory:copy" }

// A copy can have the newest snapshot and upload, and lack an earlier segment.
func TestIncompleteCopyAtAnotherLocation(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	for i := range 2 {
		produce(t, n, 10*i, 10*i+10)
		copyOrders(t, n)
	}
	rows, err := n.store.Segments(t.Context(), mustOwner(t, n).Identity().ID, 1)
	stopNode(t, n)
	incomplete := b.Clone()
	if err := errors.Join(err, incomplete.Delete(t.Context(), remote.MetaKey(rows[0]))); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		_, err = Start(t.Context(), c, Deps{FS: disk, Bucket: movedBucket{incomplete}})
		wantKind(t, "start", err, tiers.Conflict, "lacks 1 of", "strandline recover")
	}
	consume(t, startNode(t, c, Deps{FS: disk, Bucket: movedBucket{b.Clone()}}), 20)
}

func TestMoveRenewsTheProtectionOfOrphans(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	stopNode(t, startNode(t, c, Deps{FS: disk, Bucket: b}))
	moved := time.Now().Add(48 * time.Hour)
	n := startNode(t, c, Deps{FS: disk, Bucket: movedBucket{b}, Now: func() time.Time { return moved }})
	if n.rows.Before(moved) {
		t.Errorf("the sweep keeps only the orphans from before %s", n.rows)
	}
}
