package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Lead elects a node as a partition's leader in a new epoch. It fails with InvalidReplicaAssignment
// if the node has no replica, and with Conflict if the replica is not in sync.
func (b *Broker) Lead(ctx context.Context, topic string, index int32, node tiers.NodeID) error {
	const op = "elect leader"
	e := control.Election{Partition: tiers.PartitionID{Index: index}, Leader: node}
	decide := func(c *Catalog) error {
		t, ok := c.Topic(topic)
		if !ok {
			return tiers.E(tiers.UnknownTopicOrPartition, op, topic, "there is no such topic")
		}
		e.Partition.Topic = t.ID
		return nil
	}
	return b.updates.change(ctx, op, topic, decide, func(ctx context.Context) error {
		_, err := b.o.Store.Elect(ctx, b.o.Session, e)
		return err
	})
}
