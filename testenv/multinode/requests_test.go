package multinode

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/faultproxy"
)

// BenchmarkClusterRequests counts the bucket requests per second of three nodes with default settings,
// while one producer spreads 1 KiB records over an object-first topic. The bucket answers after 30 ms.
func BenchmarkClusterRequests(b *testing.B) {
	const partitions, duration = 6, 8 * time.Second
	r := newRig(b, "STRANDLINE_CLUSTER_LEASE=20s")
	r.start(1, 2, 3)
	r.create("t", slices.Repeat(spread(), partitions/3), "diskless.enable=true")
	r.await("t", healthy)
	r.s3.Add(faultproxy.Rule{Action: faultproxy.Delay, Latency: 30 * time.Millisecond, Times: -1})
	c, value := r.client(), []byte(randomValues(1)[0])
	for _, rate := range []int{0, 30, 3000} {
		before, began := r.s3.Count(), time.Now()
		for sent := 0; time.Since(began) < duration; time.Sleep(time.Millisecond) {
			for ; float64(sent) < time.Since(began).Seconds()*float64(rate); sent++ {
				record := &kgo.Record{Topic: "t", Partition: int32(sent % partitions), Value: value}
				c.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
					if err != nil {
						b.Error(err)
					}
				})
			}
		}
		for class, n := range r.s3.Count() {
			b.ReportMetric(float64(n-before[class])/duration.Seconds(), fmt.Sprintf("rate=%d/%s/s", rate, class))
		}
		r.must(c.Flush(r.ctx()))
	}
}
