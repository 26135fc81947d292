package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
)

// DescribeProducers: v0 (KIP-664).
//
// Any node describes an object-first partition, and only the leader a classic one. The coordinator
// epoch is the number of the producer's last transaction in the partition.
func (s *Server) describeProducers(c *call) response {
	req, _ := c.req.(*kmsg.DescribeProducersRequest)
	resp := kmsg.NewPtrDescribeProducersResponse()
	resp.Version, resp.Topics = req.Version, []kmsg.DescribeProducersResponseTopic{}
	ctx, cancel := context.WithTimeout(c.gone, transactionTimeout)
	defer cancel()
	code, described := codeNone, map[wantedKey]bool{}
	for _, t := range req.Topics {
		rt := kmsg.DescribeProducersResponseTopic{Topic: t.Topic, Partitions: []kmsg.DescribeProducersResponseTopicPartition{}}
		denied := c.authorize(t.Topic)
		for _, index := range t.Partitions {
			key := wantedKey{name: t.Topic, index: index}
			if described[key] {
				continue
			}
			described[key] = true
			rp := kmsg.DescribeProducersResponseTopicPartition{Partition: index, ErrorCode: denied}
			rp.ActiveProducers = []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{}
			if denied == codeNone && s.transactions != nil {
				producers, err := s.transactions.Producers(ctx, tiers.TopicPartition{Topic: t.Topic, Partition: index})
				rp.ErrorCode, rp.ErrorMessage = codeOf(err), detail(err)
				for _, p := range producers {
					rp.ActiveProducers = append(rp.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
						ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: p.LastSequence, LastTimestamp: p.LastTimestamp,
						CoordinatorEpoch: p.CoordinatorEpoch, CurrentTxnStartOffset: int64(p.OpenFrom),
					})
				}
			}
			code, rt.Partitions = firstError(code, rp.ErrorCode), append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return response{resp: resp, code: code}
}
