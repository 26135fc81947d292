package broker

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// purge purges one partition of history gen.
func (n *node) purge(topic string, index int32, gen tiers.HistoryGen) error {
	return n.Purge(n.t.Context(), topic, History{index, gen})
}

// next is the offset that the next record of a partition of t gets, -1 if it takes none.
func (n *node) next(index int32) tiers.Offset {
	at, err := n.append("t", index, "after")
	if err != nil {
		return tiers.NoOffset
	}
	return at
}

// The advice for an offline partition ends with accepting a loss.
func TestPartitionBetweenTwoLeaderEpochsIsOpeningAndNotOffline(t *testing.T) {
	n := newRig(t).start()
	n.create("t", 1)
	n.fill("t", 0, 1)
	o := n.owner("t", 0)
	o.Fence(tiers.E(tiers.FencedLeaderEpoch, "hand over", "", "a new leader epoch has begun"))
	await.True(t, "the end of the epoch", func() bool { return o.View().Err != nil })
	if h := n.Health(); len(h.Offline) > 0 || h.Opening != 1 {
		t.Errorf("%d partitions are opening, and these are offline: %q", h.Opening, h.Offline)
	}
}

// TestPurge: a partition begins at 0 again, in both tiers, and so it stays after a
// restart. Its neighbour notices nothing.
func TestPurge(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("t", 2, "remote.storage.enable", "true")
	n.fill("t", 0, 5)
	n.fill("t", 1, 7)
	before, _ := n.Catalog().Topic("t")
	must(t, r.store.CommitOffsets(t.Context(), n.o.Session, []control.OffsetCommit{
		{Group: "g", Partition: tiers.PartitionID{Topic: topic.ID}, Gen: 1, Offset: 3, Epoch: tiers.NoEpoch},
	}))
	plan, err := n.PlanPurge(t.Context(), "t", 0)
	if err != nil || len(plan) != 1 || plan[0].History != (History{0, 1}) || plan[0].LogEnd != 5 || plan[0].Segments < 1 || plan[0].RemoteBytes == 0 {
		t.Fatalf("plan %+v, %v", plan, err)
	}
	must(t, n.purge("t", 0, 1))
	v := n.owner("t", 0).View()
	if v.LogStart != 0 || v.LogEnd != 0 || v.Epoch <= before.Partitions[0].Epoch || len(v.Lineage) != 1 || v.Lineage[0].Epoch != v.Epoch {
		t.Errorf("after the purge: %+v, epoch %d, lineage %s", v.Watermarks, v.Epoch, v.Lineage)
	}
	if got, err := r.store.Offsets(t.Context(), "g"); err != nil || len(got) != 0 {
		t.Errorf("the group still has %v (%v)", got, err)
	}
	if got := n.next(0); got != 0 {
		t.Errorf("the first record got offset %d", got)
	}
	if got := n.next(1); got != 7 {
		t.Errorf("the next record of the neighbour got offset %d", got)
	}
	old := remote.PartitionPrefix(tiers.PartitionID{Topic: topic.ID}) // nothing of the new history is there yet
	await.True(t, "the old objects go", func() bool { return len(r.bucket.Keys(old)) == 0 })
	if len(r.bucket.Keys(remote.PartitionPrefix(tiers.PartitionID{Topic: topic.ID, Index: 1}))) == 0 {
		t.Error("the objects of the neighbour went too")
	}
	await.True(t, "their rows go", func() bool {
		d, err := r.store.Doomed(t.Context(), 9)
		return err == nil && len(d) == 0
	})
	n.end()
	again := r.start()
	again.Settle(t.Context())
	if a, b := again.next(0), again.next(1); a != 1 || b != 8 {
		t.Errorf("after a restart the next offsets are %d and %d", a, b)
	}
}

// TestPurgeIsConditional: the request names the history to end, so a repeated or late request
// deletes no records that its sender has not seen.
func TestPurgeIsConditional(t *testing.T) {
	r := newRig(t)
	n := r.start()
	n.create("t", 2)
	must(t, n.purge("t", 0, 1))
	if got := n.next(0); got != 0 {
		t.Fatalf("offset %d", got)
	}
	wantKind(t, "again", n.purge("t", 0, 1), tiers.Conflict, "history generation is 2, the request has 1", "nothing was purged")
	wantKind(t, "with another partition", n.Purge(t.Context(), "t", History{1, 1}, History{0, 1}), tiers.Conflict)
	wantKind(t, "no such partition", n.purge("t", 2, 1), tiers.UnknownTopicOrPartition)
	wantKind(t, "no such topic", n.purge("u", 0, 1), tiers.UnknownTopicOrPartition)
	wantKind(t, "nothing", n.Purge(t.Context(), "t"), tiers.InvalidRequest)
	if got := n.next(0); got != 1 {
		t.Errorf("after rejections the next offset is %d", got)
	}
	must(t, n.purge("t", 0, 2))
	must(t, n.purge("t", 0, 3)) // at once, and without a record
	if got := n.next(0); got != 0 {
		t.Errorf("after two purges the next offset is %d", got)
	}
}

// TestPurgeFailsOperationsInFlight: operations on the old history fail. Reads get the code that makes
// a client validate its position, and appends get a retriable one.
func TestPurgeFailsOperationsInFlight(t *testing.T) {
	r := newRig(t)
	n := r.start()
	n.create("t", 1)
	for range 3 {
		n.next(0)
	}
	old := n.owner("t", 0)
	epoch := old.View().Epoch
	news := make(chan struct{}, 1)
	defer old.Subscribe(news)()
	must(t, n.purge("t", 0, 1))
	<-news // a fetch that waits is woken
	read := func(current tiers.LeaderEpoch) error {
		_, err := old.Read(t.Context(), partition.ReadRequest{From: 0, CurrentEpoch: current, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1})
		return err
	}
	wantKind(t, "a read", read(tiers.NoEpoch), tiers.HistoryChanged)
	wantKind(t, "a read with its leader epoch", read(epoch), tiers.FencedLeaderEpoch)
	_, err := old.DeleteRecords(t.Context(), 1)
	wantKind(t, "a trim", err, tiers.HistoryChanged)
	_, err = n.owner("t", 0).Read(t.Context(), partition.ReadRequest{From: 2, CurrentEpoch: epoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1})
	wantKind(t, "a read of the new history with the old epoch", err, tiers.FencedLeaderEpoch)
	end, err := n.owner("t", 0).EpochEnd(tiers.NoEpoch, epoch) // KIP-320
	if err != nil || end.End != 0 {
		t.Errorf("the old epoch ends at %+v, %v", end, err)
	}
}

// TestPurgeThatFailsStaysClosed: the wipe or its note fails: no record is taken
// until it is done, and then offsets start at 0. The next start would do it too.
func TestPurgeThatFailsStaysClosed(t *testing.T) {
	for _, f := range []fsys.Fault{
		{Kinds: fsys.OpRemoveAll, Name: "/h1", Err: syscall.EIO, Times: 3},
		{Kinds: fsys.OpWrite, Name: "partition.metadata", Err: syscall.EIO, Times: 3},
	} {
		bubble.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.change = quiet
			n := r.start()
			n.create("t", 1)
			n.next(0)
			r.faulty.Add(f)
			wantKind(t, "the purge", n.purge("t", 0, 1), tiers.StorageFailed, "was purged and is still offline")
			if got := n.next(0); got != tiers.NoOffset {
				t.Fatalf("a record was taken at %d", got)
			}
			r.faulty.Clear()
			await.True(t, "it serves, from 0 on", func() bool { return n.next(0) == 0 })
			n.end()
		})
	}
}

// TestPurgeWaitsForTheBucket: while the bucket is unavailable, the purge is not acknowledged, the
// partition is closed and nothing is deleted. Afterwards the purge resumes automatically.
func TestPurgeWaitsForTheBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change = quiet
		n := r.start()
		topic := n.create("t", 1, "remote.storage.enable", "true")
		n.fill("t", 0, 3)
		r.bucket.Add(memory.Fault{Ops: memory.OpPut, Err: errors.New("unavailable"), Times: 2})
		wantKind(t, "the purge", n.purge("t", 0, 1), tiers.RemoteUnavailable, "takes effect only after it has been written")
		if got := n.next(0); got != tiers.NoOffset {
			t.Errorf("a record was taken at %d", got)
		}
		if len(r.bucket.Keys(remote.TopicPrefix(topic.ID))) == 0 {
			t.Error("objects went before the purge was in the bucket")
		}
		await.True(t, "it serves, from 0 on", func() bool { return n.next(0) == 0 })
		n.end()
	})
}

// rejectingStore is a control database that rejects purges.
type rejectingStore struct {
	control.Store
}

func (rejectingStore) Purge(context.Context, control.Session, tiers.TopicID, map[int32]tiers.HistoryGen) (control.Topic, error) {
	return control.Topic{}, tiers.E(tiers.StorageFailed, "purge", "", "no space")
}

// abandoningStore ends the request while its purge commits.
type abandoningStore struct {
	control.Store
	endRequest func()
	abandoned  bool
}

func (s *abandoningStore) Purge(
	ctx context.Context, ses control.Session, id tiers.TopicID, to map[int32]tiers.HistoryGen,
) (control.Topic, error) {
	s.endRequest()
	s.abandoned = ctx.Err() != nil
	return s.Store.Purge(ctx, ses, id, to)
}

// PostgreSQL can complete an abandoned commit much later, when the partition has acknowledged more records.
func TestPurgeAwaitsItsCommitAfterTheRequestHasEnded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r := newRig(t)
		store := &abandoningStore{Store: r.store, endRequest: cancel}
		r.change, r.store = quiet, store
		n := r.start()
		n.create("t", 1)
		n.next(0)
		_ = n.Purge(ctx, "t", History{0, 1}) // its caller has gone
		if ctx.Err() == nil || store.abandoned {
			t.Errorf("the request ended with %v, and its commit was abandoned: %t", ctx.Err(), store.abandoned)
		}
		n.end()
	})
}

// TestPurgeThatDidNotHappen: the partition goes on as it was.
func TestPurgeThatDidNotHappen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change = quiet
		r.store = rejectingStore{r.store}
		n := r.start()
		n.create("t", 1)
		n.next(0)
		wantKind(t, "the purge", n.purge("t", 0, 1), tiers.StorageFailed, "no space")
		await.True(t, "it serves again", func() bool { return n.next(0) == 1 })
		n.end()
	})
}

// TestFailedPurgeAcceptsNoLoss: acknowledged records are missing, and a purge of the partition
// fails. It stays offline, because the loss was not accepted.
func TestFailedPurgeAcceptsNoLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change = quiet
		r.store = rejectingStore{r.store}
		n := r.start()
		topic := n.create("t", 1)
		for range 3 {
			n.next(0)
		}
		r.faulty.Add(fsys.Fault{Kinds: fsys.OpSyncData, Name: topic.ID.Hex(), Err: syscall.EIO})
		n.next(0)
		if err := r.disk.RemoveAll(PartitionDir(dataDir, tiers.PartitionID{Topic: topic.ID})); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		wantKind(t, "after the loss", n.Reopen(t.Context(), "t", 0, false), tiers.StorageFailed, "acknowledged records are lost")
		wantKind(t, "the purge", n.purge("t", 0, 1), tiers.StorageFailed, "no space")
		time.Sleep(time.Minute)
		wantKind(t, "after a purge that did not happen", n.Reopen(t.Context(), "t", 0, false), tiers.StorageFailed, "acknowledged records are lost")
		n.end()
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestDeletePurged: a topic that is deleted while its purge still closes the old
// owners leaves nothing.
func TestDeletePurged(t *testing.T) {
	r := newRig(t)
	n := r.start()
	topic := n.create("t", 3, "remote.storage.enable", "true")
	for i := range int32(3) {
		n.fill("t", i, 2)
	}
	hurried, cancel := context.WithCancel(t.Context())
	hold, reached := make(chan struct{}), make(chan fsys.Op)
	r.faulty.Add(fsys.Fault{Kinds: fsys.OpRemoveAll, Name: "/h1", Hold: hold, Reached: reached})
	outcome := make(chan error)
	go func() { outcome <- n.Purge(hurried, "t", History{0, 1}, History{1, 1}, History{2, 1}) }()
	<-reached // the old files go
	cancel()
	wantKind(t, "the purge", <-outcome, tiers.TimedOut, "the purge continues in the background")
	go func() { outcome <- n.DeleteTopic(t.Context(), topic.ID) }()
	await.True(t, "the topic goes", func() bool { _, ok := n.Catalog().Topic("t"); return !ok })
	close(hold)
	must(t, <-outcome)
	await.True(t, "the objects go", func() bool { return len(r.bucket.Keys(remote.TopicPrefix(topic.ID))) == 0 })
	files, err := r.disk.ReadDir(dataDir)
	must(t, err)
	for _, f := range files {
		if strings.Contains(f.Name(), topic.ID.Hex()) {
			t.Errorf("%s is left", f.Name())
		}
	}
}
