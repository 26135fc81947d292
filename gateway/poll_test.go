package gateway

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// TestPollsAndKafkaClients: what Kafka clients write is polled over HTTP, compressed or
// not, and the other way round; the progress of a group is one for both, and survives a
// restart.
func TestPollsAndKafkaClients(t *testing.T) {
	c := testConfig(t)
	n := startNode(t, c, Deps{})
	cl := kafkaClient(t, n, kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	var rs []*kgo.Record
	for i := range 50 {
		rs = append(rs, &kgo.Record{Value: fmt.Append(nil, i), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte{0xff}}}})
	}
	if err := cl.ProduceSync(t.Context(), rs...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	req := client.Poll{Group: "g", Count: 30, AutoCommit: true}
	poll := func(from, next int64) client.Polled {
		t.Helper()
		got, err := adminClient(t, n).Poll(t.Context(), "orders", 0, req)
		if err != nil || got.From != from || got.Next != next || len(got.Records) != int(next-from) {
			t.Fatalf("%+v, %v, want [%d,%d)", got, err, from, next)
		}
		return got
	}
	got := poll(0, 30)
	for i, rec := range got.Records {
		if string(rec.Value) != fmt.Sprint(i) || rec.Key != nil || len(rec.Headers) != 1 || rec.Headers[0].Value[0] != 0xff {
			t.Fatalf("record %d: %+v", i, rec)
		}
	}
	committed, err := kadm.NewClient(cl).FetchOffsets(t.Context(), "g")
	if o, ok := committed.Lookup("orders", 0); err != nil || !ok || o.At != 30 || o.LeaderEpoch < 0 {
		t.Fatalf("a Kafka client sees %+v, %v", committed, err)
	}
	back := kadm.Offsets{}
	back.AddOffset("orders", 0, 25, -1)
	if err := kadm.NewClient(cl).CommitAllOffsets(t.Context(), "g", back); err != nil {
		t.Fatal(err)
	}
	poll(25, 50)
	written, err := adminClient(t, n).ProduceTo(t.Context(), "orders", 0, client.Record{Key: []byte("k"), Value: []byte("by HTTP")})
	if err != nil || len(written) != 1 || written[0].Offset != 50 {
		t.Fatal(written, err)
	}
	reader := kafkaClient(t, n, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().At(50)}}))
	if r := reader.PollRecords(t.Context(), 1).Records(); len(r) != 1 || string(r[0].Value) != "by HTTP" || string(r[0].Key) != "k" || r[0].Offset != 50 {
		t.Fatalf("a Kafka client got %+v", r)
	}
	stopNode(t, n)
	n = startNode(t, c, Deps{})
	poll(50, 51)
}
