package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// registerErasure lets the log cleaner of a leader reach its followers. A single node has none.
func (b *Broker) registerErasure() {
	if b.o.Mesh == nil {
		return
	}
	method := mesh.Register(b.o.Mesh, "broker.erase", func(ctx context.Context, r partition.ErasureRequest) (struct{}, error) {
		o, err := b.OwnerByID(r.Partition.Topic, r.Partition.Index)
		if err == nil {
			err = o.Erase(ctx, r)
		}
		return struct{}{}, err
	})
	b.o.Cleaner.Erase = func(ctx context.Context, node tiers.NodeID, r partition.ErasureRequest) error {
		_, err := method.Call(ctx, node, r)
		return err
	}
}
