package broker

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers/partition"
)

// registerExcision lets the log cleaner of a leader reach its followers. A single node has none.
func (b *Broker) registerExcision() {
	if b.o.Mesh == nil {
		return
	}
	// One rewrite at a time bounds the memory, disk space and bandwidth that leaders can claim here.
	rewriting := semaphore.NewWeighted(1)
	method := mesh.Register(b.o.Mesh, "broker.erase", func(ctx context.Context, r partition.ErasureRequest) (*partition.Erasure, error) {
		o, err := b.OwnerByID(r.Partition.Topic, r.Partition.Index)
		if err != nil {
			return nil, err
		}
		if r.Step != partition.ErasureQuery {
			if err := rewriting.Acquire(ctx, 1); err != nil {
				return nil, err
			}
			defer rewriting.Release(1)
		}
		return o.Erase(ctx, r)
	})
	b.o.Cleaner.Erase = method.Call
}
