package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

// DescribeCluster: v0-2 (KIP-700).
//
//   - v1: endpoint type (KIP-919): only brokers are supported; controllers fail with
//     MISMATCHED_ENDPOINT_TYPE (114), and other types with UNSUPPORTED_ENDPOINT_TYPE (115)
//   - v2: offline nodes, on request (KIP-1073)
func (s *Server) describeCluster(c *call) response {
	req, _ := c.req.(*kmsg.DescribeClusterRequest)
	resp := kmsg.NewPtrDescribeClusterResponse()
	resp.Version = req.Version
	node := s.dir.Node()
	resp.ClusterID, resp.ControllerID, resp.Brokers = node.Cluster, int32(node.ID), []kmsg.DescribeClusterResponseBroker{}
	if req.Version >= 1 && req.EndpointType != brokerEndpoint {
		resp.ErrorCode, resp.ErrorMessage = codeMismatchedEndpoint, new("The request asks for controller endpoints, but was sent to a broker endpoint.")
		if req.EndpointType != controllerEndpoint {
			resp.ErrorCode, resp.ErrorMessage = codeUnsupportedEndpoint, new("The endpoint type must be broker (1) or controller (2).")
		}
		return response{resp: resp, code: resp.ErrorCode}
	}
	for _, n := range s.places(c.conn.listener) {
		b := kmsg.NewDescribeClusterResponseBroker()
		b.NodeID, b.Host, b.Port, b.Rack = int32(n.id), n.host, n.port, n.rack
		resp.Brokers = append(resp.Brokers, b)
	}
	if req.Version >= 2 && req.IncludeFencedBrokers {
		resp.Brokers = append(resp.Brokers, s.offlineNodes()...)
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.operations(access.Cluster, access.ClusterName)
	}
	return response{resp: resp}
}

// offlineNodes returns the offline nodes, which have no address.
func (s *Server) offlineNodes() []kmsg.DescribeClusterResponseBroker {
	var out []kmsg.DescribeClusterResponseBroker
	for _, n := range s.dir.Nodes() {
		if n.ID == s.dir.Node().ID || !n.Away() {
			continue
		}
		b := kmsg.NewDescribeClusterResponseBroker()
		b.NodeID, b.Port, b.Rack, b.IsFenced = int32(n.ID), -1, rackOf(n.Rack), true
		out = append(out, b)
	}
	return out
}

// The types of endpoints.
const (
	brokerEndpoint     int8 = 1
	controllerEndpoint int8 = 2
)
