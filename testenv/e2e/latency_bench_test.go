package e2e

import (
	"crypto/rand"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/testenv/s3srv"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// putTime returns the median latency of a plain PUT of 1 KiB.
func putTime(b *testing.B, bucket s3srv.Bucket) time.Duration {
	b.Helper()
	c, _, err := s3wire.ParseURL(bucket.URL(s3wire.DriverS3, "probe"))
	if err != nil {
		b.Fatal(err)
	}
	c.Credentials = s3wire.Credentials{AccessKey: bucket.AccessKey, SecretKey: bucket.SecretKey}
	store, err := s3.Open(b.Context(), c)
	if err != nil {
		b.Fatal(err)
	}
	defer store.Close()
	var took []time.Duration
	for range 21 {
		began := time.Now()
		if _, err := store.Put(b.Context(), rand.Text(), remote.BytesBody(make([]byte, 1024)), remote.PutOptions{}); err != nil {
			b.Fatal(err)
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took[len(took)/2]
}

// synchronous sends one record of 1 KiB at a time, and returns the sorted latencies.
func synchronous(b *testing.B, addr string, d time.Duration) (latencies []time.Duration) {
	b.Helper()
	cl, _ := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic("load"), kgo.ProducerLinger(0))
	defer cl.Close()
	value := make([]byte, 1024)
	rand.Read(value)
	for start := time.Now(); time.Since(start) < d; {
		began := time.Now()
		if err := cl.ProduceSync(b.Context(), &kgo.Record{Value: value}).FirstErr(); err != nil {
			b.Fatal(err)
		}
		latencies = append(latencies, time.Since(began))
	}
	slices.Sort(latencies)
	return latencies
}

// BenchmarkObjectFirstLatency measures produce latency on MinIO behind 30 ms, also as a multiple of one
// plain PUT. It needs minio on PATH.
//
// Measured on two idle cores with -benchtime 1x: a plain PUT takes 34 ms. p50 and p99 are 76 and 199
// ms for one synchronous client, 186 and 443 at 9 records/s, and 110 and 142 at 1,000. The last become
// 71 and 100 with diskless.ack=commit, and 111 and 180 if 2% of the requests take 400 ms.
func BenchmarkObjectFirstLatency(b *testing.B) {
	steady := faultproxy.Rule{Action: faultproxy.Delay, Latency: 30 * time.Millisecond, Times: -1}
	for _, c := range []struct {
		name, config string
		rate         int // records per second, or 0 for one synchronous client
		profile      faultproxy.Rule
		lasts        time.Duration
	}{
		{"synchronous", "", 0, steady, 8 * time.Second},
		{"rate=9", "", 9, steady, 8 * time.Second},
		{"rate=1000", "", 1000, steady, 8 * time.Second},
		{"rate=1000/ack=commit", "diskless: {ack: commit}", 1000, steady, 8 * time.Second},
		{"rate=1000/long-tail", "", 1000, faultproxy.LongTail(steady.Latency), 30 * time.Second},
	} {
		b.Run(c.name, func(b *testing.B) {
			bucket := s3srv.StartProduct(b, s3srv.MinIO).Bucket(b)
			proxy := faultproxy.New(b, bucket.Endpoint)
			proxy.Add(c.profile)
			bucket.Endpoint = proxy.URL
			m := newMachine(b, bucket, "s3", "", c.config)
			createTopic(b, m.Kafka, "load", 4, map[string]string{"diskless.enable": "true"})
			load(b, m.Kafka, 1, 1000, func() { time.Sleep(2 * time.Second) })
			put := putTime(b, bucket)
			before, began := len(proxy.Seen()), time.Now()
			var latencies []time.Duration
			if c.rate == 0 {
				latencies = synchronous(b, m.Kafka, c.lasts)
			} else {
				latencies = load(b, m.Kafka, 1, c.rate, func() { time.Sleep(c.lasts) })
			}
			p50 := latencies[len(latencies)/2]
			b.ReportMetric(float64(len(proxy.Seen())-before)/time.Since(began).Seconds(), "requests/s")
			b.ReportMetric(float64(put.Milliseconds()), "PUT-ms")
			b.ReportMetric(float64(p50.Milliseconds()), "p50-ms")
			b.ReportMetric(float64(p50)/float64(put), "p50-PUTs")
			b.ReportMetric(float64(latencies[len(latencies)*99/100].Milliseconds()), "p99-ms")
		})
	}
}
