package cluster

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// pair is two nodes on real files, of which the first leads the only partition; nothing
// is copied to a bucket.
func pair(b *testing.B, settings map[string]string) *Cluster {
	b.Helper()
	c := Start(b, Options{Nodes: 2, Dir: b.TempDir(), Lag: time.Minute})
	all := map[string]string{"remote.storage.enable": "false"}
	maps.Copy(all, settings)
	c.CreateTopic("r", 1, all)
	return c
}

// feed writes records of 1 KiB through a Kafka client, at a rate (0: as fast as it
// goes) and until n are written.
func (c *Cluster) feed(perSecond, n int) {
	c.t.Helper()
	client := c.Client(kgo.DefaultProduceTopic("r"), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(50_000), kgo.ProducerBatchMaxBytes(1_000_000))
	value := make([]byte, 1024)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	began := time.Now()
	for sent := 0; sent < n; {
		due := n
		if perSecond > 0 {
			<-tick.C
			due = min(n, int(time.Since(began).Seconds()*float64(perSecond)))
		}
		for ; sent < due; sent++ {
			client.Produce(c.t.Context(), &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
				if err != nil {
					c.t.Error(err)
				}
			})
		}
	}
	c.must(client.Flush(c.t.Context()))
}

// lags notes, every few milliseconds, how long the follower takes to come to where the
// leader is then.
func lags(ctx context.Context, leader, follower *partition.Owner) (out []time.Duration) {
	type mark struct {
		at  time.Time
		end tiers.Offset
	}
	var open []mark
	news := make(chan struct{}, 1)
	defer follower.Subscribe(news)()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			if end := leader.View().LogEnd; len(open) == 0 || open[len(open)-1].end < end {
				open = append(open, mark{now, end})
			}
		case <-news:
		case <-ctx.Done():
			return out
		}
		has, now := follower.View().LogEnd, time.Now()
		for len(open) > 0 && open[0].end <= has {
			out, open = append(out, now.Sub(open[0].at)), open[1:]
		}
	}
}

// BenchmarkFollowerLag: the leader takes 50 MiB of records of 1 KiB every second, for ten
// seconds, and the follower keeps up.
//
// Measured on two idle cores with -benchtime 1x: at 50 MiB/s, p50, p99 and the maximum are 0.6, 2.6
// and 25 ms with fsync, and 0.5, 2.8 and 23 ms with interval. 1,000 idle partitions do not change the
// median.
func BenchmarkFollowerLag(b *testing.B) {
	for _, ack := range []string{"fsync", "interval"} {
		b.Run(ack, func(b *testing.B) {
			for b.Loop() {
				c := pair(b, map[string]string{"strandline.ack": ack})
				_, leader := c.Leader("r", 0)
				var follower *partition.Owner
				c.await("the follower to be there", func() bool {
					var err error
					follower, err = c.Node(2).Owner("r", 0)
					return err == nil
				})
				ctx, cancel := context.WithCancel(b.Context())
				found := make(chan []time.Duration)
				go func() { found <- lags(ctx, leader, follower) }()
				c.feed(50<<10, 500<<10)
				cancel()
				all := <-found
				slices.Sort(all)
				ms := func(share float64) float64 { return float64(all[int(share*float64(len(all)-1))].Microseconds()) / 1000 }
				b.ReportMetric(ms(0.5), "ms-p50")
				b.ReportMetric(ms(0.99), "ms-p99")
				b.ReportMetric(ms(1), "ms-max")
			}
		})
	}
}

// BenchmarkCatchUp: a follower that has lost its disk takes over 1 GiB from its leader.
//
// Measured on two idle cores with -benchtime 1x: 604 MiB/s with fsync, and 1,174 with interval.
func BenchmarkCatchUp(b *testing.B) {
	const records = 1 << 20
	for _, ack := range []string{"fsync", "interval"} {
		b.Run(ack, func(b *testing.B) {
			for b.Loop() {
				c := pair(b, map[string]string{"strandline.ack": ack})
				c.Stop(2)
				c.Wipe(2)
				c.feed(0, records)
				began := time.Now()
				c.Start(2)
				c.await("the follower to have everything", func() bool {
					o, err := c.Node(2).Owner("r", 0)
					return err == nil && o.View().LogEnd == records
				})
				b.ReportMetric(1024/time.Since(began).Seconds(), "MiB/s")
			}
		})
	}
}
