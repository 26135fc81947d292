package cluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

func TestNodeServesOnlyUnderItsLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &Member{o: Options{Lease: 10 * time.Second}, life: t.Context()}
		m.lease.grant.Store(&grant{at: time.Now(), catchUp: 5})
		if m.applied.Store(&Progress{Leaders: 4}); m.Err() == nil {
			t.Error("the node serves before it has applied the elections that it missed")
		}
		m.applied.Store(&Progress{Leaders: 5})
		if time.Sleep(7 * time.Second); m.Err() != nil {
			t.Error(m.Err())
		}
		if time.Sleep(time.Second); m.Err() == nil {
			t.Error("the node serves in the last fifth of its lease")
		}
	})
}

func TestOutageEndsWhenAnotherNodeReturnsWithTheDatabase(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &Member{o: Options{Lease: 10 * time.Second}, life: t.Context()}
		m.lease.grant.Store(&grant{at: time.Now().Add(-time.Minute)})
		m.lease.outage.Store(&grant{at: time.Now()})
		m.state.Store(&State{Nodes: []Node{
			{ID: 2, Process: "a", Status: Online},
			{ID: 3, Process: "b", Status: Offline},
		}})
		for _, step := range []struct {
			ping   Ping
			serves bool
		}{
			{Ping{2, "a", true}, true},  // its last renewal was a moment later
			{Ping{3, "b", false}, true}, // it does not know that it is offline
			{Ping{3, "c", true}, false},
			{Ping{3, "c", false}, false}, // it may have held elections meanwhile
		} {
			_, err := m.AnswerPing(t.Context(), step.ping)
			if reads, writes := m.Outage(); err != nil || reads != step.serves || writes != step.serves {
				t.Errorf("after %+v: reads %v, writes %v, %v", step.ping, reads, writes, err)
			}
		}
	})
}

func TestNodePingsAsSoonAsItHasTheDatabaseAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := &Member{o: Options{Node: 1, Lease: 10 * time.Second}, life: t.Context()}
		m.applied.Store(&Progress{})
		m.lease.grant.Store(&grant{at: time.Now().Add(-time.Minute)})
		m.state.Store(&State{Nodes: []Node{{ID: 2, Process: newProcessID(), Status: Online}}})
		var leased []bool
		probe := &peerProbe{Member: m, ping: func(_ context.Context, _ tiers.NodeID, p Ping) (Pong, error) {
			leased = append(leased, p.Leased)
			return Pong{}, nil
		}}
		probe.step(t.Context())
		m.lease.grant.Store(&grant{at: time.Now()})
		probe.step(t.Context())
		probe.step(t.Context())
		if !slices.Equal(leased, []bool{false, true}) {
			t.Errorf("the pings have Leased=%v", leased)
		}
	})
}
