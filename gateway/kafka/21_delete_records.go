package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// deletions is the number of partitions of one request that are trimmed concurrently. Each waits
// for its log start to reach the bucket, and concurrent ones share the writes.
const deletions = 64

// DeleteRecords: v0-2 (KIP-107).
//
//   - v1: same as v0
//   - v2: flexible
//
// Offset -1 selects the high watermark. Any other negative offset, or one above the high watermark,
// fails with OFFSET_OUT_OF_RANGE. An offset below the log start returns the log start. A duplicate
// partition fails with INVALID_REQUEST.
//
// Success means that the new log start is in the control database, in the bucket and on disk, so
// neither a restart nor a rebuild reverts it. An unreachable bucket is KAFKA_STORAGE_ERROR, which
// clients retry like REQUEST_TIMED_OUT and which points to the cause.
func (s *Server) deleteRecords(c *call) response {
	req, _ := c.req.(*kmsg.DeleteRecordsRequest)
	ctx, cancel := context.WithTimeout(c.ctx, adminTimeout(req.TimeoutMillis))
	defer cancel()
	resp := kmsg.NewPtrDeleteRecordsResponse()
	resp.Version = req.Version
	resp.Topics = make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics))
	named := deletionsOf(req)
	var g errgroup.Group
	g.SetLimit(deletions)
	for i, t := range req.Topics {
		rt := &resp.Topics[i]
		*rt = kmsg.NewDeleteRecordsResponseTopic()
		rt.Topic, rt.Partitions = t.Topic, make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		for k, p := range t.Partitions {
			rp := &rt.Partitions[k]
			rp.Partition, rp.LowWatermark = p.Partition, int64(tiers.NoOffset)
			if rp.ErrorCode = c.authorize(t.Topic); rp.ErrorCode != codeNone {
				continue
			}
			s.goPartition(&g, t.Topic, p.Partition, &rp.ErrorCode, func() {
				err := error(tiers.E(tiers.InvalidRequest, "delete records", t.Topic, "partition %d is named twice", p.Partition))
				start := tiers.NoOffset
				if named[tiers.TopicPartition{Topic: t.Topic, Partition: p.Partition}] == 1 {
					start, err = s.deleteBelow(ctx, t.Topic, p)
				}
				rp.LowWatermark, rp.ErrorCode = int64(start), codeOf(err)
			})
		}
	}
	_ = g.Wait() // Each partition carries its own error.
	code := codeNone
	for i, rt := range resp.Topics {
		for k, rp := range rt.Partitions {
			c.audit(access.Topic, rt.Topic, rp.ErrorCode, "partition", rp.Partition, "offset", req.Topics[i].Partitions[k].Offset)
			code = firstError(code, rp.ErrorCode)
		}
	}
	return response{resp: resp, code: code}
}

// deletionsOf counts how often each partition is named.
func deletionsOf(req *kmsg.DeleteRecordsRequest) map[tiers.TopicPartition]int {
	out := map[tiers.TopicPartition]int{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			out[tiers.TopicPartition{Topic: t.Topic, Partition: p.Partition}]++
		}
	}
	return out
}

// deleteBelow returns the resulting log start, or NoOffset with an error.
func (s *Server) deleteBelow(ctx context.Context, topic string, p kmsg.DeleteRecordsRequestTopicPartition) (tiers.Offset, error) {
	if _, err := s.servedLog(topic, p.Partition); err != nil {
		return tiers.NoOffset, err
	}
	to := tiers.Offset(p.Offset)
	if to < tiers.NoOffset {
		return tiers.NoOffset, tiers.E(tiers.OffsetOutOfRange, "delete records", topic, "offset %d of partition %d is negative", to, p.Partition)
	}
	if start, ok, err := s.deleteThroughLeader(ctx, topic, p.Partition, to); ok {
		return start, err
	}
	log, err := s.dir.Log(topic, p.Partition)
	if err != nil {
		return tiers.NoOffset, err
	}
	start, err := log.DeleteRecords(ctx, to)
	if err != nil {
		return tiers.NoOffset, err
	}
	return start, nil
}
