package multinode

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The partitions are idle after the commit, so no later write carries the news to the other nodes.
func TestEveryNodeServesTheLastStableOffsetOfAnIdlePartition(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(1, 2)
	r.create("events", [][]int32{{1}, {2}}, "diskless.enable=true")
	c := r.client(kgo.TransactionalID("a"), kgo.DefaultProduceTopic("events"))
	for _, outcome := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		r.must(errors.Join(c.BeginTransaction(),
			c.ProduceSync(r.ctx(), &kgo.Record{Partition: 0}, &kgo.Record{Partition: 1}).FirstErr(), c.EndTransaction(r.ctx(), outcome)))
	}
	topic, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("events")}}}).RequestWith(r.ctx(), c)
	r.must(err)
	for i := range int32(4) {
		node, partition := 1+i/2, kmsg.NewFetchRequestTopicPartition()
		partition.Partition, partition.PartitionMaxBytes = i%2, 1<<20
		req := kmsg.NewPtrFetchRequest()
		req.IsolationLevel, req.SessionEpoch = 1, -1
		req.Topics = []kmsg.FetchRequestTopic{{
			Topic: "events", TopicID: topic.Topics[0].TopicID, Partitions: []kmsg.FetchRequestTopicPartition{partition},
		}}
		r.eventually(func() error {
			resp, err := req.RequestWith(r.ctx(), c.Broker(int(node)))
			if err != nil {
				return err
			}
			got := &resp.Topics[0].Partitions[0]
			read, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{IsolationLevel: kgo.ReadCommitted()}, got, kgo.DefaultDecompressor(), nil)
			if len(read.Records) > 0 && read.Records[0].Offset != 2 {
				t.Fatalf("node %d exposes the aborted record of partition %d", node, got.Partition)
			}
			if got.LastStableOffset != 4 || next != 4 || len(read.Records) != 1 {
				return fmt.Errorf("node %d returns %+v: %w", node, got, kerr.ErrorForCode(got.ErrorCode))
			}
			return nil
		})
	}
}
