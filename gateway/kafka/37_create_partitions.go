package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// CreatePartitions: v0-3. The count is the new total.
//
//   - v2: flexible
//   - v3: a topic above the quota is rejected (KIP-599)
//
// An assignment lists the replicas of each new partition.
func (s *Server) createPartitions(c *call) response {
	req, _ := c.req.(*kmsg.CreatePartitionsRequest)
	ctx, cancel := context.WithTimeout(c.ctx, adminTimeout(req.TimeoutMillis))
	defer cancel()
	times := map[string]int{}
	for _, t := range req.Topics {
		times[t.Topic]++
	}
	resp := kmsg.NewPtrCreatePartitionsResponse()
	resp.Version = req.Version
	resp.Topics = make([]kmsg.CreatePartitionsResponseTopic, 0, len(req.Topics))
	code := codeNone
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.NewCreatePartitionsResponseTopic()
		rt.Topic = t.Topic
		if times[t.Topic] > 1 {
			rt.ErrorCode, rt.ErrorMessage = codeInvalidRequest, new("The request names this topic twice.")
		} else if denied := c.authorize(t.Topic); denied != codeNone {
			rt.ErrorCode = denied
		} else if throttled, msg := s.admitPartitions(ctx, c, t); throttled != codeNone {
			rt.ErrorCode, rt.ErrorMessage = throttled, msg
		} else if err := s.addPartitions(ctx, t, req.ValidateOnly); err != nil {
			rt.ErrorCode, rt.ErrorMessage = codeOf(err), detail(err)
		}
		if !req.ValidateOnly {
			c.audit(access.Topic, t.Topic, rt.ErrorCode, "partitions", t.Count)
		}
		code = firstError(code, rt.ErrorCode)
		resp.Topics = append(resp.Topics, rt)
	}
	return response{resp: resp, code: code}
}

// admitPartitions charges a client with a quota for the new partitions, unless the request is invalid.
func (s *Server) admitPartitions(ctx context.Context, c *call, t *kmsg.CreatePartitionsRequestTopic) (int16, *string) {
	if !c.limitsMutations() {
		return codeNone, nil
	}
	now, _ := s.dir.Topic(t.Topic)
	if err := s.addPartitions(ctx, t, true); err != nil {
		return codeOf(err), detail(err)
	}
	return c.admitMutation(int(t.Count)-len(now.Partitions), 3)
}

func (s *Server) addPartitions(ctx context.Context, t *kmsg.CreatePartitionsRequestTopic, checkOnly bool) error {
	var replicas [][]tiers.NodeID
	for _, a := range t.Assignment {
		replicas = append(replicas, nodeIDs(a.Replicas))
	}
	if t.Assignment != nil {
		if err := s.checkAssignment(t); err != nil {
			return err
		}
	}
	_, err := s.dir.AddAssignedPartitions(ctx, t.Topic, t.Count, replicas, checkOnly)
	return err
}

func (s *Server) checkAssignment(t *kmsg.CreatePartitionsRequestTopic) error {
	now, ok := s.dir.Topic(t.Topic)
	if !ok {
		return tiers.E(tiers.UnknownTopicOrPartition, "create partitions", t.Topic, "")
	}
	if more := int(t.Count) - len(now.Partitions); more > 0 && more != len(t.Assignment) {
		return tiers.E(tiers.InvalidReplicaAssignment, "create partitions", t.Topic,
			"the number of replica assignments (%d) must equal the number of new partitions (%d)", len(t.Assignment), more)
	}
	self := int32(s.dir.Node().ID)
	for _, a := range t.Assignment {
		if s.member == nil && (len(a.Replicas) != 1 || a.Replicas[0] != self) {
			return tiers.E(tiers.InvalidReplicaAssignment, "create partitions", t.Topic, "the request assigns replicas to nodes %v, but the only node is %d", a.Replicas, self)
		}
	}
	return nil
}
