package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// DescribeClientQuotas: v0-1 (KIP-546). Quotas are not supported, so the result is empty. Kafka's
// tools send this request before they show a user's credentials.
//
//   - v1: flexible
func (*Server) describeClientQuotas(c *call) response {
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	resp.Version, resp.Entries = c.version, []kmsg.DescribeClientQuotasResponseEntry{}
	resp.ErrorCode = c.authorizeCluster()
	return response{resp: resp, code: resp.ErrorCode}
}
