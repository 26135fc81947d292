package multinode

import (
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/control"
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

// throttle forwards the connections to upstream. Their responses share a number of bytes per second.
func throttle(b *testing.B, upstream string, rate int) (address string) {
	b.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { ln.Close() })
	var link sync.Mutex
	forward := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", upstream)
		if err != nil {
			return
		}
		defer server.Close()
		go func() { io.Copy(server, client); server.Close() }()
		for buf := make([]byte, 16<<10); err == nil; {
			var n int
			n, err = server.Read(buf)
			link.Lock()
			time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
			link.Unlock()
			client.Write(buf[:n])
		}
	}
	go func() {
		for client, err := ln.Accept(); err == nil; client, err = ln.Accept() {
			go forward(client)
		}
	}()
	return ln.Addr().String()
}

// BenchmarkCatchUpOverASlowLink measures the acks=all writes of one topic while a new replica of another copies 13 MB
// at 0.8 MB/s.
func BenchmarkCatchUpOverASlowLink(b *testing.B) {
	for _, batch := range []int{50_000, 1_000_000} {
		b.Run(fmt.Sprint("batch=", batch), func(b *testing.B) {
			r := newRig(b, stableLease)
			r.must(r.tryStart(1, "STRANDLINE_CLUSTER_ADVERTISED="+throttle(b, r.nodes[1].peer, 800_000)))
			r.start(2)
			r.create("busy", [][]int32{{1, 2}}, "min.insync.replicas=2")
			c := r.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(1<<20))
			write := func(topic string, size int) time.Duration {
				began := time.Now()
				r.must(c.ProduceSync(r.ctx(), &kgo.Record{Topic: topic, Value: make([]byte, size)}).FirstErr())
				return time.Since(began)
			}
			write("busy", 100)
			var writes []time.Duration
			var catchUp time.Duration
			for i := 0; b.Loop(); i++ {
				moving := fmt.Sprint("moving-", i)
				r.create(moving, [][]int32{{1}}, "remote.storage.enable=false", "min.insync.replicas=1")
				for range 13_000_000 / batch {
					write(moving, batch)
				}
				began := time.Now()
				r.must(r.reassign(kadm.NewClient(c), moving, 1, 2))
				behind := func(t control.Topic) bool { return t.Name == moving && len(t.Partitions[0].InSync) < 2 }
				for slices.ContainsFunc(result(r.store.Topics(r.ctx()))(r), behind) {
					writes = append(writes, write("busy", 100))
				}
				catchUp = max(catchUp, time.Since(began))
			}
			slices.Sort(writes)
			b.ReportMetric(float64(writes[len(writes)/2].Milliseconds()), "median-write-ms")
			b.ReportMetric(float64(writes[len(writes)-1].Milliseconds()), "max-write-ms")
			b.ReportMetric(catchUp.Seconds(), "catch-up-s")
		})
	}
}
