package groups

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

// TestMemoryLimitOfAllGroups: many small groups together stay within the memory limit. Existing members
// stay, and memory that one group frees is available to others.
func TestMemoryLimitOfAllGroups(t *testing.T) {
	const budget = 64 << 10
	for name, join := range map[string]func(context.Context, *stand, string) error{
		"classic": func(_ context.Context, s *stand, group string) error {
			m := &member{s: s, group: group}
			if err := m.join("m"); err != nil {
				return err
			}
			return m.sync()
		},
		"consumer": func(ctx context.Context, s *stand, group string) error {
			_, err := s.ConsumerHeartbeat(ctx, group, joinsAs("m"))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newStand(t, model.New(model.Options{}), Limits{MaxBytes: budget})
				defer s.stop()
				early := s.started("early", 1)[0]
				n := 0
				for ; ; n++ {
					if err := join(t.Context(), s, fmt.Sprint("g", n)); err != nil {
						wantKind(t, "one too many", err, tiers.GroupFull)
						break
					}
					if n > budget/500 {
						t.Fatalf("%d groups have joined", n)
					}
				}
				if n < budget/5000 {
					t.Fatalf("only %d groups have joined", n)
				}
				if err := early.join("early"); err != nil { // a leader's rebalance
					t.Errorf("a member joins again: %v", err)
				}
				if err := early.sync(); err != nil {
					t.Errorf("the error gives no remedy: %v", err)
				}
				if _, err := s.Leave(t.Context(), "early", []classic.Identity{early.who}); err != nil {
					t.Fatal(err)
				}
				if err := join(t.Context(), s, "late"); err != nil {
					t.Errorf("after capacity was freed: %v", err)
				}
			})
		})
	}
}

// joinsAs is the first heartbeat of a member that reads topic t.
func joinsAs(name string) modern.Heartbeat {
	return modern.Heartbeat{
		Member: name, Epoch: modern.Join, ClientID: "client", Host: "/127.0.0.1", Rebalance: 30 * time.Second,
		Names: []string{"t"}, Owned: []tiers.PartitionID{},
	}
}

// TestAssignmentsUseMemory: assignments also count toward the memory limit.
func TestAssignmentsUseMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{MaxBytes: 64 << 10})
		defer s.stop()
		for i := range 10 {
			m := &member{s: s, group: fmt.Sprint("g", i)}
			err := m.join("m")
			if err == nil {
				_, err = s.Sync(t.Context(), m.group, classic.Sync{Identity: m.who, Generation: m.generation, Assignments: map[string][]byte{m.who.Member: make([]byte, 50<<10)}})
			}
			if err != nil {
				wantKind(t, "one too many", err, tiers.GroupFull)
				return
			}
		}
		t.Error("ten assignments of 50 KiB are in 64 KiB")
	})
}
