package broker

import (
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
)

// loses is a node whose partition has lost three records that it acknowledged.
func loses(t *testing.T) (*rig, *node, tiers.TopicID) {
	t.Helper()
	r := newRig(t)
	r.change = quiet
	n := r.start()
	topic := n.create("orders", 1)
	for range 3 {
		if _, err := n.append("orders", 0, "x"); err != nil {
			t.Fatal(err)
		}
	}
	r.faulty.Add(fsys.Fault{Kinds: fsys.OpSyncData, Name: topic.ID.Hex(), Err: syscall.EIO})
	_, _ = n.append("orders", 0, "y")
	f, err := r.disk.OpenFile(PartitionDir(dataDir, tiers.PartitionID{Topic: topic.ID})+"/h1/00000000000000000000.log", fsys.ReadWrite, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Truncate(0); err != nil {
		t.Fatal(err)
	}
	_ = f.Close()
	time.Sleep(time.Hour)
	synctest.Wait()
	return r, n, topic.ID
}

// TestRequestDuringAnAttempt: the request waits for the next attempt, because the current one
// began without it.
func TestRequestDuringAnAttempt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, n, topic := loses(t)
		hold, reached := make(chan struct{}), make(chan fsys.Op, 1)
		r.faulty.Add(fsys.Fault{Kinds: fsys.OpReadDir, Name: topic.Hex(), Hold: hold, Reached: reached})
		first, second := make(chan error, 1), make(chan error, 1)
		go func() { first <- n.Reopen(t.Context(), "orders", 0, false) }()
		<-reached
		go func() { second <- n.Reopen(t.Context(), "orders", 0, true) }()
		synctest.Wait()
		close(hold)
		wantKind(t, "the first", <-first, tiers.StorageFailed, "acknowledged records are lost")
		if err := <-second; err != nil {
			t.Errorf("the loss was accepted: %v", err)
		}
		n.end()
	})
}

// TestAcceptedLossAppliesOnce: an attempt that failed for another reason does not keep the
// acceptance, and a later loss must be accepted again.
func TestAcceptedLossAppliesOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, n, topic := loses(t)
		r.faulty.Add(fsys.Fault{Kinds: fsys.OpReadDir, Name: topic.Hex(), Err: syscall.EIO})
		wantKind(t, "on a disk that fails", n.Reopen(t.Context(), "orders", 0, true), tiers.StorageFailed, "input/output error")
		time.Sleep(time.Hour)
		synctest.Wait()
		_, err := n.Owner("orders", 0)
		wantKind(t, "later", err, tiers.StorageFailed, "acknowledged records are lost")
		n.end()
	})
}

// TestChangesLeaveNothingBehind: a node that runs for months sees many changes of
// topics.
func TestChangesLeaveNothingBehind(t *testing.T) {
	r := newRig(t)
	r.change, r.bucket = quiet, nil
	n := r.start()
	topic := n.create("orders", 200)
	awaitTried(t.Context(), n.Catalog().slots())
	heap := func() int64 {
		runtime.GC()
		runtime.GC()
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}
	change := func(times int) {
		for i := range times {
			if _, err := n.o.Store.SetConfigs(t.Context(), n.o.Session, topic.ID, 0, map[string]string{"segment.ms": strconv.Itoa(100_000 + i)}); err != nil {
				t.Fatal(err)
			}
			b := n.Broker
			must(t, b.updates.enter(t.Context(), "test", "test"))
			err := b.updates.flush(t.Context(), notVisible)
			b.updates.leave()
			must(t, err)
		}
		last, err := n.o.Store.LastRev(t.Context())
		must(t, err)
		must(t, n.o.Store.TrimChanges(t.Context(), last)) // as after a snapshot
	}
	change(10)
	before := heap()
	change(300)
	if grew := heap() - before; grew > 1<<20 {
		t.Errorf("300 changes of a topic with 200 partitions left %d KiB", grew>>10)
	}
}

// TestReopenElsewhere: a request for another node's partition does not block.
func TestReopenElsewhere(t *testing.T) {
	r := newRig(t)
	r.change = quiet
	n := r.start()
	s := n.host.newSlot(control.Topic{Name: "far"}, control.Partition{Leader: 9}, partition.Config{})
	defer s.stop()
	select {
	case err := <-s.await(nil):
		wantKind(t, "reopen", err, tiers.NotLeader, "leader is node 9")
	default:
		t.Error("it is waited for")
	}
}
