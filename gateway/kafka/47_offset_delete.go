package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// OffsetDelete: v0 (KIP-496). Offsets of topics that the group's members subscribe to are kept, and
// fail with GROUP_SUBSCRIBED_TO_TOPIC (86).
func (s *Server) offsetDelete(c *call) response {
	req, _ := c.req.(*kmsg.OffsetDeleteRequest)
	resp := kmsg.NewPtrOffsetDeleteResponse()
	resp.Version = req.Version
	resp.Topics = make([]kmsg.OffsetDeleteResponseTopic, 0, len(req.Topics))
	if resp.ErrorCode = c.authorize(req.Group); resp.ErrorCode != codeNone {
		c.audit(access.Group, req.Group, resp.ErrorCode)
		return response{resp: resp, code: resp.ErrorCode}
	}
	var ps []tiers.TopicPartition
	denied := make([]int16, len(req.Topics))
	for k, t := range req.Topics {
		if denied[k] = c.require(onTopic(access.Read), t.Topic); denied[k] != codeNone {
			continue
		}
		for _, p := range t.Partitions {
			ps = append(ps, tiers.TopicPartition{Topic: t.Topic, Partition: p.Partition})
		}
	}
	errs, err := s.groups.DeleteOffsets(c.ctx, req.Group, ps)
	if err != nil {
		resp.ErrorCode = groupCode(err)
		c.audit(access.Group, req.Group, resp.ErrorCode)
		return response{resp: resp, code: resp.ErrorCode}
	}
	code, i := codeNone, 0
	for k, t := range req.Topics {
		rt := kmsg.NewOffsetDeleteResponseTopic()
		rt.Topic = t.Topic
		rt.Partitions = make([]kmsg.OffsetDeleteResponseTopicPartition, 0, len(t.Partitions))
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetDeleteResponseTopicPartition()
			if rp.Partition, rp.ErrorCode = p.Partition, denied[k]; rp.ErrorCode == codeNone {
				rp.ErrorCode = groupCode(errs[i])
				i++
			}
			c.audit(access.Group, req.Group, rp.ErrorCode, "topic", t.Topic, "partition", p.Partition)
			code = firstError(code, rp.ErrorCode)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return response{resp: resp, code: code}
}
