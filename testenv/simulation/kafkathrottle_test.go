package simulation

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestBrokerRatesSetTheClusterThrottle(t *testing.T) {
	const name = "follower.replication.throttled.rate"
	threeNodes(t, nil, func(w *world, a, b, _ *machine) {
		alter := func(op kmsg.IncrementalAlterConfigOp, value *string) {
			resp := ask[*kmsg.IncrementalAlterConfigsResponse](a, &kmsg.IncrementalAlterConfigsRequest{
				Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
					ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1",
					Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: value}},
				}},
			})
			w.must(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
		}
		rate := func() any {
			resp := ask[*kmsg.DescribeConfigsResponse](b, &kmsg.DescribeConfigsRequest{
				Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{
					ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "2", ConfigNames: []string{name},
				}},
			})
			if configs := resp.Resources[0].Configs; len(configs) > 0 {
				return *configs[0].Value
			}
			return "none"
		}
		alter(kmsg.IncrementalAlterConfigOpSet, new("5000"))
		w.awaitEqual("the throttle", rate, "5000")
		alter(kmsg.IncrementalAlterConfigOpDelete, nil)
		w.awaitEqual("the end of the throttle", rate, "none")
	})
}
