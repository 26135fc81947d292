package gatewaytest_test

import (
	"context"
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/gatewaytest"
)

// .ci/outside also runs this file in a module of its own, so it uses only what users can import.
func TestSwitchedTopicSurvivesTheDisk(t *testing.T) {
	node := gatewaytest.Start(t, gatewaytest.WithBucket("dir:"+t.TempDir()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(node.KafkaAddr()), kgo.AllowAutoTopicCreation(),
		kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	produce := func(topic, value string) {
		t.Helper()
		if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	produce("orders", "a")
	node.Switch("orders")
	produce("orders", "b")
	produce("classic", "only on disk")

	node.LoseDisk()

	client.AddConsumeTopics("orders") // the same client, because the address has not changed
	got := ""
	for len(got) < 2 && ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got += string(r.Value) })
	}
	if got != "ab" {
		t.Errorf("the switched topic has %q", got)
	}
	if classic, err := node.Admin().Topic(ctx, "classic"); err != nil || classic.Detail[0].HighWatermark != 0 {
		t.Errorf("the record that was only on disk survived: %+v, %v", classic, err)
	}
}

func TestFreshPrefixLetsTestsShareABucket(t *testing.T) {
	shared := gatewaytest.WithFreshPrefix("dir:" + t.TempDir())
	gatewaytest.Start(t, shared)
	gatewaytest.Start(t, shared) // fails the test if the prefix is in use
	var c gateway.Config
	gatewaytest.WithFreshPrefix("s3://logs/?region=a")(&c)
	if !regexp.MustCompile(`^s3://logs/test-\w+\?region=a$`).MatchString(c.Bucket) {
		t.Errorf("the bucket is %s", c.Bucket)
	}
}
