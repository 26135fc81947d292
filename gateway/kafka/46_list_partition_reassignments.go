package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers"
)

// ListPartitionReassignments: v0 (KIP-455). Null topics select all. Partitions that are not moving,
// or do not exist, are omitted.
func (s *Server) listPartitionReassignments(c *call) response {
	req, _ := c.req.(*kmsg.ListPartitionReassignmentsRequest)
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	resp.Version, resp.Topics = c.version, []kmsg.ListPartitionReassignmentsResponseTopic{}
	if resp.ErrorCode = c.authorizeCluster(); resp.ErrorCode != codeNone {
		return response{resp: resp, code: resp.ErrorCode}
	}
	requested := map[tiers.TopicPartition]bool{}
	for _, t := range req.Topics {
		for _, index := range t.Partitions {
			requested[tiers.TopicPartition{Topic: t.Topic, Partition: index}] = true
		}
	}
	except := func(ids, drop []tiers.NodeID) []int32 {
		return numbers(slices.DeleteFunc(slices.Clone(ids), func(id tiers.NodeID) bool { return slices.Contains(drop, id) }))
	}
	for _, t := range s.dir.Topics() {
		rt := kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Name}
		for _, p := range t.Partitions {
			if move := p.Placement; len(move.Target) > 0 && (req.Topics == nil || requested[tiers.TopicPartition{Topic: t.Name, Partition: p.Index}]) {
				rt.Partitions = append(rt.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{
					Partition: p.Index, Replicas: numbers(p.Replicas), AddingReplicas: except(move.Target, move.Original), RemovingReplicas: except(p.Replicas, move.Target),
				})
			}
		}
		if len(rt.Partitions) > 0 {
			resp.Topics = append(resp.Topics, rt)
		}
	}
	return response{resp: resp}
}
