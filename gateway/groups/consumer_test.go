package groups

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

// consumer is a member with group.protocol=consumer that has done what a client library
// does.
type consumer struct {
	c     *Coordinator
	group string
	id    string
	epoch int32
	has   []tiers.PartitionID
}

func (c *consumer) beat(t *testing.T) error {
	t.Helper()
	h := modern.Heartbeat{
		Member: c.id, Epoch: c.epoch, Rebalance: 30 * time.Second, Names: []string{"t"},
		Owned: append([]tiers.PartitionID{}, c.has...),
	}
	b, err := c.c.ConsumerHeartbeat(t.Context(), c.group, h)
	if err == nil {
		c.epoch, c.has = b.Epoch, b.Assigned
	}
	return err
}

func (c *consumer) commit(t *testing.T, epoch int32, offset tiers.Offset, leader tiers.LeaderEpoch) error {
	t.Helper()
	return c.c.CommitAs(t.Context(), c.group, classic.Identity{Member: c.id}, epoch, []Commit{{Topic: "t", Offset: offset, Epoch: leader}})[0]
}

// consuming returns members that have their part.
func consuming(t *testing.T, c *Coordinator, group string, ids ...string) []*consumer {
	t.Helper()
	cs := make([]*consumer, len(ids))
	for i, id := range ids {
		cs[i] = &consumer{c: c, group: group, id: id}
	}
	for range 3 {
		for _, c := range cs {
			wantKind(t, "heartbeat", c.beat(t), 0)
		}
	}
	return cs
}

// TestConsumersOutliveRestarts: three restarts, one of them a crash, and the
// members go on in their epoch with what they have.
func TestConsumersOutliveRestarts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		cs := consuming(t, s.Coordinator, "g", "a", "b")
		for restart := range 3 {
			if old := s.Coordinator; restart == 1 { // it is not closed, and can no longer write
				defer old.Close(t.Context())
			} else {
				s.stop()
			}
			s.start()
			time.Sleep(40 * time.Second)
			for _, c := range cs {
				c.c = s.Coordinator
				before := c.epoch
				wantKind(t, "heartbeat", c.beat(t), 0)
				if len(c.has) != 2 || c.epoch != before {
					t.Errorf("%s has %v in epoch %d, %d before", c.id, c.has, c.epoch, before)
				}
			}
			wantKind(t, "commit", cs[0].commit(t, cs[0].epoch, tiers.Offset(restart), tiers.NoEpoch), 0)
		}
		s.stop()
		s.start()
		cs[0].c = s.Coordinator
		time.Sleep(46 * time.Second) // they died with the node
		if d, err := s.DescribeConsumer(t.Context(), "g"); err != nil || d.State != modern.Empty || d.Epoch != cs[0].epoch {
			t.Errorf("%+v, %v", d, err)
		}
		wantKind(t, "a heartbeat after that", cs[0].beat(t), tiers.UnknownMember)
		time.Sleep(2 * time.Minute) // it is a row
		gs, err := s.List(t.Context())
		if want := (Summary{TypeConsumer, "Empty", cs[0].epoch, "consumer", 0}); err != nil || len(s.inUse()) != 0 || len(gs) != 1 || gs[0].Summary != want {
			t.Errorf("%+v, %v, want %+v", gs, err, want)
		}
		s.stop()
	})
}

// TestUnsavedAssignmentIsNotSent: while the control database's disk is full, no member gets a
// partition that a restart would assign to another.
func TestUnsavedAssignmentIsNotSent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &slowStore{Store: model.New(model.Options{})}
		s := newStand(t, store, Limits{})
		store.failed.Store(true)
		c := &consumer{c: s.Coordinator, group: "g", id: "a"}
		wantKind(t, "join", c.beat(t), tiers.StorageFailed)
		store.failed.Store(false)
		wantKind(t, "join", c.beat(t), 0)
		if len(c.has) != 4 {
			t.Errorf("it has %v", c.has)
		}
		s.stop()
	})
}

// TestNewOwnerResumesAfterTheLastCommit: a commit in flight during a revocation is stored
// before another member gets the partition.
func TestNewOwnerResumesAfterTheLastCommit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &slowStore{Store: model.New(model.Options{}), requested: make(chan struct{}, 1)}
		s := newStand(t, store, Limits{})
		a := consuming(t, s.Coordinator, "g", "a")[0]
		store.hold = make(chan struct{})
		committed := make(chan error, 1)
		go func() { committed <- a.commit(t, a.epoch, 7, tiers.NoEpoch) }()
		<-store.requested
		left := make(chan error, 1)
		go func() {
			_, err := s.ConsumerHeartbeat(t.Context(), "g", modern.Heartbeat{Member: "a", Epoch: modern.Leave, Rebalance: -1})
			left <- err
		}()
		synctest.Wait()
		select {
		case <-left:
			t.Fatal("it was let go with a commit on its way")
		default:
		}
		close(store.hold)
		wantKind(t, "commit", <-committed, 0)
		wantKind(t, "leave", <-left, 0)
		if got := s.offset("g"); got != 7 {
			t.Errorf("who takes over begins at %d", got)
		}
		s.stop()
	})
}

// TestCommitsOfAnEndedHistory: after a purge, a commit without a leader epoch belongs to the
// history in which the member got the partition. It is rejected, and the partition is reassigned. A
// commit with a current leader epoch is accepted.
func TestCommitsOfAnEndedHistory(t *testing.T) {
	r := newRig(t)
	r.recreate("t") // in leader epoch 1, because 0 can mean that the epoch is unknown
	purge := func() {
		t.Helper()
		old, _ := r.broker.Catalog().Topic("t")
		if err := r.broker.Purge(t.Context(), "t", broker.History{Partition: 0, Gen: old.Partitions[0].Gen}); err != nil {
			t.Fatal(err)
		}
	}
	committed := func(want tiers.Offset) {
		t.Helper()
		o, ok := r.fetch("g")[tiers.TopicPartition{Topic: "t"}]
		if ok != (want != tiers.NoOffset) || ok && o.Offset != want {
			t.Errorf("committed %+v, want %d", o, want)
		}
	}
	c := consuming(t, r.Coordinator, "g", "a")[0]
	late, parts := c.epoch, len(c.has)
	wantKind(t, "before the purge", c.commit(t, late, 5, tiers.NoEpoch), 0)
	committed(5)
	purge()
	wantKind(t, "after it, of before", c.commit(t, late, 6, 1), tiers.UnknownMember)
	committed(tiers.NoOffset)
	wantKind(t, "heartbeat", c.beat(t), 0)
	if len(c.has) != parts || c.epoch != late {
		t.Fatalf("it has %v in epoch %d: who knows leader epochs notices by itself", c.has, c.epoch)
	}
	wantKind(t, "after it, without a leader epoch", c.commit(t, late, 6, tiers.NoEpoch), tiers.UnknownMember)
	wantKind(t, "heartbeat", c.beat(t), 0)
	if len(c.has) != parts-1 {
		t.Fatalf("its partitions were not revoked: %v", c.has)
	}
	wantKind(t, "heartbeat", c.beat(t), 0)
	if len(c.has) != parts || c.epoch == late {
		t.Fatalf("it has %v in epoch %d", c.has, c.epoch)
	}
	wantKind(t, "late, of before", c.commit(t, late, 6, tiers.NoEpoch), tiers.StaleMemberEpoch)
	committed(tiers.NoOffset)
	wantKind(t, "of now", c.commit(t, c.epoch, 1, tiers.NoEpoch), 0)
	purge()
	now, _ := r.broker.Catalog().Topic("t")
	wantKind(t, "with the leader epoch of now", c.commit(t, c.epoch, 2, now.Partitions[0].FirstEpoch), 0)
	committed(2)
}

// TestOneProtocolAtATime: the first member selects the protocol, and generations and epochs share
// one sequence.
func TestOneProtocolAtATime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		old := s.started("g", 1)[0]
		c := &consumer{c: s.Coordinator, group: "g", id: "a"}
		wantKind(t, "the newer protocol", c.beat(t), tiers.GroupNotFound)
		_, err := s.Leave(t.Context(), "g", []classic.Identity{old.who})
		wantKind(t, "leave", err, 0)
		wantKind(t, "the newer protocol once it is empty", c.beat(t), 0)
		if c.epoch <= old.generation {
			t.Errorf("epoch %d after generation %d", c.epoch, old.generation)
		}
		wantKind(t, "the classic protocol", (&member{s: s, group: "g"}).join("m"), tiers.InconsistentProtocol)
		wantKind(t, "a heartbeat of before", old.beat(), tiers.UnknownMember)
		_, _, err = s.ByHand(t.Context(), "g")
		wantKind(t, "move its offsets", err, tiers.GroupNotEmpty)
		errs, err := s.DeleteOffsets(t.Context(), "g", []tiers.TopicPartition{{Topic: "t"}})
		if err != nil || tiers.KindOf(errs[0]) != tiers.GroupSubscribed {
			t.Errorf("delete its offsets: %v, %v", errs, err)
		}
		time.Sleep(46 * time.Second)
		next := &member{s: s, group: "g"}
		wantKind(t, "the classic protocol once it is empty", next.join("m"), 0)
		if next.generation <= c.epoch {
			t.Errorf("generation %d after epoch %d", next.generation, c.epoch)
		}
		s.stop()
	})
}

// savings counts how often a group was saved, and holds the first time up.
type savings struct {
	control.Store
	hold  chan struct{}
	count int
}

func (s *savings) PutGroup(ctx context.Context, ses control.Session, g control.Group) error {
	if s.count++; s.count == 1 {
		<-s.hold
	}
	return s.Store.PutGroup(ctx, ses, g)
}

// TestManyJoinTogether: heartbeats that arrive during a save share the next save and one new
// target. Otherwise a large group would be written and assigned once per member at startup.
func TestManyJoinTogether(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &savings{Store: model.New(model.Options{}), hold: make(chan struct{})}
		s := newStand(t, store, Limits{})
		joined := make(chan error)
		for i := range 100 {
			go func() { joined <- (&consumer{c: s.Coordinator, group: "g", id: fmt.Sprint(i)}).beat(t) }()
		}
		synctest.Wait()
		close(store.hold)
		for range 100 {
			wantKind(t, "join", <-joined, 0)
		}
		if d, err := s.DescribeConsumer(t.Context(), "g"); err != nil || store.count > 2 || d.Epoch > 2 {
			t.Errorf("it was saved %d times, and is in epoch %d, %v", store.count, d.Epoch, err)
		}
		s.stop()
	})
}

// heavy takes long to save a group.
type heavy struct{ control.Store }

func (h heavy) PutGroup(ctx context.Context, ses control.Session, g control.Group) error {
	time.Sleep(100 * time.Millisecond)
	return h.Store.PutGroup(ctx, ses, g)
}

// TestLargeGroupsRest: a member that keeps changing its metadata, in a group that is slow to save,
// leaves the control database idle most of the time. Commits do not wait for those pauses.
func TestLargeGroupsRest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, heavy{model.New(model.Options{})}, Limits{})
		a := consuming(t, s.Coordinator, "large", "a")[0]
		began := time.Now()
		for i := range 10 {
			h := modern.Heartbeat{Member: "a", Epoch: a.epoch, Rebalance: -1, Names: []string{"t", strings.Repeat("n", small+i)}}
			b, err := s.ConsumerHeartbeat(t.Context(), "large", h)
			wantKind(t, "heartbeat", err, 0)
			a.epoch = b.Epoch
			before := time.Now()
			wantKind(t, "commit", a.commit(t, a.epoch, tiers.Offset(i), tiers.NoEpoch), 0)
			if d := time.Since(before); d > 0 {
				t.Errorf("a commit waited %v", d)
			}
		}
		if d := time.Since(began); d != 10*100*time.Millisecond+9*400*time.Millisecond {
			t.Errorf("10 writes of 100 ms in %v", d)
		}
		s.stop()
	})
}
