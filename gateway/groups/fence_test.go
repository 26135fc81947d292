package groups

import (
	"math"
	"testing"
	"testing/synctest"

	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

func TestCommitInFlightFailsAfterTheNodeIsFenced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &slowStore{Store: model.New(model.Options{}), hold: make(chan struct{}), requested: make(chan struct{}, 1)}
		s := newStand(t, store, Limits{})
		s.stop()
		o, node := s.o, &fencing{plainNode: s.node, left: math.MaxInt}
		o.Node = node
		c, err := Open(t.Context(), o)
		wantKind(t, "open", err, 0)
		synctest.Wait()
		go func() {
			<-store.requested
			synctest.Wait()
			node.left = 0
			close(store.hold)
		}()
		errs := c.Commit(t.Context(), "g", []Commit{{Topic: s.node.topic.Name, Offset: 7, Epoch: tiers.NoEpoch}})
		wantKind(t, "close", c.Close(t.Context()), 0)
		wantKind(t, "commit", errs[0], tiers.NotLeader)
	})
}
