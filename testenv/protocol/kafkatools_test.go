package protocol

import (
	"bytes"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestAnyReplicationAcceptsMinInSyncReplicas(t *testing.T) {
	c := testenv.Config()
	c.Topics.AcceptAnyReplication = true
	n, err := testenv.Open(t, c, mem.New(), memory.New())
	if err != nil {
		t.Fatal(err)
	}
	cl := drive.Client(t, n, kgo.RecordRetries(1))
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 3, map[string]*string{"min.insync.replicas": new("2")}, "t"); err != nil {
		t.Fatal(err)
	}
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Errorf("produce with acks=all: %v", err)
	}
}

func TestInternalTopicsAreNotAutoCreated(t *testing.T) {
	cl, unknown := drive.Client(t, testenv.Start(t)), kerr.UnknownTopicOrPartition.Code
	for topic, want := range map[string]int16{"__consumer_offsets": unknown, "__transaction_state": unknown, "__share_group_state": unknown, "__mine": 0} {
		req := kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
		if resp, err := req.RequestWith(t.Context(), cl); err != nil || resp.Topics[0].ErrorCode != want {
			t.Errorf("%s: %+v, %v, want code %d", topic, resp, err, want)
		}
	}
}

func TestCompressionTypeIsApplied(t *testing.T) {
	n := testenv.Start(t)
	ctx, cancel := n.Context()
	defer cancel()
	value := bytes.Repeat([]byte("compressible "), 10_000)
	for want, topic := range []string{"uncompressed", "gzip", "snappy", "lz4", "zstd"} {
		n.CreateTopic(topic, 1, map[string]string{"compression.type": topic})
		consumer := drive.Client(t, n, kgo.ConsumeTopics(topic))
		for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
			producer := drive.Client(t, n, kgo.ProducerBatchCompression(codec))
			if err := producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			got := consumer.PollFetches(ctx).Records()
			if len(got) != 1 || !bytes.Equal(got[0].Value, value) || int(got[0].Attrs.CompressionType()) != want {
				t.Fatalf("%s: the record produced with %v did not come back in the topic's codec", topic, codec)
			}
		}
	}
	n.CreateTopic("limited", 1, map[string]string{"strandline.max.decompressed.batch.bytes": "100000"})
	err := drive.Client(t, n).ProduceSync(ctx, &kgo.Record{Topic: "limited", Value: value}).FirstErr()
	if !errors.Is(err, kerr.MessageTooLarge) {
		t.Errorf("above the decompressed size limit: %v", err)
	}
}
