package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/transactions"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// willingCoordinator accepts the sample requests, so that only ACLs reject them. Package testenv
// tests the real coordinator.
type willingCoordinator struct{ txnCoordinator }

func (willingCoordinator) Init(context.Context, string, *txnstate.Producer, time.Duration) (p txnstate.Producer, _ error) {
	return p, nil
}

func (willingCoordinator) Add(context.Context, string, txnstate.Producer, []tiers.PartitionID) error {
	return nil
}

func (willingCoordinator) End(_ context.Context, _ string, p txnstate.Producer, _, _ bool) (txnstate.Producer, error) {
	return p, nil
}

func (willingCoordinator) Stage(string, txnstate.Producer, bool) groups.Stage {
	return func(context.Context, control.Session, []control.OffsetCommit) error { return nil }
}

func (willingCoordinator) Unstable(context.Context, string) (map[tiers.PartitionID]bool, error) {
	return nil, nil
}

func (willingCoordinator) AwaitOffsets(context.Context, string, map[tiers.PartitionID]bool) error {
	return nil
}

func (willingCoordinator) AbortIn(context.Context, tiers.TopicPartition, txnstate.Producer) error {
	return nil
}

func (willingCoordinator) Describe(_ context.Context, id string) (txnstate.Row, error) {
	return txnstate.Row{ID: id, State: txnstate.Empty}, nil
}

func (willingCoordinator) Find(_ context.Context, q transactions.Query) ([]txnstate.Row, error) {
	if r := (txnstate.Row{ID: "tx", State: txnstate.Empty}); q.ID(r.ID) && q.Row(&r) {
		return []txnstate.Row{r}, nil
	}
	return nil, nil
}

func (willingCoordinator) Producers(context.Context, tiers.TopicPartition) ([]partition.ProducerState, error) {
	return nil, nil
}

func (willingCoordinator) Coordinates(string) bool { return true }

func transactionSample(key int16, known tiers.TopicID) kmsg.Request {
	switch key {
	case 24:
		topics := []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "known", Partitions: []int32{0}}}
		return &kmsg.AddPartitionsToTxnRequest{TransactionalID: "tx", Topics: topics}
	case 25:
		return &kmsg.AddOffsetsToTxnRequest{TransactionalID: "tx", Group: "g"}
	case 26:
		return &kmsg.EndTxnRequest{TransactionalID: "tx"}
	case 27:
		topics := []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "known", Partitions: []int32{0}}}
		return &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{Topics: topics}}}
	case 28:
		return &kmsg.TxnOffsetCommitRequest{TransactionalID: "tx", Group: "g", Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: "known", TopicID: known, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}},
		}}
	case 61:
		return &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "known", Partitions: []int32{0, 9}}}}
	case 65:
		return &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"tx"}}
	}
	return &kmsg.ListTransactionsRequest{DurationFilterMillis: -1, StateFilters: []string{"Empty", "Unheard"}}
}
