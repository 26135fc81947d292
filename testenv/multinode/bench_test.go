package multinode

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// BenchmarkFailover measures the time from a fault until every partition that the node led has
// acknowledged a new record, with a 3 s lease. Each iteration takes the next node.
func BenchmarkFailover(b *testing.B) {
	for _, partitions := range []int{3, 3000} {
		b.Run(fmt.Sprint("partitions=", partitions), func(b *testing.B) {
			r := newRig(b)
			r.direct = true
			r.start(1, 2, 3)
			r.create("t", slices.Repeat(spread(), partitions/3), "min.insync.replicas=2")
			c := r.client()
			timed := func(id int32, fault func()) float64 {
				write := func() {
					var records []*kgo.Record
					for p := id - 1; int(p) < partitions; p += 3 {
						records = append(records, &kgo.Record{Topic: "t", Partition: p})
					}
					r.must(c.ProduceSync(r.ctx(), records...).FirstErr())
				}
				r.await("t", healthy)
				write()
				began := time.Now()
				fault()
				write()
				return float64(time.Since(began).Milliseconds())
			}
			var kills, drains []float64
			for id := int32(1); b.Loop(); id = id%3 + 1 {
				kills = append(kills, timed(id, r.nodes[id].Kill))
				r.start(id)
				drains = append(drains, timed(id, func() { result(r.admin(id).Drain(r.ctx(), id))(r) }))
				result(r.admin(id).Undrain(r.ctx(), id))(r)
			}
			b.Logf("milliseconds after each kill %v, and after each drain %v", kills, drains)
			b.ReportMetric(slices.Max(kills), "max-kill-ms")
			b.ReportMetric(slices.Max(drains), "max-drain-ms")
		})
	}
}
