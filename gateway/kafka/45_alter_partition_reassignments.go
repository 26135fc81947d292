package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
)

// AlterPartitionReassignments: v0-1 (KIP-455).
//
//   - v1: whether the number of replicas may change (KIP-860)
//
// Null replicas cancel a reassignment, or fail with NO_REASSIGNMENT_IN_PROGRESS (85).
func (s *Server) alterPartitionReassignments(c *call) response {
	req, _ := c.req.(*kmsg.AlterPartitionAssignmentsRequest)
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.Version, resp.Topics = req.Version, []kmsg.AlterPartitionAssignmentsResponseTopic{}
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	resp.ErrorCode = c.authorizeCluster()
	code := resp.ErrorCode
	var results []partitionResult
	if code == codeNone {
		results = s.reassign(c.ctx, req)
	}
	for _, t := range req.Topics {
		rt := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		rt.Topic, rt.Partitions = t.Topic, []kmsg.AlterPartitionAssignmentsResponseTopicPartition{}
		for _, p := range t.Partitions {
			rp := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			rp.Partition = p.Partition
			if rp.ErrorCode = resp.ErrorCode; rp.ErrorCode == codeNone {
				rp.ErrorCode, rp.ErrorMessage, results = results[0].code, results[0].message, results[1:]
			}
			c.audit(access.Topic, t.Topic, rp.ErrorCode, "partition", p.Partition, "replicas", p.Replicas)
			code = firstError(code, rp.ErrorCode)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return response{resp: resp, code: code}
}

func (s *Server) reassign(ctx context.Context, req *kmsg.AlterPartitionAssignmentsRequest) []partitionResult {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout(req.TimeoutMillis))
	defer cancel()
	var names []tiers.TopicPartition
	var targets [][]tiers.NodeID
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			names, targets = append(names, tiers.TopicPartition{Topic: t.Topic, Partition: p.Partition}), append(targets, nodeIDs(p.Replicas))
		}
	}
	return s.changePartitions(ctx, "reassign", names, nil, func(i int, p control.Partition) partitionResult {
		switch target, factor := targets[i], cmp.Or(len(p.Placement.Target), len(replicasOf(p))); {
		case target == nil && len(p.Placement.Target) == 0:
			return failedWith(codeNoReassignment, "No reassignment is in progress.")
		case s.member == nil && slices.Equal(target, replicasOf(p)):
			return partitionResult{}
		case s.member == nil:
			return failedWith(codeInvalidAssignment, "A reassignment needs a cluster, and this is a single node.")
		case target != nil && len(target) != factor && !req.AllowReplicationFactorChange:
			return failedWith(kerr.InvalidReplicationFactor.Code, fmt.Sprintf("The request does not allow the replication factor to change from %d to %d.", factor, len(target)))
		default:
			t, _ := s.dir.Topic(names[i].Topic)
			return partitionResult{rule: s.member.Reassign(ctx, tiers.PartitionID{Topic: t.ID, Index: p.Index}, target)}
		}
	})
}
