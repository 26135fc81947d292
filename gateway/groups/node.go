package groups

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Node is the coordinator's view of its node. See NodeOf.
type Node interface {
	Now() time.Time
	Fenced() error // non-nil once this node must stop serving
	Topic(name string) (control.Topic, bool)
	TopicByID(id tiers.TopicID) (control.Topic, bool)
	Topics() []control.Topic // sorted by name; the same slice until a topic changes
	Log(topic string, index int32) (Log, error)
}

// Log is the coordinator's view of a partition.
type Log interface {
	View() *partition.View
	ListOffset(ctx context.Context, ts int64, iso partition.Isolation, current tiers.LeaderEpoch) (partition.OffsetAt, error)
}

// NodeOf adapts a broker to Node.
func NodeOf(b *broker.Broker) Node { return brokerNode{b} }

type brokerNode struct{ *broker.Broker }

func (n brokerNode) Topic(name string) (control.Topic, bool) { return n.Catalog().Topic(name) }

func (n brokerNode) TopicByID(id tiers.TopicID) (control.Topic, bool) {
	return n.Catalog().TopicByID(id)
}

func (n brokerNode) Topics() []control.Topic { return n.Catalog().Topics() }

func (n brokerNode) Log(topic string, index int32) (Log, error) {
	o, err := n.Owner(topic, index)
	if err != nil {
		return nil, err
	}
	return o, nil
}

// leaderNode is a Node that can query the leaders of partitions.
type leaderNode interface {
	Statuses(ctx context.Context, partitions []tiers.TopicPartition) ([]broker.PartitionStatus, []error)
	ListOffset(ctx context.Context, tp tiers.TopicPartition, timestamp int64) (partition.OffsetAt, error)
}

func leadersOf(n Node) leaderNode {
	if leaders, ok := n.(leaderNode); ok {
		return leaders
	}
	return localLogs{n}
}

// localLogs implements leaderNode with a Node's own logs.
type localLogs struct{ Node }

func (n localLogs) Statuses(_ context.Context, partitions []tiers.TopicPartition) ([]broker.PartitionStatus, []error) {
	out, errs := make([]broker.PartitionStatus, len(partitions)), make([]error, len(partitions))
	for i, tp := range partitions {
		var log Log
		if log, errs[i] = n.Log(tp.Topic, tp.Partition); errs[i] == nil {
			out[i].Marks = log.View().Watermarks
		}
	}
	return out, errs
}

func (n localLogs) ListOffset(ctx context.Context, tp tiers.TopicPartition, timestamp int64) (partition.OffsetAt, error) {
	log, err := n.Log(tp.Topic, tp.Partition)
	if err != nil {
		return partition.OffsetAt{}, err
	}
	return log.ListOffset(ctx, timestamp, partition.ReadUncommitted, tiers.NoEpoch)
}
