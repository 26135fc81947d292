package compat

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// alterQuota sets a quota of an entity such as "user=ana client-id", where a type without a name is the
// default. A negative limit removes the quota.
func alterQuota(entity, key string, limit float64) func(*peer) string {
	return func(p *peer) string {
		entry := kmsg.AlterClientQuotasRequestEntry{
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: limit, Remove: limit < 0}},
		}
		for part := range strings.FieldsSeq(entity) {
			e := kmsg.AlterClientQuotasRequestEntryEntity{Type: part}
			if kind, name, named := strings.Cut(part, "="); named {
				e.Type, e.Name = kind, &name
			}
			entry.Entity = append(entry.Entity, e)
		}
		req := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
		code := roundTrip[*kmsg.AlterClientQuotasResponse](p, req).Entries[0].ErrorCode
		if code == 0 {
			<-time.After(500 * time.Millisecond) // Kafka's broker learns of the change later, and gives no sign
		}
		return name(code)
	}
}

// describeQuotas takes components such as "user=ana", "user" for the default, and "user=*" for any.
func describeQuotas(filter string, strict bool) func(*peer) string {
	return func(p *peer) string {
		req := &kmsg.DescribeClientQuotasRequest{Strict: strict}
		for part := range strings.FieldsSeq(filter) {
			kind, match, _ := strings.Cut(part, "=")
			c := kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, Match: &match}
			if matchType := slices.Index([]string{"", "*"}, match); matchType >= 0 {
				c.MatchType, c.Match = kmsg.QuotasMatchType(matchType+1), nil
			}
			req.Components = append(req.Components, c)
		}
		r := roundTrip[*kmsg.DescribeClientQuotasResponse](p, req)
		var found []string
		for _, e := range r.Entries {
			for _, v := range e.Values {
				found = append(found, fmt.Sprint(v.Key, "=", v.Value))
			}
		}
		slices.Sort(found)
		return orDetail(r.ErrorCode, "%v", found)
	}
}

// throttles sends a request on a new connection, because the broker may mute it.
func throttles(req func() kmsg.Request, describe func(kmsg.Response) string) func(*peer) string {
	return func(p *peer) string {
		fresh := dial(p.TB, p.addr)
		fresh.versions = p.versions
		resp := roundTrip[kmsg.Response](fresh, req())
		millis, _ := resp.(kmsg.ThrottleResponse).Throttle()
		return fmt.Sprintf("%s, throttled: %v", describe(resp), millis > 0)
	}
}

func createUnderQuota(version int16, topic string, validateOnly bool) func(*peer) string {
	return throttles(func() kmsg.Request {
		t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: 2, ReplicationFactor: 1}
		return &kmsg.CreateTopicsRequest{
			Version: version, TimeoutMillis: 10_000, ValidateOnly: validateOnly, Topics: []kmsg.CreateTopicsRequestTopic{t},
		}
	}, func(r kmsg.Response) string { return name(r.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode) })
}

func quotaQuestions() []question {
	const produceRate, fetchRate, mutations = "producer_byte_rate", "consumer_byte_rate", "controller_mutation_rate"
	produce := throttles(func() kmsg.Request {
		partitions := []kmsg.ProduceRequestTopicPartition{{Records: dated(slices.Repeat([]int64{epoch()}, 1000)...)}}
		topics := []kmsg.ProduceRequestTopic{{Topic: "quota", Partitions: partitions}}
		return &kmsg.ProduceRequest{Version: 12, Acks: 1, TimeoutMillis: 10_000, Topics: topics}
	}, func(r kmsg.Response) string { return name(r.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode) })
	fetch := throttles(func() kmsg.Request {
		req, partition := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		req.Version, req.SessionEpoch, partition.PartitionMaxBytes = 12, -1, 1<<20
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "quota", Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		return req
	}, func(r kmsg.Response) string {
		topics := r.(*kmsg.FetchResponse).Topics
		return fmt.Sprint("records: ", len(topics) > 0 && len(topics[0].Partitions[0].RecordBatches) > 0)
	})
	remove := throttles(func() kmsg.Request {
		return &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{"quota"}}
	}, func(r kmsg.Response) string { return name(r.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode) })
	grow := throttles(func() kmsg.Request {
		topics := []kmsg.CreatePartitionsRequestTopic{{Topic: "quota", Count: 3}}
		return &kmsg.CreatePartitionsRequest{Version: 3, TimeoutMillis: 10_000, Topics: topics}
	}, func(r kmsg.Response) string { return name(r.(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode) })
	return []question{
		{"set a mutation quota", alterQuota("client-id=compat", mutations, 0.01)},
		{"create a topic above the burst", createUnderQuota(7, "quota", false)},
		{"create the next topic", createUnderQuota(7, "quota2", false)},
		{"validate the next topic", createUnderQuota(7, "quota2", true)},
		{"create an existing topic above the quota", createUnderQuota(7, "quota", false)},
		{"add partitions above the quota", grow},
		{"delete a topic above the quota", remove},
		{"create a topic above the quota with version 5", createUnderQuota(5, "quota2", false)},
		{"remove the mutation quota", alterQuota("client-id=compat", mutations, -1)},

		{"set a low quota for the client ID", alterQuota("client-id=compat", produceRate, 1000)},
		{"produce above it", produce},
		{"set a high quota for the default user", alterQuota("user", produceRate, 1e9)},
		{"produce under the default user's quota", produce},
		{"set a low quota for the user", alterQuota("user=ANONYMOUS", produceRate, 2000)},
		{"produce under the user's quota", produce},
		{"set a high quota for the user's default client ID", alterQuota("user=ANONYMOUS client-id", produceRate, 2e9)},
		{"produce under that quota", produce},
		{"set a fetch quota", alterQuota("user=ANONYMOUS", fetchRate, 1000)},
		{"fetch a batch above the quota", fetch},
		{"fetch again on a new connection", fetch},

		{"describe all quotas", describeQuotas("", false)},
		{"describe with an empty strict filter", describeQuotas("", true)},
		{"describe a user's quotas", describeQuotas("user=ANONYMOUS", false)},
		{"describe them strictly", describeQuotas("user=ANONYMOUS", true)},
		{"describe the default user", describeQuotas("user", false)},
		{"describe any user", describeQuotas("user=*", true)},
		{"describe an unknown entity type", describeQuotas("group=a", false)},
		{"describe a repeated entity type", describeQuotas("user=a user=b", false)},
		{"describe an IP address and a user", describeQuotas("ip=* user=a", false)},

		{"a quota of 0", alterQuota("user=a", produceRate, 0)},
		{"a fractional byte rate", alterQuota("user=a", produceRate, 1.5)},
		{"a fractional request quota", alterQuota("user=a", "request_percentage", 1.5)},
		{"an unknown quota", alterQuota("user=a", "speed", 1)},
		{"remove an unknown quota", alterQuota("user=a", "speed", -1)},
		{"a quota without an entity", alterQuota("", produceRate, 1)},
		{"a quota for an empty name", alterQuota("user=", produceRate, 1)},
		{"a quota for an unknown entity type", alterQuota("group=a", produceRate, 1)},
		{"a quota for an IP address", alterQuota("ip=10.0.0.1", "connection_creation_rate", 1)},
		{"a quota for reads from the bucket", alterQuota("user=a", "bucket_read_byte_rate", 1)},
	}
}
