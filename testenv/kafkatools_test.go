package testenv_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func kafkaClientOf(t *testing.T, n *testenv.Node, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(n.KafkaAddr()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func TestAnyReplicationAcceptsMinInSyncReplicas(t *testing.T) {
	c := testenv.Config()
	c.Topics.AcceptAnyReplication = true
	n, err := testenv.Open(t, c, mem.New(), memory.New())
	if err != nil {
		t.Fatal(err)
	}
	cl := kafkaClientOf(t, n, kgo.RecordRetries(1))
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 3, map[string]*string{"min.insync.replicas": new("2")}, "t"); err != nil {
		t.Fatal(err)
	}
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Errorf("produce with acks=all: %v", err)
	}
}

func TestInternalTopicsAreNotAutoCreated(t *testing.T) {
	cl, unknown := kafkaClientOf(t, testenv.Start(t)), kerr.UnknownTopicOrPartition.Code
	for topic, want := range map[string]int16{"__consumer_offsets": unknown, "__transaction_state": unknown, "__share_group_state": unknown, "__mine": 0} {
		req := kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
		if resp, err := req.RequestWith(t.Context(), cl); err != nil || resp.Topics[0].ErrorCode != want {
			t.Errorf("%s: %+v, %v, want code %d", topic, resp, err, want)
		}
	}
}
