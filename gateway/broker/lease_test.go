package broker

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
)

// pausedClaim expires without any background task noticing, as it does in a paused process.
type pausedClaim struct{ expired atomic.Bool }

func (*pausedClaim) Check(context.Context) error { return nil }

func (c *pausedClaim) LeaseError() error {
	if c.expired.Load() {
		return tiers.E(tiers.StaleFence, "renew claim", "bucket", "the lease expired")
	}
	return nil
}

func TestAppendInFlightFailsAfterTheLeaseExpires(t *testing.T) {
	r, claim := newRig(t), &pausedClaim{}
	r.change = func(o *Options) { o.Claim = claim }
	n := r.start()
	n.create("orders", 1)
	records, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Timestamp: time.Now().UnixMilli()}})
	if err != nil {
		t.Fatal(err)
	}
	pending, err := n.owner("orders", 0).StartAppend(t.Context(), partition.AppendRequest{Batch: records})
	if err != nil {
		t.Fatal(err)
	}
	claim.expired.Store(true)
	_, err = pending.Wait(t.Context())
	wantKind(t, "append", err, tiers.NotLeader, "the lease expired")
}
