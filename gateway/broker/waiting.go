package broker

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/wal"
)

type waitingRequest struct {
	Node  tiers.NodeID
	Topic tiers.TopicID
}

// WaitingProducers returns the clients whose throughput is limited by the latency of an object-first
// topic. It omits the clients of nodes that do not respond promptly.
func (b *Broker) WaitingProducers(ctx context.Context, t control.Topic) []wal.WaitingProducer {
	if !t.UsesSeal() {
		return nil
	}
	requests := []waitingRequest{{b.o.Node.ID, t.ID}}
	if m := b.o.Cluster; m != nil && b.o.Format.Level() >= format.NumberedWAL {
		for _, n := range m.State().Infos() {
			if n.ID != b.o.Node.ID && !n.Away() {
				requests = append(requests, waitingRequest{n.ID, t.ID})
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	found, _ := b.leaders.waiting.Scatter(ctx, requests, func(r waitingRequest) tiers.NodeID { return r.Node })
	return slices.Concat(found...)
}

func (b *Broker) localWaiting(_ context.Context, r waitingRequest) ([]wal.WaitingProducer, error) {
	if b.wal == nil {
		return nil, nil
	}
	return b.wal.WaitingProducers(r.Topic), nil
}
