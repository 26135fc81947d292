package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

// WriteTxnMarkers: v1-2, for `kafka-transactions abort`.
//
// Unlike in Kafka, the whole transaction is aborted, in all its partitions, and its producer is
// fenced. A transaction that is already committing fails with INVALID_TXN_STATE (48), and a commit
// marker with INVALID_REQUEST (42).
func (s *Server) writeTxnMarkers(c *call) response {
	req, _ := c.req.(*kmsg.WriteTxnMarkersRequest)
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	resp.Version, resp.Markers = req.Version, make([]kmsg.WriteTxnMarkersResponseMarker, len(req.Markers))
	denied, first := c.authorizeCluster(), codeNone
	ctx, cancel := context.WithTimeout(c.gone, transactionTimeout)
	defer cancel()
	for i, m := range req.Markers {
		rm := &resp.Markers[i]
		rm.ProducerID, rm.Topics = m.ProducerID, make([]kmsg.WriteTxnMarkersResponseMarkerTopic, len(m.Topics))
		for k, t := range m.Topics {
			rt := &rm.Topics[k]
			rt.Topic, rt.Partitions = t.Topic, []kmsg.WriteTxnMarkersResponseMarkerTopicPartition{}
			for _, index := range t.Partitions {
				code := denied
				if m.Committed || s.transactions == nil {
					code = firstError(code, codeInvalidRequest)
				}
				if code == codeNone {
					tp := tiers.TopicPartition{Topic: t.Topic, Partition: index}
					code = codeOf(s.transactions.AbortIn(ctx, tp, txnstate.Producer{ID: m.ProducerID, Epoch: m.ProducerEpoch}))
				}
				c.audit(access.Topic, t.Topic, code, "partition", index, "producer_id", m.ProducerID)
				rt.Partitions = append(rt.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: index, ErrorCode: code})
				first = firstError(first, code)
			}
		}
	}
	return response{resp: resp, code: first}
}
