package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// ListPartitionReassignments: v0 (KIP-455). There are none: replicas stay on the nodes
// that a partition began with. Tools ask before they describe topics.
func (*Server) listPartitionReassignments(c *call) response {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	resp.Version, resp.Topics = c.version, []kmsg.ListPartitionReassignmentsResponseTopic{}
	resp.ErrorCode = c.authorizeCluster()
	return response{resp: resp, code: resp.ErrorCode}
}
