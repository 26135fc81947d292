package groups

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

// TestRestartsForceNoRebalance: members keep their generation across three restarts, one of them a
// crash. A member of an earlier generation is rejected.
func TestRestartsForceNoRebalance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{InitialDelay: time.Second})
		ms := s.started("g", 3)
		stale := *ms[0]
		stale.generation--
		for restart := range 3 {
			if old := s.Coordinator; restart == 1 { // it is not closed, and can no longer write
				defer old.Close(t.Context())
			} else {
				s.stop()
			}
			s.start()
			time.Sleep(8 * time.Second)
			for _, m := range ms {
				wantKind(t, "heartbeat", m.beat(), 0)
				wantKind(t, "commit", m.commit(tiers.Offset(restart)), 0)
			}
			wantKind(t, "a heartbeat of the generation before", stale.beat(), tiers.IllegalGeneration)
			wantKind(t, "a commit of the generation before", stale.commit(99), tiers.IllegalGeneration)
		}
		if got := s.offset("g"); got != 2 {
			t.Errorf("committed %d", got)
		}
		s.stop()
		s.start()
		time.Sleep(11 * time.Second) // they died with the node
		if d, err := s.Describe(t.Context(), "g"); err != nil || d.State != classic.Empty || d.Generation != 2 {
			t.Errorf("%+v, %v", d, err)
		}
		s.stop()
	})
}

// slowStore holds commits up, and fails what is stored of groups.
type slowStore struct {
	control.Store
	hold      chan struct{} // commits wait until it is closed
	requested chan struct{} // gets a token when one begins to
	failed    atomic.Bool
}

func (s *slowStore) CommitOffsets(ctx context.Context, ses control.Session, cs []control.OffsetCommit) error {
	if s.hold != nil {
		s.requested <- struct{}{}
		<-s.hold
	}
	return s.Store.CommitOffsets(ctx, ses, cs)
}

func (s *slowStore) PutGroup(ctx context.Context, ses control.Session, g control.Group) error {
	if s.failed.Load() {
		return tiers.E(tiers.StorageFailed, "store group", g.ID, "%w", errors.New("the disk is full"))
	}
	return s.Store.PutGroup(ctx, ses, g)
}

// TestLateCommitIsNotLost: a slow, accepted commit is stored before the next generation is
// announced, so the partition's new owner resumes after it.
func TestLateCommitIsNotLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &slowStore{Store: model.New(model.Options{}), requested: make(chan struct{}, 1)}
		s := newStand(t, store, Limits{})
		first := s.started("g", 1)[0]
		store.hold = make(chan struct{})
		committed := make(chan error, 1)
		go func() { committed <- first.commit(7) }()
		<-store.requested

		second := &member{s: s, group: "g"}
		joined := make(chan error, 1)
		go func() { joined <- second.join("second") }()
		synctest.Wait()
		rejoined := make(chan error, 1)
		go func() { rejoined <- first.join("") }()
		synctest.Wait()
		select {
		case <-joined:
			t.Fatal("the next generation began with a commit on its way")
		default:
		}
		close(store.hold)
		for what, c := range map[string]chan error{"commit": committed, "join": joined, "rejoin": rejoined} {
			wantKind(t, what, <-c, 0)
		}
		if got := s.offset("g"); got != 7 {
			t.Errorf("who takes over begins at %d", got)
		}
		s.stop()
	})
}

// TestUnsavedGenerationIsNotAnnounced: while the control database's disk is full, no unsaved generation is
// announced. The group resumes once space is freed.
func TestUnsavedGenerationIsNotAnnounced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &slowStore{Store: model.New(model.Options{})}
		s := newStand(t, store, Limits{})
		ms := s.started("g", 1)
		store.failed.Store(true)
		m := &member{s: s, group: "g", who: ms[0].who}
		wantKind(t, "join", m.join(""), tiers.StorageFailed)
		wantKind(t, "heartbeat", ms[0].beat(), tiers.StorageFailed)
		wantKind(t, "commit", ms[0].commit(1), tiers.StorageFailed)
		store.failed.Store(false)
		wantKind(t, "a commit of the last generation", ms[0].commit(1), tiers.IllegalGeneration)
		wantKind(t, "join", m.join(""), 0)
		if err := m.sync(); err != nil || m.generation < 2 {
			t.Errorf("generation %d, %v", m.generation, err)
		}
		s.stop()
	})
}

// TestFullDiskEndsNoSession: heartbeats fail while the group cannot be saved, so sessions must not
// expire either.
func TestFullDiskEndsNoSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &slowStore{Store: model.New(model.Options{})}
		s := newStand(t, store, Limits{Session: 10 * time.Second})
		static := &member{s: s, group: "classic", who: classic.Identity{Instance: "i"}}
		wantKind(t, "join", static.join("i"), 0)
		wantKind(t, "sync", static.sync(), 0)
		newer := consuming(t, s.Coordinator, "newer", "a")[0]

		store.failed.Store(true)
		again := &member{s: s, group: "classic", who: classic.Identity{Instance: "i"}}
		wantKind(t, "a static member that was started again", again.join("i2"), tiers.StorageFailed)
		wantKind(t, "another consumer", (&consumer{c: s.Coordinator, group: "newer", id: "b"}).beat(t), tiers.StorageFailed)
		for range 10 {
			time.Sleep(3 * time.Second)
			wantKind(t, "heartbeat", newer.beat(t), tiers.StorageFailed)
		}
		store.failed.Store(false)
		wantKind(t, "heartbeat once space is available", newer.beat(t), 0)
		if d, err := s.Describe(t.Context(), "classic"); err != nil || len(d.Members) != 1 {
			t.Errorf("%+v, %v", d, err)
		}
		s.stop()
	})
}

// TestDisconnectedJoinerIsRemoved: the others do not wait for a client that has left.
func TestDisconnectedJoinerIsRemoved(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		ms := s.started("g", 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		j := (&member{s: s, group: "g"}).request()
		_, err := s.Join(ctx, "g", j)
		wantKind(t, "join", err, tiers.TimedOut)
		wantKind(t, "rejoin", ms[0].join(""), 0)
		if len(ms[0].members) != 1 {
			t.Errorf("the group has %d members", len(ms[0].members))
		}
		s.stop()
		_, err = s.Join(t.Context(), "g", j)
		wantKind(t, "join a node that has stopped", err, tiers.NotCoordinator)
	})
}

// TestStopFailsPendingRequests, and members keep their place.
func TestStopFailsPendingRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		ms := s.started("g", 1)
		done := make(chan error, 1)
		go func() { done <- (&member{s: s, group: "g"}).join("second") }()
		synctest.Wait()
		s.stop()
		wantKind(t, "a join that waited", <-done, tiers.NotCoordinator)
		s.start()
		wantKind(t, "heartbeat", ms[0].beat(), 0)
		s.stop()
	})
}

// TestOwnersGo when their groups are idle: an idle group exists only as a row.
func TestOwnersGo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		ms := s.started("members", 1)
		for _, err := range s.Commit(t.Context(), "simple", []Commit{{Topic: "t", Offset: 1, Epoch: tiers.NoEpoch}}) {
			wantKind(t, "commit", err, 0)
		}
		for range 40 {
			time.Sleep(3 * time.Second)
			wantKind(t, "heartbeat", ms[0].beat(), 0)
		}
		wantKind(t, "heartbeat to a group that is not there", s.Heartbeat(t.Context(), "unknown", classic.Identity{Member: "m"}, 1), tiers.UnknownMember)
		synctest.Wait()
		if got := s.inUse(); len(got) != 1 || got["members"].Size != 1 {
			t.Errorf("in use: %v", got)
		}
		_, err := s.Leave(t.Context(), "members", []classic.Identity{ms[0].who})
		wantKind(t, "leave", err, 0)
		time.Sleep(2 * time.Minute)
		if got := s.inUse(); len(got) != 0 {
			t.Errorf("in use: %v", got)
		}
		again := s.started("members", 1)[0]
		if again.generation != 3 {
			t.Errorf("generation %d after 2", again.generation)
		}
		s.stop()
	})
}

// TestNamesThatCannotBeSaved leave neither a group that cannot be joined nor an owner that retries
// indefinitely.
func TestNamesThatCannotBeSaved(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		defer s.stop()
		long := strings.Repeat("x", control.MaxGroupID+1)
		j := (&member{}).request()
		for _, of := range []string{long, newerProtocol} {
			j.ProtocolType = of
			_, err := s.Join(t.Context(), "g", j)
			wantKind(t, "join with protocol type "+of[:10], err, tiers.InvalidRequest)
		}
		time.Sleep(time.Minute)
		m := &member{s: s, group: "g"}
		wantKind(t, "join after that", m.join("m"), 0)
		_, err := s.Leave(t.Context(), "g", []classic.Identity{m.who})
		wantKind(t, "leave", err, 0)

		_, err = s.ConsumerHeartbeat(t.Context(), long, joinsAs("m"))
		wantKind(t, "heartbeat to a long group id", err, tiers.InvalidGroupID)
		wantKind(t, "join one", (&member{s: s, group: long}).join("m"), tiers.InvalidGroupID)
		wantKind(t, "commit to one", s.simple(long, 1), tiers.InvalidGroupID)
		time.Sleep(5 * time.Minute)
		if got := s.inUse(); len(got) != 0 {
			t.Errorf("%d groups are in use", len(got))
		}
	})
}

func TestInvalidRequestsAreRejectedEarly(t *testing.T) {
	r := newRig(t)
	j := (&member{}).request()
	for _, d := range []time.Duration{time.Second, time.Hour} {
		j.Session = d
		_, err := r.Join(t.Context(), "g", j)
		wantKind(t, "join for "+d.String(), err, tiers.InvalidSessionTimeout)
	}
	j.Session = 10 * time.Second
	_, err := r.Join(t.Context(), "", j)
	wantKind(t, "join without a group", err, tiers.InvalidGroupID)
	_, err = r.Leave(t.Context(), "", nil)
	wantKind(t, "leave without a group", err, tiers.InvalidGroupID)
	_, err = r.Leave(t.Context(), "g", make([]classic.Identity, 10_001))
	wantKind(t, "more leave than a group may have", err, tiers.InvalidRequest)
	r.broker.Fence(errors.New("node 2 took it over"))
	wantKind(t, "heartbeat to a fenced node", r.Heartbeat(t.Context(), "g", classic.Identity{}, 1), tiers.NotLeader)
	_, err = r.List(t.Context())
	wantKind(t, "list", err, tiers.NotLeader)
}
