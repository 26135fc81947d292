package e2e

import (
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// distantMachine has default settings, and 30 ms are added to each of its S3 requests.
func distantMachine(b *testing.B) (*machine, *faultproxy.Proxy) {
	b.Helper()
	bucket := s3srv.StartOwn(b).Bucket(b)
	proxy := faultproxy.New(b, bucket.Endpoint)
	proxy.Add(faultproxy.Rule{Action: faultproxy.Delay, Latency: 30 * time.Millisecond, Times: -1})
	bucket.Endpoint = proxy.URL
	return newMachine(b, bucket, "s3", "", ""), proxy
}

// load runs default franz-go producers with keyed, incompressible 1 KiB records until during
// returns. rate is records per second and producer, or 0 for no limit. It returns the sorted latencies.
func load(b *testing.B, addr string, producers, rate int, during func()) (latencies []time.Duration) {
	b.Helper()
	values := make([]byte, 16<<20)
	rand.Read(values)
	var mu sync.Mutex
	var all sync.WaitGroup
	var stop atomic.Bool
	acknowledged := func(r *kgo.Record, err error) {
		mu.Lock()
		defer mu.Unlock()
		if latencies = append(latencies, time.Since(r.Timestamp)); err != nil {
			b.Error(err)
		}
	}
	for range producers {
		all.Go(func() {
			cl, _ := kgo.NewClient(kgo.SeedBrokers(addr))
			defer cl.Close()
			for i, began := 0, time.Now(); !stop.Load(); i++ {
				if rate > 0 {
					time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(rate))))
				}
				record := values[i<<10%len(values):][:1024]
				cl.Produce(b.Context(), &kgo.Record{Topic: "load", Key: record[:8], Value: record[8:]}, acknowledged)
			}
			cl.Flush(b.Context())
		})
	}
	during()
	stop.Store(true)
	all.Wait()
	slices.Sort(latencies)
	return latencies
}

// Measured on two idle cores with -benchtime 1x: at 5,000 records/s, p50 and p99 are 114 and 203 ms
// for 4 partitions, 116 and 184 for 64, and 120 and 181 for 1,000. At 100 records/s they are 106 and
// 141. Eight unlimited producers reach 111 MiB/s, with 2.8 and 5.4 s.
func BenchmarkObjectFirstProduce(b *testing.B) {
	for _, c := range []struct{ partitions, producers, rate int }{{64, 1, 9}, {64, 1, 100}, {4, 1, 5000}, {64, 1, 5000}, {1000, 1, 5000}, {64, 1, 0}, {64, 8, 0}} {
		b.Run(fmt.Sprintf("partitions=%d/producers=%d/rate=%d", c.partitions, c.producers, c.rate), func(b *testing.B) {
			m, proxy := distantMachine(b)
			createTopic(b, m.Kafka, "load", int32(c.partitions), map[string]string{"diskless.enable": "true"})
			load(b, m.Kafka, 1, 5000, func() { time.Sleep(2 * time.Second) })
			puts, began := proxy.Count()[faultproxy.Put], time.Now()
			latencies := load(b, m.Kafka, c.producers, c.rate, func() { time.Sleep(8 * time.Second) })
			seconds := time.Since(began).Seconds()
			b.ReportMetric(float64(len(latencies))/1024/seconds, "MiB/s")
			b.ReportMetric(float64(latencies[len(latencies)/2].Milliseconds()), "p50-ms")
			b.ReportMetric(float64(latencies[len(latencies)*99/100].Milliseconds()), "p99-ms")
			b.ReportMetric(float64(proxy.Count()[faultproxy.Put]-puts)/seconds, "PUTs/s")
		})
	}
}

// BenchmarkSwitchStall reports the longest produce latency while 64 partitions are switched.
//
// Measured on two idle cores with -benchtime 1x: switching 64 partitions at 5,000 records/s takes 3.3
// s, with a produce latency of at most 472 ms.
func BenchmarkSwitchStall(b *testing.B) {
	m, _ := distantMachine(b)
	createTopic(b, m.Kafka, "load", 64, nil)
	latencies := load(b, m.Kafka, 1, 5000, func() {
		time.Sleep(2 * time.Second)
		began := time.Now()
		m.run("topic", "switch", "load", "--wait")
		b.ReportMetric(time.Since(began).Seconds(), "switch-s")
		time.Sleep(time.Second)
	})
	b.ReportMetric(float64(latencies[len(latencies)-1].Milliseconds()), "stall-ms")
}
