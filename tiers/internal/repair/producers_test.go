package repair

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The leader's disk ends inside a lost segment, before a transaction begins.
func TestRepairedSegmentGetsTheProducersAtItsEnd(t *testing.T) {
	leader := newHost(t, 0, data(0, noProducer, "a"))
	follower := newHost(t, 0, data(0, noProducer, "a"), data(1, 7, "open"))
	p := &Pass{Cache: remote.NewCache(leader.bucket, remote.CacheOptions{}), Replicas: []Source{follower.disk()}}
	snapshot := p.producersAt(t.Context(), leader.view(), tiers.RemoteSegment{End: 2, Epochs: leader.lineage})
	if open := checked(local.LoadProducers("", snapshot, time.Time{})).Open(); len(open) != 1 || open[0].OpenFrom != 1 {
		t.Errorf("the open transactions are %+v, want one from offset 1", open)
	}
}
