package confluent

import (
	"context"
	"fmt"
	"maps"
	"os"
	"testing"
	"time"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
)

const (
	topic      = "confluent-go"
	partitions = 3
	patience   = 4 * time.Minute // for the whole test, which commits each of 5,000 records by itself
)

// client is the settings of every client here, and some of its own.
func client(t *testing.T, own kafka.ConfigMap) *kafka.ConfigMap {
	t.Helper()
	addr := os.Getenv("STRANDLINE_TEST_BROKER")
	if addr == "" {
		t.Fatal("set STRANDLINE_TEST_BROKER to the address of a broker, or run `make clients` at the root of the repository")
	}
	all := kafka.ConfigMap{"bootstrap.servers": addr}
	maps.Copy(all, own)
	return &all
}

// TestConfluent takes confluent-kafka-go from the first topic to the last offset: every
// codec, a group of two consumers by either protocol, and its offsets.
func TestConfluent(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	admin, err := kafka.NewAdminClient(client(t, nil))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	created, err := admin.CreateTopics(ctx, []kafka.TopicSpecification{{Topic: topic, NumPartitions: partitions, ReplicationFactor: 1, Config: map[string]string{"retention.ms": "3600000"}}})
	if err != nil || created[0].Error.Code() != kafka.ErrNoError {
		t.Fatal(err, created)
	}
	want := produceAll(t)
	for group, own := range map[string]kafka.ConfigMap{
		"classic": {"partition.assignment.strategy": "cooperative-sticky"},
		"newer":   {"group.protocol": "consumer"},
	} {
		own["group.id"] = group
		consumeAll(ctx, t, own, want)
		committed(ctx, t, admin, group, len(want))
	}
	deleted, err := admin.DeleteTopics(ctx, []string{topic})
	if err != nil || deleted[0].Error.Code() != kafka.ErrNoError {
		t.Error(err, deleted)
	}
}

// produceAll writes records in every codec and returns their values.
func produceAll(t *testing.T) map[string]bool {
	t.Helper()
	want := make(map[string]bool)
	for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		p, err := kafka.NewProducer(client(t, kafka.ConfigMap{"enable.idempotence": true, "compression.type": codec, "linger.ms": 5}))
		if err != nil {
			t.Fatal(err)
		}
		const records = 500
		delivered := make(chan kafka.Event, records)
		for i := range records {
			value := fmt.Sprintf("%s %d, long enough to be worth compressing", codec, i)
			want[value] = true
			to := kafka.TopicPartition{Topic: new(topic), Partition: kafka.PartitionAny}
			if err := p.Produce(&kafka.Message{TopicPartition: to, Key: []byte(value), Value: []byte(value), Headers: []kafka.Header{{Key: "codec", Value: []byte(codec)}}}, delivered); err != nil {
				t.Fatal(err)
			}
		}
		if left := p.Flush(int(patience.Milliseconds())); left != 0 {
			t.Fatalf("%s: %d records were not acknowledged", codec, left)
		}
		for range records {
			if m, ok := (<-delivered).(*kafka.Message); !ok || m.TopicPartition.Error != nil {
				t.Fatalf("%s: %v", codec, m)
			}
		}
		p.Close()
	}
	return want
}

// consumeAll reads with two members of a group; each record comes once.
func consumeAll(ctx context.Context, t *testing.T, own kafka.ConfigMap, want map[string]bool) {
	t.Helper()
	maps.Copy(own, kafka.ConfigMap{"auto.offset.reset": "earliest", "enable.auto.commit": false, "fetch.wait.max.ms": 100})
	var members []*kafka.Consumer
	for range 2 {
		c, err := kafka.NewConsumer(client(t, own))
		if err == nil {
			err = c.Subscribe(topic, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		members = append(members, c)
	}
	seen := make(map[string]bool)
	for len(seen) < len(want) {
		if ctx.Err() != nil {
			t.Fatalf("%v: %d of %d records after %v", own, len(seen), len(want), patience)
		}
		for _, c := range members {
			m, ok := c.Poll(20).(*kafka.Message)
			if !ok {
				continue
			}
			value := string(m.Value)
			if m.TopicPartition.Error != nil || !want[value] || seen[value] || len(m.Headers) != 1 {
				t.Fatalf("%v: %v with headers %v, seen before: %v", own, m, m.Headers, seen[value])
			}
			seen[value] = true
			if _, err := c.CommitMessage(m); err != nil {
				t.Fatalf("%v: commit: %v", own, err)
			}
		}
	}
	for _, c := range members {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}

// committed wants the group's offsets to add up to the records.
func committed(ctx context.Context, t *testing.T, admin *kafka.AdminClient, group string, want int) {
	t.Helper()
	req := kafka.ConsumerGroupTopicPartitions{Group: group}
	for p := range int32(partitions) {
		req.Partitions = append(req.Partitions, kafka.TopicPartition{Topic: new(topic), Partition: p})
	}
	got, err := admin.ListConsumerGroupOffsets(ctx, []kafka.ConsumerGroupTopicPartitions{req})
	if err != nil {
		t.Fatal(err)
	}
	sum := 0
	for _, p := range got.ConsumerGroupsTopicPartitions[0].Partitions {
		sum += int(p.Offset)
	}
	if sum != want {
		t.Errorf("group %s has committed %d of %d records", group, sum, want)
	}
}
