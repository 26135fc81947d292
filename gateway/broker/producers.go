package broker

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// producerBlock is how many producer IDs are reserved at once. A restart discards the rest.
const producerBlock = 1000

// producerIDs hands out reserved producer IDs. Its lock is a channel, so that waiting can be
// canceled.
type producerIDs struct {
	turn      chan struct{}
	next, end int64
}

// ProducerID returns a producer ID that has never been assigned.
func (b *Broker) ProducerID(ctx context.Context) (int64, error) {
	const op = "allocate producer ID"
	if err := b.guard.Lost(op, ""); err != nil {
		return 0, err
	}
	p := &b.producers
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return 0, tiers.E(tiers.TimedOut, op, "", "%w", ctx.Err())
	}
	if p.next == p.end {
		first, err := b.o.Store.ProducerIDs(ctx, b.o.Session, producerBlock)
		if err != nil {
			return 0, err
		}
		p.next, p.end = first, first+producerBlock
	}
	p.next++
	return p.next - 1, nil
}
