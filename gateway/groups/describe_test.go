package groups

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

func (s *stand) simple(group string, offset tiers.Offset) error {
	s.t.Helper()
	return s.Commit(s.t.Context(), group, []Commit{{Topic: "t", Offset: offset, Epoch: tiers.NoEpoch}})[0]
}

func (s *stand) list() string {
	s.t.Helper()
	gs, err := s.List(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	out := ""
	for _, g := range gs {
		out += fmt.Sprintf("%s %s %q %d\n", g.ID, g.State, g.ProtocolType, g.Size)
	}
	return out
}

func TestList(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{InitialDelay: time.Second})
		wantKind(t, "commit", s.simple("simple", 1), 0)
		live, gone := s.started("live", 2)[0], s.started("gone", 1)[0]
		wantKind(t, "commit of a stranger", s.simple("live", 1), tiers.UnknownMember)
		_, err := s.Leave(t.Context(), "gone", []classic.Identity{gone.who})
		wantKind(t, "leave", err, 0)
		_, err = s.Describe(t.Context(), "unknown") // which does not make it one
		wantKind(t, "describe", err, tiers.GroupNotFound)
		want := "gone Empty \"consumer\" 0\nlive Stable \"consumer\" 2\nsimple Empty \"\" 0\n"
		if got := s.list(); got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
		s.stop()
		s.start()
		time.Sleep(time.Second)
		if got := s.list(); got != want {
			t.Errorf("after a restart\n%s", got)
		}
		wantKind(t, "heartbeat", live.beat(), 0)
		s.stop()
	})
}

// TestDeletedGroupStaysDeleted: neither a deleted group nor its members return after a restart.
func TestDeletedGroupStaysDeleted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		m := s.started("g", 1)[0]
		wantKind(t, "commit", m.commit(5), 0)
		wantKind(t, "delete a group with a member", s.Delete(t.Context(), "g"), tiers.GroupNotEmpty)
		_, err := s.Leave(t.Context(), "g", []classic.Identity{m.who})
		wantKind(t, "leave", err, 0)
		wantKind(t, "delete", s.Delete(t.Context(), "g"), 0)
		wantKind(t, "delete again", s.Delete(t.Context(), "g"), tiers.GroupNotFound)
		wantKind(t, "a late commit", m.commit(6), tiers.IllegalGeneration)
		for range 2 {
			if got, list := s.offset("g"), s.list(); got != tiers.NoOffset || list != "" {
				t.Errorf("offset %d, groups %q", got, list)
			}
			s.stop()
			s.start()
		}
		wantKind(t, "commit of a new group", s.simple("g", 1), 0)
		s.stop()
	})
}

func TestDeleteOffsets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		m := s.started("g", 1)[0]
		wantKind(t, "commit", m.commit(5), 0)
		zero, unknown := tiers.TopicPartition{Topic: "t"}, tiers.TopicPartition{Topic: "u"}
		del := func(what, group string, want error, kinds ...tiers.Kind) {
			t.Helper()
			errs, err := s.DeleteOffsets(t.Context(), group, []tiers.TopicPartition{zero, unknown, {Topic: "t", Partition: 9}})
			wantKind(t, what, err, tiers.KindOf(want))
			for i, kind := range kinds {
				wantKind(t, fmt.Sprint(what, ", partition ", i), errs[i], kind)
			}
		}
		del("what members read", "g", nil, tiers.GroupSubscribed, tiers.UnknownTopicOrPartition, tiers.GroupSubscribed)
		del("of an unknown group", "unknown", tiers.E(tiers.GroupNotFound, "", "", ""))
		_, err := s.Leave(t.Context(), "g", []classic.Identity{m.who})
		wantKind(t, "leave", err, 0)
		if s.offset("g") != 5 {
			t.Error("an offset that is in use is gone")
		}
		del("of an empty group", "g", nil, 0, tiers.UnknownTopicOrPartition, tiers.UnknownTopicOrPartition)
		if s.offset("g") != tiers.NoOffset {
			t.Error("the offset is there still")
		}
		s.stop()
	})
}

// TestExpiryKeepsOffsetsInUse: offsets go when their group has been without
// members for as long as they are kept, and the group with the last of them.
func TestExpiryKeepsOffsetsInUse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{KeepOffsets: time.Hour, CheckEvery: time.Minute, MaxSession: 2 * time.Hour})
		m := s.started("live", 1)[0]
		wantKind(t, "commit", m.commit(5), 0)
		wantKind(t, "commit", s.simple("simple", 6), 0)
		wantKind(t, "commit", s.simple("fresh", 7), 0)
		for i := range 65 * 20 {
			time.Sleep(3 * time.Second)
			wantKind(t, "heartbeat", m.beat(), 0)
			if i == 600 {
				wantKind(t, "commit", s.simple("fresh", 8), 0)
			}
		}
		if s.offset("live") != 5 || s.offset("simple") != tiers.NoOffset || s.offset("fresh") != 8 {
			t.Errorf("live %d, simple %d, fresh %d", s.offset("live"), s.offset("simple"), s.offset("fresh"))
		}
		_, err := s.Leave(t.Context(), "live", []classic.Identity{m.who})
		wantKind(t, "leave", err, 0)
		time.Sleep(50 * time.Minute)
		if s.offset("live") != 5 {
			t.Error("gone 50 minutes after its last member")
		}
		time.Sleep(15 * time.Minute)
		if got := s.list(); got != "" {
			t.Errorf("left: %s", got)
		}
		s.stop()
	})
}

// TestOffsetsSurviveDowntime: clients could not commit during the downtime.
func TestOffsetsSurviveDowntime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{KeepOffsets: 7 * grace})
		wantKind(t, "commit", s.simple("g", 5), 0)
		s.stop()
		time.Sleep(30 * grace)
		s.start()
		time.Sleep(grace - time.Minute)
		if s.offset("g") != 5 {
			t.Error("the consumer had no time to come back")
		}
		time.Sleep(2 * time.Minute)
		if s.offset("g") != tiers.NoOffset {
			t.Error("the offset never expires")
		}
		s.stop()
	})
}

// unreadable is a control database whose groups cannot be read for a while.
type unreadable struct {
	control.Store
	down atomic.Bool
}

func (u *unreadable) Group(ctx context.Context, id string) (control.Group, error) {
	if u.down.Load() {
		return control.Group{}, errors.New("not now")
	}
	return u.Store.Group(ctx, id)
}

// TestLoadingEnds: a group with corrupt membership, and one that could not be read at startup, do
// not block other groups and recover themselves.
func TestLoadingEnds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &unreadable{Store: model.New(model.Options{})}
		s := newStand(t, store, Limits{})
		ms := s.started("late", 1)
		corrupt := control.Group{ID: "damaged", Generation: 7, ProtocolType: "consumer", Since: time.Now(), Size: 3, Members: []byte("nonsense")}
		if err := store.PutGroup(t.Context(), s.terms[control.SlotOf(corrupt.ID)].session, corrupt); err != nil {
			t.Fatal(err)
		}
		s.stop()
		store.down.Store(true)
		s.start()
		wantKind(t, "heartbeat", ms[0].beat(), tiers.StorageFailed)
		store.down.Store(false)
		wantKind(t, "heartbeat", ms[0].beat(), 0)
		if m := s.started("damaged", 1)[0]; m.generation != 8 {
			t.Errorf("generation %d after 7", m.generation)
		}
		s.started("other", 1)
		s.stop()
	})
}

// counted counts a group's subscription checks.
type counted struct {
	machine
	requested int
}

func (c *counted) MayForget(topic string) bool {
	c.requested++
	return c.machine.MayForget(topic)
}

func (c *counted) Expired(now time.Time, keep time.Duration, topic string, at time.Time) bool {
	c.requested++
	return c.machine.Expired(now, keep, topic, at)
}

// TestLargeGroupsAreQueriedOnce per topic, and not for recent offsets, because scanning all
// subscriptions blocks the group's loop.
func TestLargeGroupsAreQueriedOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		defer s.stop()
		all := []Commit{{Topic: "t", Index: 0}, {Topic: "t", Index: 1}, {Topic: "t", Index: 2}, {Topic: "t", Index: 3}}
		commit := func() {
			t.Helper()
			for _, err := range s.Commit(t.Context(), "g", all) {
				wantKind(t, "commit", err, 0)
			}
		}
		commit()
		o, err := s.enter("g")
		if err != nil {
			t.Fatal(err)
		}
		defer s.leave(o)
		g := &counted{}
		err = o.send(t.Context(), s.event(func(s *state, _ time.Time, call classic.Call) []classic.Answer {
			g.machine, s.group = s.group, g
			return []classic.Answer{{Call: call}}
		}))
		wantKind(t, "count", err, 0)
		requested := func(what string, want int) {
			t.Helper()
			if g.requested != want {
				t.Errorf("%s: %d requests, want %d", what, g.requested, want)
			}
			g.requested = 0
		}
		wantKind(t, "expire", s.expireGroup(t.Context(), "g", time.Hour), 0)
		requested("new offsets", 0)
		time.Sleep(time.Hour)
		wantKind(t, "expire", s.expireGroup(t.Context(), "g", time.Hour), 0)
		requested("old offsets", 1)
		if s.offset("g") != tiers.NoOffset {
			t.Error("old offsets are there still")
		}
		commit()
		_, err = s.DeleteOffsets(t.Context(), "g", []tiers.TopicPartition{{Topic: "t"}, {Topic: "t", Partition: 1}, {Topic: "t", Partition: 2}})
		wantKind(t, "delete", err, 0)
		requested("offsets to delete", 1)
	})
}
