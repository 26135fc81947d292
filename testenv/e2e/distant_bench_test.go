package e2e

import (
	"errors"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// remoteOnly returns a node whose topic "bench" exists only in a bucket with the given latency per
// request and 80 MiB/s per connection.
func remoteOnly(b *testing.B, partitions, records int, latency time.Duration) *cold {
	b.Helper()
	bucket := s3srv.Start(b).Bucket(b)
	c := &cold{c: gateway.DefaultConfig()}
	c.c.DataDir, c.c.Bucket, c.c.DrainTimeout = b.TempDir(), bucket.URL("s3", "bench"), 5*time.Minute
	c.c.S3.AccessKey, c.c.S3.SecretKey = bucket.AccessKey, bucket.SecretKey
	c.c.Kafka.Listen, c.c.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
	c.start(b)
	createTopic(b, c.n.KafkaAddr(), "bench", int32(partitions), map[string]string{"strandline.ack": "os"})
	cl := client(b, c.n.KafkaAddr(), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	sent, value := kgo.AbortingFirstErrPromise(cl), make([]byte, 1024)
	for range records {
		cl.Produce(b.Context(), &kgo.Record{Topic: "bench", Value: value}, sent.Promise())
	}
	err := errors.Join(sent.Err(), c.n.Stop(b.Context()))
	c.c.DataDir = b.TempDir()
	if _, failed := gateway.Rebuild(b.Context(), c.c, gateway.RebuildDeps{}); err != nil || failed != nil {
		b.Fatal(err, failed)
	}
	c.start(b) // an empty log reads its last segment's metadata once, which must not stay cached
	c.n.Broker().Settle(b.Context())
	c.stop(b)
	proxy := faultproxy.New(b, bucket.Endpoint)
	bucket.Endpoint = proxy.URL
	c.c.Bucket = bucket.URL("s3", "bench")
	c.start(b)
	b.Cleanup(func() { c.stop(b) })
	c.n.Broker().Settle(b.Context())
	proxy.Add(faultproxy.Rule{Action: faultproxy.Bandwidth, Rate: 80 << 20, Latency: latency, Times: -1})
	return c
}

// BenchmarkDistantPartitions has a default kcat consumer read partitions of 10 kB each.
func BenchmarkDistantPartitions(b *testing.B) {
	if _, err := exec.LookPath("kcat"); err != nil {
		b.Skip(err)
	}
	for _, partitions := range []int{100, 1000} {
		b.Run(fmt.Sprint(partitions), func(b *testing.B) {
			c := remoteOnly(b, partitions, 10*partitions, 100*time.Millisecond)
			b.ResetTimer()
			out, err := exec.CommandContext(b.Context(), "kcat", "-C", "-q", "-e", "-b", c.n.KafkaAddr(), "-t", "bench", "-f", ".").Output()
			if b.StopTimer(); err != nil || len(out) != 10*partitions {
				b.Fatalf("%d records: %v", len(out), err)
			}
		})
	}
}

// BenchmarkDistantConsume compares a consumer of 1 GiB with eight streams of plain ranged GETs.
func BenchmarkDistantConsume(b *testing.B) {
	const records = 1 << 20
	for _, partitions := range []int{1, 8} {
		b.Run(fmt.Sprint(partitions), func(b *testing.B) {
			c := remoteOnly(b, partitions, records, 30*time.Millisecond)
			began := time.Now()
			size := plainGets(b, c, 8)
			plain := time.Since(began)
			consumeAll(b, c.n.KafkaAddr(), records)
			ours := time.Since(began) - plain
			b.ReportMetric(float64(size>>20)/ours.Seconds(), "MiB/s")
			b.ReportMetric(plain.Seconds()/ours.Seconds(), "of-plain")
		})
	}
}

// BenchmarkDistantCreateTopics creates 500 topics with one request.
//
// Measured on two idle cores with -benchtime 1x: 1.3 s for 500 topics.
func BenchmarkDistantCreateTopics(b *testing.B) {
	m, _ := distantMachine(b)
	names := make([]string, 500)
	for i := range names {
		names[i] = fmt.Sprint("topic-", i)
	}
	b.ResetTimer()
	created, err := kadm.NewClient(client(b, m.Kafka)).CreateTopics(b.Context(), 1, 1, nil, names...)
	if b.StopTimer(); err != nil || created.Error() != nil {
		b.Fatal(err, created.Error())
	}
}
