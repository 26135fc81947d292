package e2e

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/faultproxy"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// BenchmarkEndTxn measures the commit of a transaction on object-first partitions, on MinIO behind
// 30 ms, as a multiple of one plain PUT. It needs minio on PATH.
//
// Measured on two idle cores with -benchtime 1x: the median commit takes 39 ms for one partition and
// 43 ms for 100, or 1.1 and 1.3 times a plain PUT.
func BenchmarkEndTxn(b *testing.B) {
	bucket := s3srv.StartProduct(b, s3srv.MinIO).Bucket(b)
	proxy := faultproxy.New(b, bucket.Endpoint)
	proxy.Add(faultproxy.Rule{Action: faultproxy.Delay, Latency: 30 * time.Millisecond, Times: -1})
	bucket.Endpoint = proxy.URL
	m := newMachine(b, bucket, "s3", "", "")
	createTopic(b, m.Kafka, "load", 100, map[string]string{"diskless.enable": "true"})
	cl, _ := kgo.NewClient(kgo.SeedBrokers(m.Kafka), kgo.DefaultProduceTopic("load"), kgo.TransactionalID("load"),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	for _, partitions := range []int32{1, 100} {
		b.Run(fmt.Sprint("partitions=", partitions), func(b *testing.B) {
			var took []time.Duration
			for range 31 {
				var records []*kgo.Record
				for p := range partitions {
					records = append(records, &kgo.Record{Partition: p, Value: make([]byte, 1024)})
				}
				err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(b.Context(), records...).FirstErr())
				began := time.Now()
				if err = errors.Join(err, cl.EndTransaction(b.Context(), kgo.TryCommit)); err != nil {
					b.Fatal(err)
				}
				took = append(took, time.Since(began))
			}
			slices.Sort(took)
			put, p50 := putTime(b, bucket), took[len(took)/2]
			b.ReportMetric(float64(put.Milliseconds()), "PUT-ms")
			b.ReportMetric(float64(p50.Milliseconds()), "p50-ms")
			b.ReportMetric(float64(p50)/float64(put), "p50-PUTs")
		})
	}
}
