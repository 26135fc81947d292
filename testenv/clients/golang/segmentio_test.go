package golang

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
)

const topic = "segmentio"

func broker(t *testing.T) string {
	t.Helper()
	addr := os.Getenv("STRANDLINE_TEST_BROKER")
	if addr == "" {
		t.Fatal("set STRANDLINE_TEST_BROKER to the address of a broker, or run `make clients` at the root of the repository")
	}
	return addr
}

// TestSegmentio takes kafka-go of segmentio from the first topic to the last
// offset: every codec, a group of two readers, its offsets, and their end.
func TestSegmentio(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	addr := broker(t)
	cl := &kafka.Client{Addr: kafka.TCP(addr), Timeout: 10 * time.Second}
	created, err := cl.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic: topic, NumPartitions: 3, ReplicationFactor: 1,
		ConfigEntries: []kafka.ConfigEntry{{ConfigName: "retention.ms", ConfigValue: "3600000"}},
	}}})
	if err = errors.Join(err, created.Errors[topic]); err != nil {
		t.Fatal(err)
	}
	want := produceAll(ctx, t, addr)
	consumeAll(ctx, t, addr, want)
	committed(ctx, t, cl, int64(len(want)))
	deleted, err := cl.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{topic}})
	if err = errors.Join(err, deleted.Errors[topic]); err != nil {
		t.Fatal(err)
	}
}

// produceAll writes records in every codec and returns their values.
func produceAll(ctx context.Context, t *testing.T, addr string) map[string]bool {
	t.Helper()
	want := make(map[string]bool)
	for _, codec := range []kafka.Compression{0, kafka.Gzip, kafka.Snappy, kafka.Lz4, kafka.Zstd} {
		w := &kafka.Writer{Addr: kafka.TCP(addr), Topic: topic, RequiredAcks: kafka.RequireAll, Compression: codec, BatchTimeout: 5 * time.Millisecond}
		records := make([]kafka.Message, 500)
		for i := range records {
			value := fmt.Sprintf("%s %d, long enough to be worth compressing", codec, i)
			want[value] = true
			records[i] = kafka.Message{Key: fmt.Appendf(nil, "%d", i), Value: []byte(value), Headers: []kafka.Header{{Key: "codec", Value: []byte(codec.String())}}}
		}
		if err := w.WriteMessages(ctx, records...); err != nil {
			t.Fatalf("%s: %v", codec, err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return want
}

// consumeAll reads with two members of a group; each record comes once.
func consumeAll(ctx context.Context, t *testing.T, addr string, want map[string]bool) {
	t.Helper()
	ctx, done := context.WithCancel(ctx)
	defer done()
	got := make(chan kafka.Message)
	ended := make(chan error)
	for range 2 {
		r := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{addr}, GroupID: "segmentio", Topic: topic, MaxWait: 100 * time.Millisecond, StartOffset: kafka.FirstOffset})
		go func() {
			for {
				m, err := r.FetchMessage(ctx)
				if err != nil {
					ended <- r.Close()
					return
				}
				// A rebalance may take the partition away before the commit: then
				// the other member reads the record again, and commits it.
				_ = r.CommitMessages(ctx, m)
				got <- m
			}
		}()
	}
	seen := make(map[string]bool)
	for len(seen) < len(want) {
		select {
		case m := <-got:
			if !want[string(m.Value)] || len(m.Headers) != 1 {
				t.Fatalf("partition %d, offset %d: %s with headers %v", m.Partition, m.Offset, m.Value, m.Headers)
			}
			seen[string(m.Value)] = true
		case <-ctx.Done():
			t.Fatalf("%d of %d records after a minute", len(seen), len(want))
		}
	}
	done()
	for left := 2; left > 0; {
		select {
		case <-got:
		case err := <-ended:
			left--
			if err != nil {
				t.Error(err)
			}
		}
	}
}

// committed wants the group's offsets to add up to the records, and to be the ends
// of the partitions.
func committed(ctx context.Context, t *testing.T, cl *kafka.Client, want int64) {
	t.Helper()
	offsets, err := cl.OffsetFetch(ctx, &kafka.OffsetFetchRequest{GroupID: "segmentio", Topics: map[string][]int{topic: {0, 1, 2}}})
	if err != nil {
		t.Fatal(err)
	}
	ends, err := cl.ListOffsets(ctx, &kafka.ListOffsetsRequest{Topics: map[string][]kafka.OffsetRequest{topic: {kafka.LastOffsetOf(0), kafka.LastOffsetOf(1), kafka.LastOffsetOf(2)}}})
	if err != nil {
		t.Fatal(err)
	}
	sum, last := int64(0), make(map[int]int64)
	for _, p := range ends.Topics[topic] {
		last[p.Partition] = p.LastOffset
	}
	for _, p := range offsets.Topics[topic] {
		sum += p.CommittedOffset
		if p.CommittedOffset != last[p.Partition] {
			t.Errorf("partition %d: committed %d, the end is %d", p.Partition, p.CommittedOffset, last[p.Partition])
		}
	}
	if sum != want {
		t.Errorf("committed %d of %d records", sum, want)
	}
}

// TestErasedTail reads the log of compacted_test.go, and waits at its end without starting again.
func TestErasedTail(t *testing.T) {
	conn, err := kafka.DialLeader(t.Context(), "tcp", broker(t), "compacted", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var offsets []int64
	config := kafka.ReadBatchConfig{MinBytes: 1, MaxBytes: 1 << 20, MaxWait: 50 * time.Millisecond}
	for range 6 {
		batch := conn.ReadBatchWith(config)
		for m, err := batch.ReadMessage(); err == nil; m, err = batch.ReadMessage() {
			offsets = append(offsets, m.Offset)
		}
		_ = batch.Close()
	}
	if fmt.Sprint(offsets) != "[0 3]" {
		t.Errorf("read the offsets %v, want [0 3]", offsets)
	}
}
