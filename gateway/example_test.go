package gateway_test

import (
	"context"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
)

// This example embeds a node, as a test would. In a test, use t.TempDir and t.Cleanup.
func ExampleStart() {
	check := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "strandline-")
	check(err)
	defer os.RemoveAll(dir)

	c := gateway.DefaultConfig()
	c.DataDir, c.Bucket = dir, "memory:"
	c.Kafka.Listen, c.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0" // free ports
	check(c.Validate())
	node, err := gateway.Start(ctx, c, gateway.Deps{})
	check(err)
	defer func() { check(node.Stop(ctx)) }()

	client, err := kgo.NewClient(kgo.SeedBrokers(node.KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("greetings"))
	check(err)
	defer client.Close()
	check(client.ProduceSync(ctx, &kgo.Record{Topic: "greetings", Value: []byte("hello")}).FirstErr())
	fetches := client.PollRecords(ctx, 1)
	check(fetches.Err())
	fmt.Printf("%s\n", fetches.Records()[0].Value)
	// Output: hello
}
