package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// ConsumerGroupDescribe: v0-1 (KIP-848). Groups without members of that protocol fail with
// GROUP_ID_NOT_FOUND (69), and tools then fall back to DescribeGroups.
//
//   - v1: the protocol of each member: all use the same
func (s *Server) consumerGroupDescribe(c *call) response {
	req, _ := c.req.(*kmsg.ConsumerGroupDescribeRequest)
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	resp.Version = req.Version
	resp.Groups = make([]kmsg.ConsumerGroupDescribeResponseGroup, 0, len(req.Groups))
	code := codeNone
	for _, id := range distinct(req.Groups, itself) {
		g := s.describeConsumers(c, id)
		if req.IncludeAuthorizedOperations && g.ErrorCode != codeGroupAuthorization {
			g.AuthorizedOperations = c.operations(access.Group, id)
		}
		code = firstError(code, g.ErrorCode)
		resp.Groups = append(resp.Groups, g)
	}
	return response{resp: resp, code: code}
}

func (s *Server) describeConsumers(c *call, id string) kmsg.ConsumerGroupDescribeResponseGroup {
	g := kmsg.NewConsumerGroupDescribeResponseGroup()
	g.Group, g.Members = id, []kmsg.ConsumerGroupDescribeResponseGroupMember{}
	if g.ErrorCode = c.authorize(id); g.ErrorCode != codeNone {
		return g
	}
	d, err := s.groups.DescribeConsumer(c.gone, id)
	if err != nil {
		g.ErrorCode, g.ErrorMessage = groupCode(err), detail(err)
		return g
	}
	for _, m := range d.Members {
		for _, t := range slices.Concat(s.named(m.Assigned), s.named(m.Target)) {
			if g.ErrorCode = c.require(onTopic(access.Describe), t.Topic); g.ErrorCode != codeNone {
				g.ErrorMessage = new("Describing this group requires Describe on all of its assigned topics.")
				return g
			}
		}
	}
	g.State, g.Epoch, g.AssignmentEpoch, g.AssignorName = string(d.State), d.Epoch, d.Epoch, d.Assignor
	for _, m := range d.Members {
		rm := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		rm.MemberID, rm.InstanceID, rm.RackID, rm.MemberEpoch = m.Member, orNil(m.Instance), orNil(m.Rack), m.Epoch
		rm.ClientID, rm.ClientHost, rm.MemberType = m.ClientID, m.Host, 1
		rm.SubscribedTopics, rm.SubscribedTopicRegex = append([]string{}, m.Names...), orNil(m.Regex)
		rm.Assignment.TopicPartitions, rm.TargetAssignment.TopicPartitions = s.named(m.Assigned), s.named(m.Target)
		g.Members = append(g.Members, rm)
	}
	return g
}

// named adds topic names to partitions. As in Kafka, partitions of deleted topics are omitted.
func (s *Server) named(ids []tiers.PartitionID) []kmsg.AssignmentTopicPartition {
	out := []kmsg.AssignmentTopicPartition{}
	eachTopic(ids, func(id tiers.TopicID, ps []int32) {
		if t, ok := s.dir.TopicByID(id); ok {
			out = append(out, kmsg.AssignmentTopicPartition{TopicID: id, Topic: t.Name, Partitions: ps})
		}
	})
	return out
}
