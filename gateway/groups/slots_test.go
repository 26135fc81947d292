package groups

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

// addNode starts another node on the control database of s, which checks the slots every second.
func (s *stand) addNode(id tiers.NodeID) *stand {
	s.t.Helper()
	o := &stand{t: s.t, store: s.store, node: s.node, lim: s.lim, id: id, watch: time.Second}
	o.start()
	o.announce("there:9092")
	return o
}

// announce stores a node's address. An empty address marks it as offline, even if it is still
// running.
func (s *stand) announce(address string) {
	s.t.Helper()
	if err := s.store.Announce(s.t.Context(), s.o.Session, control.NodeInfo{Kafka: address}); err != nil {
		s.t.Fatal(err)
	}
}

// names checks whom a node takes for the coordinator of g; 0: it does not know.
func (s *stand) names(want tiers.NodeID) {
	s.t.Helper()
	if got, ok := s.Holder("g"); ok != (want > 0) || ok && got != want {
		s.t.Errorf("node %d takes %d, %v for the coordinator, want %d", s.id, got, ok, want)
	}
}

// at is a member that goes on with another coordinator.
func (m *member) at(s *stand) *member {
	moved := *m
	moved.s = s
	return &moved
}

// TestSlotMoves: a node is declared dead but keeps running. Its successor takes over the group
// without a rebalance, and commits that the first node accepts are not stored.
func TestSlotMoves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &slowStore{Store: model.New(model.Options{}), requested: make(chan struct{}, 1)}
		one := newStand(t, store, Limits{})
		one.announce("there:9092")
		two := one.addNode(2)
		old := one.started("g", 1)[0]
		wantKind(t, "commit", old.commit(5), 0)
		one.names(1)
		two.names(1)
		wantKind(t, "a node that does not have the slot", old.at(two).beat(), tiers.NotCoordinator)
		wantKind(t, "its offsets", old.at(two).commit(6), tiers.NotCoordinator)
		if _, err := two.Fetch(t.Context(), "g"); tiers.KindOf(err) != tiers.NotCoordinator {
			t.Errorf("fetch from it: %v", err)
		}
		if got := two.list(); got != "" {
			t.Errorf("it lists %s", got)
		}

		store.hold = make(chan struct{})
		late := make(chan error, 1)
		go func() { late <- old.commit(7) }()
		<-store.requested
		synctest.Wait()
		held := store.hold
		store.hold = nil
		one.announce("")
		time.Sleep(2 * time.Second)
		synctest.Wait()
		two.names(2)
		moved := old.at(two)
		wantKind(t, "a member that was there before", moved.beat(), 0)
		wantKind(t, "its commit", moved.commit(9), 0)
		wantKind(t, "the first node, which knows nothing yet", old.beat(), 0)
		close(held)
		wantKind(t, "a commit that it had allowed", <-late, tiers.NotCoordinator)
		one.names(0)
		wantKind(t, "the first node, which has learned of it", old.beat(), tiers.NotCoordinator)
		if got := two.offset("g"); got != 9 {
			t.Errorf("committed %d, want 9", got)
		}
		time.Sleep(11 * time.Second) // the second node ends sessions, too
		wantKind(t, "a member that was silent", moved.beat(), tiers.UnknownMember)
		one.stop()
		two.stop()
	})
}

// TestMembersMoveWithASlot: a member is waiting in a join when the coordinator changes. It gets an
// error, and the group continues on the new coordinator.
func TestMembersMoveWithASlot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		one := newStand(t, model.New(model.Options{}), Limits{})
		one.stop()
		one.watch = time.Second
		one.start()
		one.announce("there:9092")
		two, three := one.addNode(2), one.addNode(3)
		ms := one.started("g", 1)
		ms = append(ms, &member{s: one, group: "g"})
		joined := make(chan error, 2)
		go func() { joined <- ms[1].join("second") }()
		synctest.Wait()
		one.announce("")
		wantKind(t, "a join that waited", <-joined, tiers.NotCoordinator)
		time.Sleep(2 * time.Second)
		holder, _ := two.Holder("g")
		next := map[tiers.NodeID]*stand{2: two, 3: three}[holder]
		if next == nil {
			t.Fatalf("node %d has the slot", holder)
		}
		one.names(holder)
		three.names(holder)
		for i, m := range slices.Backward(ms) { // the first one is there: the second waits for it
			ms[i] = m.at(next)
			go func() { joined <- ms[i].join("second") }()
			synctest.Wait()
		}
		for range ms {
			wantKind(t, "join", <-joined, 0)
		}
		if ms[0].generation != 2 || ms[1].generation != 2 {
			t.Errorf("generations %d and %d, want 2", ms[0].generation, ms[1].generation)
		}
		one.stop()
		two.stop()
		three.stop()
	})
}

// unlisted is a control database that does not list groups for a while.
type unlisted struct {
	control.Store
	down atomic.Bool
}

func (u *unlisted) MemberGroups(ctx context.Context) ([]control.Group, error) {
	if u.down.Load() {
		return nil, errors.New("not now")
	}
	return u.Store.MemberGroups(ctx)
}

// TestSlotIsTakenToTheEnd: a node that failed to read the groups of a new slot retries, and expires
// the sessions of members that send no requests.
func TestSlotIsTakenToTheEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &unlisted{Store: model.New(model.Options{})}
		one := newStand(t, store, Limits{})
		one.announce("there:9092")
		two := one.addNode(2)
		one.started("g", 1)
		store.down.Store(true)
		one.announce("")
		time.Sleep(5 * time.Second)
		two.names(1)
		store.down.Store(false)
		time.Sleep(20 * time.Second)
		two.names(2)
		if g, err := store.Group(t.Context(), "g"); err != nil || g.Size != 0 {
			t.Errorf("members %d, %v: their sessions are over", g.Size, err)
		}
		one.stop()
		two.stop()
	})
}
