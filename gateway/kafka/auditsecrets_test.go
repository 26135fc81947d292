package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/internal/access"
)

func TestAuditHidesThePolicySettingsOfKafkaRequests(t *testing.T) {
	const name, topic = "strandline.compaction.policy.config", kmsg.ConfigResourceTypeTopic
	secret := new(`{"salt":"pepper"}`)
	for _, req := range []kmsg.Request{
		&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: "new", NumPartitions: 1, ReplicationFactor: 1,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: name, Value: secret}},
		}}},
		&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: topic, ResourceName: "known",
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: secret}},
		}}},
		&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: topic, ResourceName: "known",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name + "g", Value: secret}},
		}}},
	} {
		r := newRig(t, Limits{})
		r.node.create(t, "known", 1)
		audit := r.enforce(allowAll()...)
		r.pipe().do(req)
		r.stop()
		if got := audit.String(); strings.Contains(got, "pepper") || !strings.Contains(got, access.Hidden) {
			t.Errorf("%T is logged as %s", req, got)
		}
	}
}
