package gateway

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// These tests cover a node whose disk, control database and bucket date from different times.

// controlPlane are the files of the control database.
var controlPlane = []string{"control.db", "control.db-wal", "control.db-logged"}

// putBack replaces files in the data directory of disk by those of an older copy.
func putBack(t *testing.T, disk, old *mem.FS, names ...string) {
	t.Helper()
	for _, name := range names {
		raw, err := fsys.ReadFile(old, "/data/"+name)
		if errors.Is(err, fs.ErrNotExist) {
			err = disk.RemoveAll("/data/" + name)
		} else if err == nil {
			err = fsys.WriteFileAtomic(disk, "/data/"+name, raw, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// copyOrders uploads all records of the topic orders.
func copyOrders(t *testing.T, n *Node) {
	t.Helper()
	a := adminClient(t, n)
	if err := errors.Join(a.Roll(t.Context(), "orders", 0), a.Copy(t.Context(), "orders", 0, true)); err != nil {
		t.Fatal(err)
	}
}

// killed returns the state that killing the process now would leave.
func killed(disk *mem.FS, b *memory.Bucket) (left *mem.FS, then *memory.Bucket) {
	then = b.CloneAnd(func() { left = disk.KillCopy() })
	return left, then
}

// TestCorruptClaimCanBeDeleted: the remedy in the error also works for a node that has segments
// in the bucket.
func TestCorruptClaimCanBeDeleted(t *testing.T) {
	c := testConfig(t)
	disk, b := mem.New(), memory.New()
	c.DataDir = "/data"
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	copyOrders(t, n)
	stopNode(t, n)
	if err := b.FlipBit("cluster/claim", 40); err != nil {
		t.Fatal(err)
	}
	_, err := Start(t.Context(), c, Deps{FS: disk, Bucket: b})
	if err == nil || !strings.Contains(err.Error(), "delete that object and start again") {
		t.Fatalf("start: %v", err)
	}
	if err := b.Delete(t.Context(), "cluster/claim"); err != nil {
		t.Fatal(err)
	}
	_, err = Start(t.Context(), c, Deps{FS: mem.New(), Bucket: b})
	wantKind(t, "start of a newcomer", err, tiers.Conflict, "strandline recover")
	consume(t, startNode(t, c, Deps{FS: disk, Bucket: b}), 20)
}

// TestStopDuringASweep: the sweep request is interrupted, and the bucket gets the final snapshot.
func TestStopDuringASweep(t *testing.T) {
	b := memory.New()
	n := startNode(t, testConfig(t), Deps{Bucket: b})
	produce(t, n, 0, 20)
	copyOrders(t, n)
	reached := make(chan memory.Call, 1)
	b.Add(memory.Fault{Ops: memory.OpList, Hold: make(chan struct{}), Reached: reached})
	swept, a := make(chan struct{}), adminClient(t, n)
	go func() {
		_, _ = a.Sweep(t.Context(), false, false) // how it ends is not the point
		close(swept)
	}()
	<-reached
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := n.Stop(ctx); err != nil {
		t.Errorf("stop: %v", err)
	}
	if rec, _, err := control.ReadClaim(t.Context(), b); err != nil || !rec.Released {
		t.Errorf("%+v, %v", rec, err)
	}
	<-swept
}

// TestProducerIDsOfAnOlderControlPlane: the bucket may hold no evidence against a control database
// that is a few minutes old. If it reused a producer ID, new records would be treated as
// duplicates.
func TestProducerIDsOfAnOlderControlPlane(t *testing.T) {
	for name, b := range map[string]*memory.Bucket{"with a bucket": memory.New(), "without": nil} {
		t.Run(name, func(t *testing.T) {
			c := testConfig(t)
			c.DataDir = "/data"
			disk := mem.New()
			d := Deps{FS: disk}
			if b != nil {
				d.Bucket = b
			}
			n := startNode(t, c, d)
			if _, err := kadm.NewClient(kafkaClient(t, n)).CreateTopic(t.Context(), 1, 1, nil, "orders"); err != nil {
				t.Fatal(err)
			}
			old := disk.KillCopy()
			produce(t, n, 0, 20)
			d.FS = disk.KillCopy()
			if b != nil {
				d.FS, d.Bucket = killed(disk, b)
			}
			putBack(t, d.FS.(*mem.FS), old, controlPlane...)
			n = startNode(t, c, d)
			produce(t, n, 20, 40)
			if end := mustOwner(t, n).View().LogEnd; end != 40 {
				t.Fatalf("the log ends at %d", end)
			}
			consume(t, n, 40)
		})
	}
}

// TestControlPlaneFromTheMiddleOfACopy: the row shows an unfinished upload, and the local segment
// has since been evicted. The objects are the only copy.
func TestControlPlaneFromTheMiddleOfACopy(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	c.Topics.Defaults["local.retention.ms"] = "0"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	hold, reached := make(chan struct{}), make(chan memory.Call, 1)
	b.Add(memory.Fault{Ops: memory.OpPut, Key: "topics/", Hold: hold, Reached: reached})
	a := adminClient(t, n)
	if err := a.Roll(t.Context(), "orders", 0); err != nil {
		t.Fatal(err)
	}
	<-reached
	old := disk.KillCopy()
	close(hold)
	if err := errors.Join(a.Copy(t.Context(), "orders", 0, true), a.Retain(t.Context(), "orders", 0, true)); err != nil {
		t.Fatal(err)
	}
	if at := mustOwner(t, n).View().LocalLogStart; at != 20 {
		t.Fatalf("the disk begins at %d", at)
	}
	produce(t, n, 20, 30)
	left, then := killed(disk, b)
	putBack(t, left, old, controlPlane...)
	n = startNode(t, c, Deps{FS: left, Bucket: then})
	_, err := n.Broker().Owner("orders", 0)
	wantKind(t, "the partition", err, tiers.StorageFailed, "strandline recover")
	if t.Failed() {
		return
	}
	stopNode(t, n)
	if _, err := Recover(t.Context(), c, RecoverDeps{FS: left, Bucket: then}); err != nil {
		t.Fatal(err)
	}
	consume(t, startNode(t, c, Deps{FS: left, Bucket: then}), 30)
}

// TestStartsAreGone: a data directory that has lost its starts file is not reported as outdated,
// because that remedy would lose the records that only it has.
func TestStartsAreGone(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	stopNode(t, n)
	if err := disk.Remove("/data/" + StartsFile); err != nil {
		t.Fatal(err)
	}
	_, err := Start(t.Context(), c, Deps{FS: disk, Bucket: b})
	wantKind(t, "start", err, tiers.Conflict, StartsFile, "strandline recover")
	consume(t, startNode(t, c, Deps{FS: disk, Bucket: b, TakeOver: true}), 20)
}

// TestRebuildInPlaceOnAFullDisk: wherever the disk fills up, the rebuild either fails or leaves a
// complete result.
func TestRebuildInPlaceOnAFullDisk(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	stopNode(t, n)
	if err := disk.Remove("/data/reserve"); err != nil {
		t.Fatal(err)
	}
	failed, whole := 0, 0
	for capacity := int64(0); whole < 3; capacity += 16000 {
		left, then := killed(disk, b)
		_, used, err := left.Free("/data")
		if err != nil {
			t.Fatal(err)
		}
		free, _, _ := left.Free("/data")
		left.SetCapacity(used - free + capacity)
		_, err = Rebuild(t.Context(), c, RebuildDeps{FS: left, Bucket: then, InPlace: true})
		left.SetCapacity(0)
		cut := err != nil
		if cut {
			failed++
		} else {
			whole++
		}
		n, err := Start(t.Context(), c, Deps{FS: left, Bucket: then})
		if err != nil && cut && strings.Contains(err.Error(), "strandline recover") {
			if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: left, Bucket: then, InPlace: true}); err != nil {
				t.Fatalf("with %d bytes, again: %v", capacity, err)
			}
			n, err = Start(t.Context(), c, Deps{FS: left, Bucket: then})
		}
		if err != nil {
			t.Fatalf("with %d bytes: %v", capacity, err)
		}
		consume(t, n, 20)
		stopNode(t, n)
	}
	if failed == 0 {
		t.Error("free space never ran out")
	}
}

// TestOlderPartitionDirectory: the directory was restored from a copy, or the disk lost its tail.
// Records below the recovery point are missing, and their offsets are not reused.
func TestOlderPartitionDirectory(t *testing.T) {
	c := testConfig(t)
	c.UploadOnStop = false // the bucket would have the missing records
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 10)
	stopNode(t, n)
	old := disk.KillCopy()
	n = startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 10, 20)
	topic, _ := n.Broker().Catalog().Topic("orders")
	stopNode(t, n)
	newest := disk.KillCopy()
	directory := topic.ID.Hex() + "-0/h1/"
	files, err := disk.ReadDir("/data/" + directory)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range files {
		names = append(names, directory+f.Name())
	}
	putBack(t, disk, old, names...)
	for range 2 { // the error repeats on every start
		n = startNode(t, c, Deps{FS: disk, Bucket: b})
		_, err = n.Broker().Owner("orders", 0)
		wantKind(t, "the partition", err, tiers.StorageFailed, "acknowledged records are lost", "[10,20)", "--accept-loss")
		stopNode(t, n)
	}
	putBack(t, disk, newest, names...) // the remedy in the error
	n = startNode(t, c, Deps{FS: disk, Bucket: b})
	consume(t, n, 20)
	stopNode(t, n)
	putBack(t, disk, old, names...)
	n = startNode(t, c, Deps{FS: disk, Bucket: b})
	if err := adminClient(t, n).Reopen(t.Context(), "orders", 0, true); err != nil {
		t.Fatal(err)
	}
	produce(t, n, 20, 21)
	if end := mustOwner(t, n).View().LogEnd; end != 21 {
		t.Errorf("the log ends at %d", end)
	}
}

// TestControlPlaneFromBeforeAPurge, on a node without a bucket: what is left can be used.
func TestControlPlaneFromBeforeAPurge(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk := mem.New()
	n := startNode(t, c, Deps{FS: disk})
	produce(t, n, 0, 20)
	old := disk.KillCopy()
	purgeOrders(t, n, 1)
	produce(t, n, 0, 30)
	left := disk.KillCopy()
	putBack(t, left, old, controlPlane...)
	n = startNode(t, c, Deps{FS: left})
	_, err := n.Broker().Owner("orders", 0)
	wantKind(t, "the partition", err, tiers.StorageFailed, "no record of the purge", "--take-over")
	stopNode(t, n)
	consume(t, startNode(t, c, Deps{FS: left, TakeOver: true}), 30)
}

// TestLastSnapshotFails: a stop that could not write the final snapshot does not mark the shutdown
// as clean.
func TestLastSnapshotFails(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		c := testConfig(t)
		c.DataDir = "/data"
		disk, b := mem.New(), memory.New()
		n, err := tryStart(t, c, Deps{FS: disk, Bucket: b})
		if err != nil {
			t.Fatal(err)
		}
		produce(t, n, 0, 20)
		old := disk.KillCopy()
		produce(t, n, 20, 40)
		copyOrders(t, n)
		b.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/snapshot", Sticky: true})
		if err := n.Stop(t.Context()); err == nil {
			t.Fatal("the snapshot did not fail")
		}
		b.Clear()
		putBack(t, disk, old, controlPlane...)
		_, err = tryStart(t, c, Deps{FS: disk, Bucket: b})
		wantKind(t, "start", err, tiers.Conflict, "a segment of", "strandline recover")
	})
}

// TestClonesInTurn: a clone of a data directory took over and was then lost. Its records in the
// bucket were acknowledged later than those that only the original has.
func TestClonesInTurn(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	clone := disk.KillCopy()
	produce(t, n, 90, 100) // only the original directory has these records
	left, then := killed(disk, b)
	n = startNode(t, c, Deps{FS: clone, Bucket: then})
	produce(t, n, 20, 25)
	copyOrders(t, n)
	stopNode(t, n)
	_, err := Start(t.Context(), c, Deps{FS: left, Bucket: then})
	wantKind(t, "start", err, tiers.Conflict, "strandline recover")
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: left, Bucket: then, InPlace: true}); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, c, Deps{FS: left, Bucket: then})
	consume(t, n, 25)
	produce(t, n, 25, 40)
	consume(t, n, 40)
}

// TestClaimOfAStartThatWasGivenUp: the store applies an abandoned claim write after the next start
// has also failed. The claim still belongs to this data directory.
func TestClaimOfAStartThatWasGivenUp(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	stopNode(t, n)
	was, _, err := control.ReadClaim(t.Context(), b)
	if err != nil {
		t.Fatal(err)
	}
	hold, puts := make(chan struct{}), len(b.Calls(memory.OpPut, "cluster/claim"))
	b.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/claim", Hold: hold, Adrift: true})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		await.True(t, "the claim is requested", func() bool {
			return len(b.Calls(memory.OpPut, "cluster/claim")) > puts
		})
		cancel()
	}()
	if _, err := Start(ctx, c, Deps{FS: disk, Bucket: b}); err == nil {
		t.Fatal("it started")
	}
	b.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/claim", Err: remote.ErrDenied})
	if _, err := Start(t.Context(), c, Deps{FS: disk, Bucket: b}); err == nil {
		t.Fatal("it started")
	}
	close(hold)
	await.True(t, "the first one's claim is there", func() bool {
		now, _, err := control.ReadClaim(t.Context(), b)
		return err == nil && now.Instance != was.Instance
	})
	consume(t, startNode(t, c, Deps{FS: disk, Bucket: b}), 20)
}

// TestRebuildNamesTheOtherOne: a rebuild into a directory with records fails and suggests
// --in-place.
func TestRebuildNamesTheOtherOne(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	stopNode(t, n)
	_, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b})
	wantKind(t, "rebuild", err, tiers.Conflict, "--in-place")
}

// TestOnlyRecordsAreLeft: after all auxiliary files of a data directory were removed, the records
// that exist only on this disk are recovered.
func TestOnlyRecordsAreLeft(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	copyOrders(t, n)
	produce(t, n, 20, 40)
	stopNode(t, n)
	files, err := disk.ReadDir("/data")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if !f.IsDir() {
			if err := disk.Remove("/data/" + f.Name()); err != nil {
				t.Fatal(err)
			}
		}
	}
	_, err = Start(t.Context(), c, Deps{FS: disk, Bucket: b})
	wantKind(t, "start", err, tiers.StorageFailed, "strandline recover")
	_, err = Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b, InPlace: true})
	wantKind(t, "rebuild", err, tiers.Conflict, StartsFile, "--in-place --take-over")
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b, InPlace: true, TakeOver: true}); err != nil {
		t.Fatal(err)
	}
	consume(t, startNode(t, c, Deps{FS: disk, Bucket: b}), 40)
}

// TestPurgeThatWasGivenUp: another directory had purged the partition before this one took
// the bucket over. What it left in the bucket is no reason to purge the records here.
func TestPurgeThatWasGivenUp(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	stopNode(t, n)
	backup := disk.KillCopy()
	n = startNode(t, c, Deps{FS: disk, Bucket: b})
	purgeOrders(t, n, 1)
	produce(t, n, 0, 5)
	copyOrders(t, n)
	stopNode(t, n)
	n = startNode(t, c, Deps{FS: backup, Bucket: b, TakeOver: true})
	produce(t, n, 20, 40)
	stopNode(t, n)
	snapshots := b.Keys("cluster/snapshot")
	if err := b.FlipBit(snapshots[len(snapshots)-1], 50); err != nil {
		t.Fatal(err)
	}
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: backup, Bucket: b, InPlace: true}); err != nil {
		t.Fatal(err)
	}
	consume(t, startNode(t, c, Deps{FS: backup, Bucket: b}), 40)
}

// TestClusterPrefixIsMissing: the control database on disk has the metadata that the bucket lost.
func TestClusterPrefixIsMissing(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	copyOrders(t, n)
	stopNode(t, n)
	if err := b.Delete(t.Context(), b.Keys("cluster/")...); err != nil {
		t.Fatal(err)
	}
	_, err := Start(t.Context(), c, Deps{FS: disk, Bucket: b})
	wantKind(t, "start", err, tiers.InvalidConfig, "cluster/", "recover --backup", "--take-over")
	n = startNode(t, c, Deps{FS: disk, Bucket: b, TakeOver: true})
	consume(t, n, 20)
	stopNode(t, n)
	stopNode(t, startNode(t, c, Deps{FS: disk, Bucket: b}))
}

// TestRebuildIgnoresOldCheckpoints: old checkpoints in an otherwise empty data directory do not apply
// to the new logs.
func TestRebuildIgnoresOldCheckpoints(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 10)
	copyOrders(t, n)
	produce(t, n, 10, 20)
	topic, _ := n.Broker().Catalog().Topic("orders")
	stopNode(t, n)
	if err := errors.Join(disk.RemoveAll("/data/"+topic.ID.Hex()+"-0"), disk.Remove("/data/control.db")); err != nil {
		t.Fatal(err)
	}
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b}); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, c, Deps{FS: disk, Bucket: b})
	mustOwner(t, n)
	produce(t, n, 10, 15)
	consume(t, n, 15)
}

// TestTakeOverWithoutRecords: segments that the other directory uploaded beyond this log's end are
// discarded, even if no new records replace them.
func TestTakeOverWithoutRecords(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 10)
	stopNode(t, n)
	backup := disk.KillCopy()
	n = startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 90, 100)
	copyOrders(t, n)
	stopNode(t, n)
	stopNode(t, startNode(t, c, Deps{FS: backup, Bucket: b, TakeOver: true}))
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: backup, Bucket: b, InPlace: true}); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, c, Deps{FS: backup, Bucket: b})
	produce(t, n, 10, 15)
	consume(t, n, 15)
}

// TestControlPlaneWithoutItsLog: the database file of a running node, copied without its WAL, lacks
// everything, including the cluster ID.
func TestControlPlaneWithoutItsLog(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n := startNode(t, c, Deps{FS: disk, Bucket: b})
	produce(t, n, 0, 20)
	old := disk.KillCopy()
	stopNode(t, n)
	putBack(t, disk, old, "control.db")
	_, err := Start(t.Context(), c, Deps{FS: disk, Bucket: b})
	wantKind(t, "start", err, tiers.Conflict, "control.db-wal", "strandline recover")
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b, InPlace: true}); err != nil {
		t.Fatal(err)
	}
	consume(t, startNode(t, c, Deps{FS: disk, Bucket: b}), 20)
}
