package kafka

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// maxDescribed caps the partitions in one response, regardless of the client's limit. It is Kafka's
// default for max.request.partition.size.limit.
const maxDescribed = 2000

// DescribeTopicPartitions: v0 (KIP-966), a paginated form of Metadata.
//
// The response lists the requested topics, or all topics if none is named, sorted by name. A full
// response includes the cursor for the next page. A cursor with a topic that was not requested, or
// with a negative partition, fails every topic with INVALID_REQUEST. Topics are never auto-created.
// The lists of eligible leader replicas are never null, which would crash Java clients.
func (s *Server) describeTopicPartitions(c *call) response {
	if s.stale() {
		return response{hangUp: true, code: codeNotLeader}
	}
	req, _ := c.req.(*kmsg.DescribeTopicPartitionsRequest)
	resp := kmsg.NewPtrDescribeTopicPartitionsResponse()
	resp.Version = req.Version
	resp.Topics = []kmsg.DescribeTopicPartitionsResponseTopic{}
	from := kmsg.DescribeTopicPartitionsRequestCursor{}
	if req.Cursor != nil {
		from = *req.Cursor
	}
	topics, ok := s.described(c, req, from)
	if !ok {
		for _, t := range req.Topics {
			resp.Topics = append(resp.Topics, s.describedTopic(unknownTopic(new(t.Topic), tiers.TopicID{}, codeInvalidRequest)))
		}
		return response{resp: resp, code: codeInvalidRequest}
	}
	code, nodes, budget := codeNone, s.places(c.conn.listener), min(max(int(req.ResponsePartitionLimit), 1), maxDescribed)
	for _, t := range topics {
		if budget == 0 {
			resp.NextCursor = cursorAt(t.Name, 0)
			break
		}
		first := 0
		if t.Name == from.Topic {
			first = int(from.Partition)
		}
		rt, next := s.describePage(c, t, nodes, first, budget)
		code = firstError(code, rt.ErrorCode)
		resp.Topics = append(resp.Topics, s.describedTopic(rt))
		if next > 0 {
			resp.NextCursor = cursorAt(t.Name, next)
			break
		}
		budget -= len(rt.Partitions)
	}
	return response{resp: resp, code: code}
}

// described returns the topics to describe, sorted by name and starting at the cursor. A topic that
// does not exist has no partitions. ok is false if the cursor is invalid for this request.
func (s *Server) described(c *call, req *kmsg.DescribeTopicPartitionsRequest, from kmsg.DescribeTopicPartitionsRequestCursor) (topics []control.Topic, ok bool) {
	if from.Partition < 0 {
		return nil, false
	}
	if len(req.Topics) == 0 {
		topics = slices.DeleteFunc(slices.Clone(s.dir.Topics()), func(t control.Topic) bool { return !c.allowed(c.needs, t.Name) })
	}
	found := from.Topic == "" || len(req.Topics) == 0
	for _, requested := range req.Topics {
		t, there := s.dir.Topic(requested.Topic)
		if !there {
			t = control.Topic{Name: requested.Topic}
		}
		topics = append(topics, t)
		found = found || requested.Topic == from.Topic
	}
	slices.SortFunc(topics, func(a, b control.Topic) int { return strings.Compare(a.Name, b.Name) })
	topics = slices.CompactFunc(topics, func(a, b control.Topic) bool { return a.Name == b.Name })
	return slices.DeleteFunc(topics, func(t control.Topic) bool { return t.Name < from.Topic }), found
}

// describePage describes at most room partitions of a topic. next is the first remaining partition,
// or 0 if none remains.
func (s *Server) describePage(c *call, t control.Topic, nodes places, first, budget int) (rt kmsg.MetadataResponseTopic, next int) {
	if denied := c.authorize(t.Name); denied != codeNone {
		return unknownTopic(new(t.Name), tiers.TopicID{}, denied), 0
	}
	if t.ID.IsZero() {
		err := broker.CheckTopicName(t.Name)
		if err == nil {
			err = tiers.E(tiers.UnknownTopicOrPartition, "describe topic", t.Name, "")
		}
		return unknownTopic(new(t.Name), t.ID, codeOf(err)), 0
	}
	first = min(first, len(t.Partitions))
	end := min(first+budget, len(t.Partitions))
	if end < len(t.Partitions) {
		next = end
	}
	t.Partitions = t.Partitions[first:end]
	return s.describeTopic(c, t, nodes, true), next
}

func cursorAt(topic string, partition int) *kmsg.DescribeTopicPartitionsResponseNextCursor {
	next := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	next.Topic, next.Partition = topic, int32(partition)
	return &next
}

// describedTopic converts a topic from its Metadata form. In this API, a partition without a leader
// is not an error.
func (s *Server) describedTopic(t kmsg.MetadataResponseTopic) kmsg.DescribeTopicPartitionsResponseTopic {
	stored, _ := s.dir.Topic(orEmpty(t.Topic))
	out := kmsg.NewDescribeTopicPartitionsResponseTopic()
	out.ErrorCode, out.Topic, out.TopicID, out.IsInternal, out.AuthorizedOperations = t.ErrorCode, t.Topic, t.TopicID, t.IsInternal, t.AuthorizedOperations
	out.Partitions = make([]kmsg.DescribeTopicPartitionsResponseTopicPartition, 0, len(t.Partitions))
	for _, p := range t.Partitions {
		op := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
		op.Partition, op.LeaderID, op.LeaderEpoch = p.Partition, p.Leader, p.LeaderEpoch
		op.Replicas, op.ISR, op.OfflineReplicas = p.Replicas, p.ISR, p.OfflineReplicas
		op.EligibleLeaderReplicas, op.LastKnownELR = []int32{}, []int32{}
		if stored.ID == t.TopicID && int(p.Partition) < len(stored.Partitions) {
			op.EligibleLeaderReplicas = numbers(stored.Partitions[p.Partition].Placement.Eligible)
		}
		out.Partitions = append(out.Partitions, op)
	}
	return out
}
