package groups

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

func TestOnlyStaticMemberChangesItsProtocol(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStand(t, model.New(model.Options{}), Limits{})
		defer s.stop()
		static := func(instance string) *member {
			return &member{s: s, group: "g", who: classic.Identity{Instance: instance}}
		}
		beat := func(instance string, epoch int32, want tiers.Kind) int32 {
			t.Helper()
			b, err := s.ConsumerHeartbeat(t.Context(), "g", modern.Heartbeat{
				Member: "of-" + instance, Instance: instance, Epoch: epoch,
				Rebalance: time.Minute, Names: []string{"t"}, Owned: []tiers.PartitionID{},
			})
			wantKind(t, "a heartbeat of "+instance, err, want)
			return b.Epoch
		}
		first, last := static("a"), static("a")
		wantKind(t, "join", first.join("first"), 0)
		wantKind(t, "sync", first.sync(), 0)
		beat("b", modern.Join, tiers.GroupNotFound)
		epoch := beat("a", modern.Join, 0)
		wantKind(t, "the replaced member", first.beat(), tiers.UnknownMember)
		wantKind(t, "while the instance runs", last.join("last"), tiers.InconsistentProtocol)
		beat("b", modern.Join, 0)
		beat("a", modern.Away, 0)
		wantKind(t, "while another member runs", last.join("last"), tiers.InconsistentProtocol)
		beat("b", modern.Away, 0)
		wantKind(t, "another instance", static("c").join("other"), tiers.InconsistentProtocol)
		wantKind(t, "after all have stopped", last.join("last"), 0)
		wantKind(t, "sync", last.sync(), 0)
		if epoch <= first.generation || last.generation <= epoch {
			t.Errorf("the generations are %d, %d and %d", first.generation, epoch, last.generation)
		}
	})
}
