package cluster

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
)

// A replica that was offline during a purge has only the new history after it returns, and
// serves only that as leader.
func TestTVH14ReplicaThatWasOffline(t *testing.T) {
	c := Start(t, Options{})
	c.CreateTopic("r", 1, nil)
	c.produce(kgo.AllISRAcks(), numbered("old", 10)...)
	c.Stop(3)
	leader, o := c.Leader("r", 0)
	c.must(leader.Purge(t.Context(), "r", broker.History{Gen: o.Identity().Gen}))
	want := map[int64]string{}
	for i, v := range numbered("new", 12) {
		want[int64(i)] = v
	}
	c.produce(kgo.AllISRAcks(), numbered("new", 12)...)
	c.Start(3)
	c.AwaitInSync("r", 0, 1, 2, 3)
	for _, next := range []tiers.NodeID{3, 2} {
		c.Elect("r", 0, next)
		if got := c.read(12); !maps.Equal(got, want) {
			t.Errorf("with node %d as leader the log is %v, want %v", next, got, want)
		}
	}
}
