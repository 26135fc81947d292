package broker

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// fakeClaim returns the result that the test sets.
type fakeClaim struct {
	result atomic.Pointer[error]
	reads  atomic.Int32
}

func (c *fakeClaim) Check(context.Context) error {
	c.reads.Add(1)
	if e := c.result.Load(); e != nil {
		return *e
	}
	return nil
}

func (c *fakeClaim) setResult(err error) { c.result.Store(&err) }

func TestLostClaimFencesEveryPartition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		claim := &fakeClaim{}
		r := newRig(t)
		r.change = func(o *Options) { o.Claim = claim }
		n := r.start()
		n.create("orders", 3)
		if _, err := n.append("orders", 0, "v"); err != nil {
			t.Fatal(err)
		}
		claim.setResult(tiers.E(tiers.RemoteUnavailable, "check claim", "bucket", "it is unavailable"))
		time.Sleep(time.Minute)
		synctest.Wait()
		if claim.reads.Load() < 5 || n.Fenced() != nil {
			t.Fatalf("%d reads, fenced %v: a bucket that is unavailable proves nothing", claim.reads.Load(), n.Fenced())
		}
		if _, err := n.append("orders", 0, "v"); err != nil {
			t.Fatal(err)
		}
		claim.setResult(tiers.E(tiers.StaleFence, "check claim", "bucket", "node 2 took it over"))
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if n.Fenced() == nil || n.Health().Fenced == nil {
			t.Fatal("the lost claim was not seen within its interval")
		}
		for i := range int32(3) {
			_, err := n.append("orders", i, "v")
			wantKind(t, "append", err, tiers.NotLeader, "node 2 took it over")
		}
		_, err := n.CreateTopic(t.Context(), CreateTopic{Name: "new", Partitions: 1, Replication: 1})
		wantKind(t, "create", err, tiers.StaleFence, "node 2 took it over")
		topic, _ := n.Catalog().Topic("orders")
		wantKind(t, "delete", n.DeleteTopic(t.Context(), topic.ID), tiers.StaleFence)
		_, err = n.ProducerID(t.Context())
		wantKind(t, "producer id", err, tiers.StaleFence)
		before := len(r.bucket.Calls(memory.OpPut, "cluster/"))
		time.Sleep(time.Hour)
		n.end()
		if after := len(r.bucket.Calls(memory.OpPut, "cluster/")); after != before {
			t.Errorf("a fenced node wrote to the bucket %d times", after-before)
		}
	})
}

// TestSecondStartFencesTheFirst: two nodes on one bucket, with the real claim.
func TestSecondStartFencesTheFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		n.create("orders", 1)
		clone, err := control.AcquireClaim(t.Context(), r.bucket, control.ClaimOptions{Cluster: n.Node().Cluster, Node: 1, Instance: "clone", Now: time.Now})
		if err != nil || clone.Generation() != 2 {
			t.Fatal(clone, err)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		_, err = n.append("orders", 0, "v")
		wantKind(t, "append", err, tiers.NotLeader)
		n.end()
	})
}

func TestSnapshotsGoToTheBucketRegularlyAndAtTheEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		count := func() int { return len(r.bucket.Calls(memory.OpPut, "cluster/snapshot")) }
		if count() != 1 || !n.Health().SnapshotAt.IsZero() {
			t.Fatalf("%d snapshots at the start, last %v", count(), n.Health().SnapshotAt)
		}
		n.create("orders", 1)
		time.Sleep(5*time.Minute + time.Second)
		synctest.Wait()
		if count() != 2 || n.Health().SnapshotAt.IsZero() {
			t.Errorf("%d snapshots after 5 minutes, want 2", count())
		}
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/snapshot", Err: remote.ErrUnavailable})
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if count() != 4 {
			t.Errorf("%d tries after 15 minutes, want 4", count())
		}
		n.end()
		if count() != 5 {
			t.Errorf("%d snapshots after the end, want 5", count())
		}
		st, report, err := control.ReadJournal(t.Context(), r.bucket)
		if err != nil || len(st.Topics) != 1 || report.Snapshot == "" {
			t.Errorf("the bucket has %+v, %+v, %v", st.Topics, report, err)
		}
	})
}

func TestCheckpointsAreWrittenRegularly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		topic := n.create("orders", 1)
		if _, err := n.append("orders", 0, "v"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute + time.Second)
		synctest.Wait()
		raw, err := fsys.ReadFile(r.disk, dataDir+"/recovery-point-offset-checkpoint")
		if err != nil || !strings.Contains(string(raw), topic.ID.Hex()+" 0 1") && !strings.Contains(string(raw), topic.ID.String()+" 0 1") {
			t.Errorf("checkpoint %q, %v", raw, err)
		}
		n.end()
	})
}

// TestChangesAreTriedAgainWithGrowingPauses: retries back off during a long bucket outage.
func TestChangesAreTriedAgainWithGrowingPauses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		hits := r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change", Sticky: true, Err: remote.ErrUnavailable})
		_, err := n.CreateTopic(t.Context(), CreateTopic{Name: "orders", Partitions: 1, Replication: 1})
		wantKind(t, "create", err, tiers.RemoteUnavailable)
		time.Sleep(4 * time.Minute)
		synctest.Wait()
		if got := hits(); got < 8 || got > 16 {
			t.Errorf("%d tries in 4 minutes", got)
		}
		r.bucket.Clear()
		time.Sleep(31 * time.Second)
		synctest.Wait()
		if _, err := n.append("orders", 0, "v"); err != nil {
			t.Error(err)
		}
		n.end()
	})
}

// TestSnapshotMayOvertakeAChange: the snapshot holds the change and trims it, so
// the broker must not look for it among the changes.
func TestSnapshotMayOvertakeAChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change", Err: remote.ErrUnavailable})
		_, err := n.CreateTopic(t.Context(), CreateTopic{Name: "orders", Partitions: 1, Replication: 1})
		wantKind(t, "create", err, tiers.RemoteUnavailable)
		if err := n.guard.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := r.store.Changes(t.Context(), 0); tiers.KindOf(err) != tiers.Conflict {
			t.Fatalf("the change was not trimmed, this test shows nothing: %v", err)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if _, err := n.append("orders", 0, "v"); err != nil {
			t.Error(err)
		}
		n.end()
	})
}

func TestPartitionThatCannotBeOpenedIsOfflineAlone(t *testing.T) {
	r := newRig(t)
	n := r.start()
	bad, good := n.create("bad", 1), n.create("good", 1)
	for _, topic := range []string{"bad", "good"} {
		if _, err := n.append(topic, 0, "v"); err != nil {
			t.Fatal(err)
		}
	}
	n.end()
	r.faulty.Add(fsys.Fault{Kinds: fsys.OpOpen, Name: bad.ID.Hex(), Sticky: true, Err: errors.New("bad sector")})
	n = r.start()
	awaitTried(t.Context(), n.Catalog().slots())
	_, err := n.Owner("bad", 0)
	wantKind(t, "bad", err, tiers.StorageFailed, "offline", "bad sector")
	if v := n.owner("good", 0).View(); v.LogEnd != 1 {
		t.Errorf("%s: log end %d", good.Name, v.LogEnd)
	}
	h := n.Health()
	if len(h.Offline) != 1 || !strings.Contains(h.Offline[0], "bad-0") || h.Opening != 0 || h.Partitions != 2 {
		t.Errorf("health %+v", h)
	}
	if err := n.AlterConfigs(t.Context(), "bad", setting("segment.ms", new("1")), false, false); err != nil {
		t.Errorf("its settings can still change: %v", err)
	}
	if err := n.DeleteTopic(t.Context(), bad.ID); err != nil {
		t.Errorf("it can still be deleted: %v", err)
	}
}

// TestLostDiskWaitsForTheBucket: a partition whose log is only in the bucket is
// opened again and again until the bucket responds.
func TestLostDiskWaitsForTheBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		n.create("orders", 1)
		n.fill("orders", 0, 5)
		topic, _ := n.Catalog().Topic("orders")
		n.end()
		if err := r.disk.RemoveAll(PartitionDir(dataDir, tiers.PartitionID{Topic: topic.ID})); err != nil {
			t.Fatal(err)
		}
		r.bucket.Add(memory.Fault{Ops: memory.OpRead, Key: "topics/", Sticky: true, Err: remote.ErrUnavailable})
		n = r.start()
		awaitTried(t.Context(), n.Catalog().slots())
		_, err := n.Owner("orders", 0)
		wantKind(t, "while the bucket is unavailable", err, tiers.StorageFailed, "offline")
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		_, err = n.Owner("orders", 0)
		wantKind(t, "much later", err, tiers.StorageFailed, "offline")
		r.bucket.Clear()
		time.Sleep(lastReopen)
		synctest.Wait()
		if v := n.owner("orders", 0).View(); v.LogEnd != 5 {
			t.Errorf("log end %d after the bucket came back, want 5", v.LogEnd)
		}
		n.end()
	})
}

// TestFenceDuringOpening: a partition that opens after the claim was lost does
// not serve either.
func TestFenceDuringOpening(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 1)
	n.end()
	hold, reached := make(chan struct{}), make(chan fsys.Op, 1)
	r.faulty.Add(fsys.Fault{Kinds: fsys.OpReadDir, Name: topic.ID.Hex(), Hold: hold, Reached: reached})
	n = r.start()
	<-reached
	_, err := n.Owner("orders", 0)
	wantKind(t, "while it opens", err, tiers.NotLeader, "being opened")
	if h := n.Health(); h.Opening != 1 {
		t.Errorf("health %+v", h)
	}
	if err = n.AlterConfigs(t.Context(), "orders", setting("max.message.bytes", new("1")), false, false); err != nil {
		t.Error(err)
	}
	n.Fence(errors.New("another node"))
	close(hold)
	awaitTried(t.Context(), n.Catalog().slots())
	_, err = n.append("orders", 0, "v")
	wantKind(t, "append", err, tiers.NotLeader, "another node")
}

// TestSettingsThatChangeDuringOpening reach the partition once it is open.
func TestSettingsThatChangeDuringOpening(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 1)
	n.end()
	hold, reached := make(chan struct{}), make(chan fsys.Op, 1)
	r.faulty.Add(fsys.Fault{Kinds: fsys.OpReadDir, Name: topic.ID.Hex(), Hold: hold, Reached: reached})
	n = r.start()
	<-reached
	if err := n.AlterConfigs(t.Context(), "orders", setting("max.message.bytes", new("1")), false, false); err != nil {
		t.Error(err)
	}
	close(hold)
	awaitTried(t.Context(), n.Catalog().slots())
	_, err := n.append("orders", 0, "v")
	wantKind(t, "append", err, tiers.MessageTooLarge)
}

// TestCloseWaitsForNoBucket: a change that is blocked on the bucket ends with the broker, and is
// published at the next start.
func TestCloseWaitsForNoBucket(t *testing.T) {
	r := newRig(t)
	n := r.start()
	reached := make(chan memory.Call, 1)
	r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change", Hold: make(chan struct{}), Reached: reached})
	responded := make(chan error, 1)
	go func() {
		_, err := n.CreateTopic(t.Context(), CreateTopic{Name: "orders", Partitions: 1, Replication: 1})
		responded <- err
	}()
	<-reached
	n.end()
	wantKind(t, "the change in flight", <-responded, tiers.RemoteUnavailable)
	r.bucket.Clear()
	n = r.start()
	if _, ok := n.Catalog().Topic("orders"); !ok {
		t.Error("the change is lost")
	}
}

// TestCloseAbandonsAHungDirectory: a task that cannot be interrupted is abandoned at the
// deadline, and the partitions are still closed.
func TestCloseAbandonsAHungDirectory(t *testing.T) {
	r := newRig(t)
	n := r.start()
	n.create("orders", 1)
	n.updates.ops <- struct{}{}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	wantKind(t, "stop", n.Close(ctx), tiers.TimedOut)
	<-n.updates.ops
	if _, err := n.append("orders", 0, "v"); err == nil {
		t.Error("the partition is still open")
	}
}

// TestClientThatLeavesDoesNotKeepSettingsFromThePartitions.
func TestClientThatLeavesDoesNotKeepSettingsFromThePartitions(t *testing.T) {
	r := newRig(t)
	n := r.start()
	n.create("orders", 1)
	hold, reached := make(chan struct{}), make(chan memory.Call, 1)
	r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change", Hold: hold, Reached: reached})
	ctx, cancel := context.WithCancel(t.Context())
	responded := make(chan error, 1)
	go func() {
		responded <- n.AlterConfigs(ctx, "orders", setting("max.message.bytes", new("1")), false, false)
	}()
	<-reached
	cancel()
	if err := <-responded; err == nil {
		t.Error("a change that is not in the bucket was confirmed")
	}
	close(hold)
	await.True(t, "the partition has the setting", func() bool {
		_, err := n.append("orders", 0, "v")
		return tiers.KindOf(err) == tiers.MessageTooLarge
	})
}
