package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// AddPartitionsToTxn: v0-3. Later versions are for Kafka's brokers.
//
// Either all partitions are added or none. If one is unknown or not authorized, the others fail with
// OPERATION_NOT_ATTEMPTED (55).
//
//   - v2: PRODUCER_FENCED (90) instead of INVALID_PRODUCER_EPOCH (47)
//   - v3: flexible
func (s *Server) addPartitionsToTxn(c *call) response {
	req, _ := c.req.(*kmsg.AddPartitionsToTxnRequest)
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	resp.Version, resp.Topics = req.Version, make([]kmsg.AddPartitionsToTxnResponseTopic, len(req.Topics))
	denied, invalid := c.authorizeTransaction(access.Write, req.TransactionalID), codeNone
	var ids []tiers.PartitionID
	for i, t := range req.Topics {
		known, _ := s.dir.Topic(t.Topic)
		topicCode := denied
		if denied == codeNone {
			topicCode = c.require(onTopic(access.Write), t.Topic)
		}
		rt := &resp.Topics[i]
		rt.Topic, rt.Partitions = t.Topic, make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(t.Partitions))
		for k, index := range t.Partitions {
			code := topicCode
			// A restored object-first topic opens only without transactions, which could not end before that.
			if index < 0 || int(index) >= len(known.Partitions) || topicconfig.Restoring(known.Configs) {
				code = firstError(code, codeUnknownPartition)
			}
			rt.Partitions[k].Partition, rt.Partitions[k].ErrorCode = index, code
			invalid, ids = firstError(invalid, code), append(ids, tiers.PartitionID{Topic: known.ID, Index: index})
		}
	}
	code := codeNotAttempted
	if invalid == codeNone {
		code = s.coordinate(c, req.TransactionalID, 2, func(ctx context.Context) error {
			producer := txnstate.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
			return holdWhileConcurrent(ctx, func() error {
				return s.transactions.Add(ctx, req.TransactionalID, producer, ids)
			})
		})
	}
	for _, t := range resp.Topics {
		for k := range t.Partitions {
			t.Partitions[k].ErrorCode = firstError(t.Partitions[k].ErrorCode, code)
		}
	}
	return response{resp: resp, code: firstError(invalid, code)}
}

const (
	// maxJoinHold is well below the shortest default timeout of a client, which is franz-go's 10 s.
	maxJoinHold = 4 * time.Second
	// lastJoinPoll is shorter than the pause between two drains.
	lastJoinPoll = 250 * time.Millisecond
)

// holdWhileConcurrent repeats join for a while if a switch is draining the topic, or the previous
// transaction is still ending. Clients repeat CONCURRENT_TRANSACTIONS, but sarama only 50 times, 20 ms apart.
func holdWhileConcurrent(ctx context.Context, join func() error) error {
	end := time.Now().Add(maxJoinHold)
	for delay := 10 * time.Millisecond; ; delay = min(2*delay, lastJoinPoll) {
		err := join()
		if tiers.KindOf(err) != tiers.ConcurrentTransactions || time.Now().After(end) || !pause.For(ctx, delay) {
			return err
		}
	}
}
