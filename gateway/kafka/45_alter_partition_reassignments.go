package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// AlterPartitionReassignments: v0-1 (KIP-455).
//
//   - v1: whether the number of replicas may change (KIP-860)
//
// Replicas stay on the nodes that a partition began with. To ask for just those is
// fine, for others INVALID_REPLICA_ASSIGNMENT (39); nothing is ever on its way, so there
// is nothing to cancel: NO_REASSIGNMENT_IN_PROGRESS (85).
func (s *Server) alterPartitionReassignments(c *call) response {
	req, _ := c.req.(*kmsg.AlterPartitionAssignmentsRequest)
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.Version, resp.Topics = req.Version, []kmsg.AlterPartitionAssignmentsResponseTopic{}
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	resp.ErrorCode = c.authorizeCluster()
	code := resp.ErrorCode
	for _, t := range req.Topics {
		rt := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		rt.Topic, rt.Partitions = t.Topic, []kmsg.AlterPartitionAssignmentsResponseTopicPartition{}
		for _, p := range t.Partitions {
			rp := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			rp.Partition = p.Partition
			if rp.ErrorCode = resp.ErrorCode; rp.ErrorCode == codeNone {
				rp.ErrorCode, rp.ErrorMessage = s.reassign(t.Topic, p.Partition, p.Replicas)
			}
			c.audit(access.Topic, t.Topic, rp.ErrorCode, "partition", p.Partition, "replicas", p.Replicas)
			code = firstError(code, rp.ErrorCode)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return response{resp: resp, code: code}
}

func (s *Server) reassign(topic string, index int32, wanted []int32) (code int16, msg *string) {
	t, ok := s.dir.Topic(topic)
	if !ok || index < 0 || int(index) >= len(t.Partitions) {
		return codeUnknownPartition, new("There is no such partition.")
	}
	p := t.Partitions[index]
	has := p.Replicas
	if len(has) == 0 { // its node has it alone
		has = []tiers.NodeID{p.Leader}
	}
	switch {
	case wanted == nil:
		return codeNoReassignment, new("No reassignment is in progress.")
	case !slices.EqualFunc(wanted, has, func(a int32, b tiers.NodeID) bool { return a == int32(b) }):
		return codeInvalidAssignment, new("Reassignment is not supported: create a topic with the required assignment.")
	}
	return codeNone, nil
}
