package broker

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// fence returns the fencing token of a partition's owner.
func (n *node) fence(topic control.Topic, index int32) partition.Fence {
	id := n.owner(topic.Name, index).Identity()
	return partition.Fence{Partition: id.ID, Gen: id.Gen, Epoch: id.Epoch}
}

// rowStart is the log start that the control database has.
func (n *node) rowStart(topic control.Topic, index int32) tiers.Offset {
	n.t.Helper()
	topics, err := n.o.Store.Topics(n.t.Context())
	if err != nil {
		n.t.Fatal(err)
	}
	for _, t := range topics {
		if t.ID == topic.ID {
			return t.Partitions[index].LogStart
		}
	}
	n.t.Fatal("the topic is gone")
	return 0
}

// bucketStart returns the log start according to the bucket alone.
func (r *rig) bucketStart(topic control.Topic, index int32) tiers.Offset {
	r.t.Helper()
	st, _, err := control.ReadJournal(r.t.Context(), r.bucket)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, t := range st.Topics {
		if t.ID == topic.ID {
			return t.Partitions[index].LogStart
		}
	}
	r.t.Fatal("the bucket does not know the topic")
	return 0
}

// TestLogStartIsInTheBucketBeforeItIsAcknowledged: until then the owner gets an error, and must not
// delete anything below it.
func TestLogStartIsInTheBucketBeforeItIsAcknowledged(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 2)
	awaitTried(t.Context(), n.Catalog().slots())
	f := n.fence(topic, 1)
	if err := n.host.registry.RaiseLogStart(t.Context(), f, 5); err != nil {
		t.Fatal(err)
	}
	if got := r.bucketStart(topic, 1); got != 5 {
		t.Errorf("the bucket has %d", got)
	}
	outage := r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change/", Sticky: true, Err: remote.ErrUnavailable})
	wantKind(t, "raise", n.host.registry.RaiseLogStart(t.Context(), f, 6), tiers.RemoteUnavailable,
		"the deletion below offset 6 will be retried", "until the bucket records it")
	if got := r.bucketStart(topic, 1); got != 5 {
		t.Errorf("the bucket has %d", got)
	}
	// The row is already updated, but a rebuild reads only the bucket.
	if got := n.rowStart(topic, 1); got != 6 {
		t.Errorf("the control database has %d", got)
	}
	wantKind(t, "the same again", n.host.registry.RaiseLogStart(t.Context(), f, 6), tiers.RemoteUnavailable)
	if outage() < 2 {
		t.Error("the retry sent no request")
	}
	r.bucket.Clear()
	if err := n.host.registry.RaiseLogStart(t.Context(), f, 6); err != nil {
		t.Fatal(err)
	}
	if got := r.bucketStart(topic, 1); got != 6 {
		t.Errorf("the bucket has %d", got)
	}
}

// TestLogStartWaitsForNoChangeOfTopics: another caller holds the operations token.
func TestLogStartWaitsForNoChangeOfTopics(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 1)
	f := n.fence(topic, 0)
	if err := n.updates.enter(t.Context(), "test", ""); err != nil {
		t.Fatal(err)
	}
	defer n.updates.leave()
	if err := n.host.registry.RaiseLogStart(t.Context(), f, 5); err != nil {
		t.Fatal(err)
	}
	if got := r.bucketStart(topic, 0); got != 5 {
		t.Errorf("the bucket has %d", got)
	}
}

// TestReplacedNodeRemembersNoLogStart: no later start reads its writes, so it must not delete
// anything based on them.
func TestReplacedNodeRemembersNoLogStart(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 1)
	f := n.fence(topic, 0)
	takeOver(t, n)
	wantKind(t, "raise", n.host.registry.RaiseLogStart(t.Context(), f, 5), tiers.StaleFence)
	if n.Fenced() == nil {
		t.Error("the node does not know that it was replaced")
	}
}

// TestLogStartIsNotAcknowledgedWhileTheClaimIsNotRead.
func TestLogStartIsNotAcknowledgedWhileTheClaimIsNotRead(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 1)
	f := n.fence(topic, 0)
	r.bucket.Add(memory.Fault{Ops: memory.OpGet, Key: "cluster/claim", Sticky: true, Err: remote.ErrUnavailable})
	wantKind(t, "raise", n.host.registry.RaiseLogStart(t.Context(), f, 5), tiers.RemoteUnavailable)
	r.bucket.Clear()
	if err := n.host.registry.RaiseLogStart(t.Context(), f, 5); err != nil {
		t.Fatal(err)
	}
}

// TestLogStartSurvivesRestartsAndSnapshots.
func TestLogStartSurvivesRestartsAndSnapshots(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("orders", 1)
	if err := n.host.registry.RaiseLogStart(t.Context(), n.fence(topic, 0), 5); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		if err := n.guard.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	n.end()
	for range 2 {
		n = r.start()
		if got, bucket := n.rowStart(topic, 0), r.bucketStart(topic, 0); got != 5 || bucket != 5 {
			t.Errorf("the row has %d, the bucket %d", got, bucket)
		}
		n.Settle(t.Context())
		if v := n.owner("orders", 0).View(); v.LogStart != 5 {
			t.Errorf("the log starts at %d", v.LogStart)
		}
		n.end()
	}
}

// TestLogStartsWithoutABucket: they are stored in the control database, whose change log stays
// bounded.
func TestLogStartsWithoutABucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.bucket = nil
		n := r.start()
		topic := n.create("orders", 1)
		for o := range tiers.Offset(10) {
			if err := n.host.registry.RaiseLogStart(t.Context(), n.fence(topic, 0), o); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(6 * time.Minute)
		synctest.Wait()
		if got := n.rowStart(topic, 0); got != 9 {
			t.Errorf("the row has %d", got)
		}
		_, err := r.store.Changes(t.Context(), 9)
		wantKind(t, "changes", err, tiers.Conflict, "were removed from the change log")
		n.create("payments", 1) // the trimmed changes are not needed
		n.end()
	})
}

// TestReopenUsesNoUnrememberedStart: the bucket rejected a raised log start, and then the disk
// failed. The next owner must not delete records that a rebuild would still expect. The raise takes
// effect once it is in the bucket.
func TestReopenUsesNoUnrememberedStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change = quiet
		n := r.start()
		topic := n.create("orders", 1, "remote.storage.enable", "true")
		for range 4 {
			n.fill("orders", 0, 1)
		}
		objects := len(r.bucket.Keys("topics/"))
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "cluster/change/", Sticky: true, Err: remote.ErrUnavailable})
		_, err := n.owner("orders", 0).DeleteRecords(t.Context(), 3)
		wantKind(t, "trim", err, tiers.RemoteUnavailable, "the deletion below offset 3 will be retried")
		breakDisk := func() tiers.Offset {
			r.faulty.Add(fsys.Fault{Kinds: fsys.OpSyncData, Name: topic.ID.Hex(), Err: syscall.EIO})
			if _, err := n.append("orders", 0, "x"); err == nil {
				t.Fatal("the disk did not fail")
			}
			if time.Sleep(5 * time.Second); !n.serves("orders", 2*time.Minute) {
				t.Fatal("it did not come back")
			}
			time.Sleep(10 * time.Minute)
			synctest.Wait()
			return n.owner("orders", 0).View().LogStart
		}
		if row, start := n.rowStart(topic, 0), breakDisk(); row != 3 || start != 0 {
			t.Errorf("the row has %d, the owner starts at %d", row, start)
		}
		if left := len(r.bucket.Keys("topics/")); left != objects {
			t.Errorf("%d of %d objects are left below a log start that the bucket does not know", left, objects)
		}
		r.bucket.Clear()
		if start := breakDisk(); start != 3 || r.bucketStart(topic, 0) != 3 {
			t.Errorf("the owner starts at %d, the bucket has %d", start, r.bucketStart(topic, 0))
		}
		n.end()
	})
}
