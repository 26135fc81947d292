package kafka

import (
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// ConsumerGroupHeartbeat: v0-1 (KIP-848).
//
// With group.protocol=consumer, members use this request to join, report their owned partitions,
// receive assignments and leave. FENCED_MEMBER_EPOCH (110) and UNKNOWN_MEMBER_ID (25) make a member
// revoke its partitions and rejoin. A group whose members use the classic protocol fails with
// GROUP_ID_NOT_FOUND (69), which clients treat as fatal.
//
//   - v1: subscription patterns; members generate their own IDs
func (s *Server) consumerGroupHeartbeat(c *call) response {
	req, _ := c.req.(*kmsg.ConsumerGroupHeartbeatRequest)
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.Version = req.Version
	if resp.ErrorCode = c.authorize(req.Group); resp.ErrorCode != codeNone {
		return response{resp: resp, code: resp.ErrorCode}
	}
	for _, topic := range req.SubscribedTopicNames {
		if resp.ErrorCode = c.require(onTopic(access.Describe), topic); resp.ErrorCode != codeNone {
			return response{resp: resp, code: resp.ErrorCode}
		}
	}
	ctx := c.gone
	if req.MemberEpoch < 0 { // a leave completes even if the client has disconnected
		ctx = c.ctx
	}
	b, err := s.groups.ConsumerHeartbeat(ctx, req.Group, heartbeatOf(c, req))
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = groupCode(err), detail(err)
		return response{resp: resp, code: resp.ErrorCode, cause: err}
	}
	resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &b.Member, b.Epoch, int32(s.groups.Interval().Milliseconds())
	if b.Assigned == nil {
		return response{resp: resp}
	}
	resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{Topics: []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{}}
	eachTopic(b.Assigned, func(id tiers.TopicID, ps []int32) {
		resp.Assignment.Topics = append(resp.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: id, Partitions: ps})
	})
	return response{resp: resp}
}

func heartbeatOf(c *call, req *kmsg.ConsumerGroupHeartbeatRequest) modern.Heartbeat {
	h := modern.Heartbeat{
		Member: req.MemberID, Instance: orEmpty(req.InstanceID),
		Epoch:    req.MemberEpoch,
		ClientID: clientID(c.frame.body), Host: "/" + hostOf(c.conn.nc.RemoteAddr()), Rack: req.RackID,
		Rebalance: time.Duration(max(-1, req.RebalanceTimeoutMillis)) * time.Millisecond,
		Assignor:  req.ServerAssignor, Names: req.SubscribedTopicNames, Regex: req.SubscribedTopicRegex,
	}
	if a, caller := c.conn.srv.authorizer, c.conn.caller; a.ACLsEnabled() {
		h.Visible = func(topic string) bool { return a.Allowed(caller, access.Describe, access.Topic, topic) }
	}
	if req.Version == 0 && h.Member == "" && h.Epoch == modern.Join {
		h.Member = uuid.NewString()
	}
	if req.Topics != nil {
		h.Owned = []tiers.PartitionID{}
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			h.Owned = append(h.Owned, tiers.PartitionID{Topic: t.TopicID, Index: p})
		}
	}
	return h
}

// eachTopic calls f for each topic in a sorted list of partitions.
func eachTopic(ids []tiers.PartitionID, f func(tiers.TopicID, []int32)) {
	for len(ids) > 0 {
		topic, ps := ids[0].Topic, []int32{}
		for len(ids) > 0 && ids[0].Topic == topic {
			ps = append(ps, ids[0].Index)
			ids = ids[1:]
		}
		f(topic, ps)
	}
}
