package drive

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Steps returns count timestamps that are one second apart. The last one is an hour old.
func Steps(count int) []int64 {
	out := make([]int64, count)
	last := time.Now().Add(-time.Hour).UnixMilli()
	for i := range out {
		out[i] = last - int64(count-1-i)*1000
	}
	return out
}

// WriteAt produces one record for each timestamp, from an offset on. Each is acknowledged before the next.
func WriteAt(t *testing.T, n *testenv.Node, from int, times ...int64) {
	t.Helper()
	ctx, cancel := n.Context()
	defer cancel()
	cl := Client(t, n, kgo.DefaultProduceTopic("log"))
	for i, ms := range times {
		r := &kgo.Record{Value: fmt.Appendf(nil, "%090d", from+i), Timestamp: time.UnixMilli(ms)}
		if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
			t.Fatalf("record %d: %v", from+i, err)
		}
	}
	cl.Close()
}

// GoodBatch returns a valid batch of n records.
func GoodBatch(t *testing.T, b batch.Builder, n int) []byte {
	t.Helper()
	rs := make([]batch.Record, n)
	for i := range rs {
		rs[i] = batch.Record{Offset: tiers.Offset(i), Timestamp: time.Now().UnixMilli(), Value: []byte("value")}
	}
	raw, err := b.Build(rs)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// ProduceRaw produces one batch as it is, and returns the error code and the base offset.
func ProduceRaw(t *testing.T, cl *kgo.Client, topic string, b []byte) (code int16, base int64) {
	t.Helper()
	p := ProduceResponse(t, cl, topic, b)
	return p.ErrorCode, p.BaseOffset
}

// ProduceResponse produces one batch and returns the node's response.
func ProduceResponse(t *testing.T, cl *kgo.Client, topic string, b []byte) kmsg.ProduceResponseTopicPartition {
	t.Helper()
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 10_000
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Records = b
	d, err := kadm.NewClient(cl).ListTopics(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic, TopicID: d[topic].ID, Partitions: []kmsg.ProduceRequestTopicPartition{rp},
	}}
	resp, err := cl.Broker(1).Request(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}
