package broker

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
)

// Drain ends the transactions that write to a topic, and keeps new ones out until release is called.
type Drain func(ctx context.Context, topic tiers.TopicID) (release func(), err error)

// DrainWith sets how a switch to object-first ends the transactions that are in its way.
func (b *Broker) DrainWith(d Drain) { b.drain.Store(&d) }

// draining runs a change that may begin a switch. If the control plane rejects it because a
// transaction writes to the topic, draining drains the topic and repeats the change.
func (b *Broker) draining(ctx context.Context, topic string, change func() error) error {
	err, drain := change(), b.drain.Load()
	if tiers.KindOf(err) != tiers.ConcurrentTransactions || drain == nil {
		return err
	}
	t, _ := b.Catalog().Topic(topic)
	release, err := (*drain)(ctx, t.ID)
	if err != nil {
		return tiers.E(tiers.Other, opSwitch, topic, "end the topic's transactions: %w", err)
	}
	defer release()
	return change()
}
