package script

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// runningBroker returns the node's broker, or an error if the node is down.
func (w *World) runningBroker() (*broker.Broker, error) {
	if w.machine.node == nil {
		return nil, tiers.E(tiers.Closed, "find the broker", "", "the node is down")
	}
	return w.machine.node.Broker(), nil
}

// withBroker runs f with the node's broker.
func (w *World) withBroker(f func(context.Context, *broker.Broker) error) string {
	b, err := w.runningBroker()
	if err != nil {
		return errorText(err)
	}
	return errorText(f(context.WithoutCancel(w.t.Context()), b))
}

// owner runs f with the owner of a partition.
func (w *World) owner(tp tiers.TopicPartition, f func(context.Context, *partition.Owner) error) string {
	return w.withBroker(func(ctx context.Context, b *broker.Broker) error {
		o, err := b.Owner(tp.Topic, tp.Partition)
		if err != nil {
			return err
		}
		return f(ctx, o)
	})
}

func (w *World) create(name string, partitions int64, configs map[string]*string) string {
	return w.withBroker(func(ctx context.Context, b *broker.Broker) error {
		_, err := b.CreateTopic(ctx, broker.CreateTopic{Name: name, Partitions: int32(partitions), Replication: 1, Configs: configs})
		return err
	})
}

func (w *World) remove(name string) string {
	return w.withBroker(func(ctx context.Context, b *broker.Broker) error {
		t, _ := b.Catalog().Topic(name)
		return b.DeleteTopic(ctx, t.ID)
	})
}

func (w *World) configure(name string, configs map[string]*string) string {
	return w.withBroker(func(ctx context.Context, b *broker.Broker) error {
		var ops []broker.ConfigOp
		for key, value := range configs {
			ops = append(ops, broker.ConfigOp{Name: key, Value: value})
		}
		return b.AlterConfigs(ctx, name, ops, false, false)
	})
}

// purge ends the partition's current history.
func (w *World) purge(tp tiers.TopicPartition) string {
	return w.withBroker(func(ctx context.Context, b *broker.Broker) error {
		return b.Purge(ctx, tp.Topic, broker.History{Partition: tp.Partition, Gen: w.history(tp).gen})
	})
}

// trim sends DeleteRecords.
func (w *World) trim(tp tiers.TopicPartition, to int64) string {
	h := w.history(tp)
	w.ledger.mayStartAt(h, tiers.Offset(to))
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = 30_000
	rt, rp := kmsg.NewDeleteRecordsRequestTopic(), kmsg.NewDeleteRecordsRequestTopicPartition()
	rp.Partition, rp.Offset = tp.Partition, to
	rt.Topic, rt.Partitions = tp.Topic, append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := roundTrip[*kmsg.DeleteRecordsResponse](w, 2, req)
	if err != nil {
		return errorText(err)
	}
	got := resp.Topics[0].Partitions[0]
	if got.ErrorCode != 0 {
		return errorText(errorForCode(got.ErrorCode))
	}
	w.ledger.deleted(h, tiers.Offset(got.LowWatermark))
	return fmt.Sprintf("starts at %d", got.LowWatermark)
}
