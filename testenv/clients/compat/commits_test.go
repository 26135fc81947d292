package compat

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

// BenchmarkCommits measures transactions per second. Each writes one record of 1 KiB to two of four
// classic partitions.
func BenchmarkCommits(b *testing.B) {
	kafka, ours := startBoth(b, "dir:"+b.TempDir())
	all := []contender{kafka, ours.with("strandline.ack=os"), ours.with("strandline.ack=fsync")}
	lasts := time.Duration(scaled(2000)) * time.Millisecond
	kafka.commitRate(b, "warm-up", 32, 8*lasts)
	table := "| Producers | " + kafka.name + " | `ack=os` | Ratio | `ack=fsync` (default) | Ratio |\n|---|---|---|---|---|---|"
	for _, producers := range []int{1, 32} {
		var rates [3][]float64
		for round := range rounds {
			for i, c := range all {
				rates[i] = append(rates[i], c.commitRate(b, fmt.Sprint("commits-", producers, "-", round, "-", i), producers, lasts))
			}
		}
		theirs, cached, durable := middle(rates[0]), middle(rates[1]), middle(rates[2])
		table += fmt.Sprintf("\n| %d | %.0f | %.0f | %.2f | %.0f | %.2f |", producers, theirs, cached, cached/theirs, durable, durable/theirs)
	}
	b.Log("\n" + table)
}

func (c contender) commitRate(b *testing.B, topic string, producers int, lasts time.Duration) float64 {
	b.Helper()
	ctx, value := b.Context(), make([]byte, 1024)
	transact := func(cl *kgo.Client, first int32) error {
		records := []*kgo.Record{{Partition: first % 4, Value: value}, {Partition: (first + 1) % 4, Value: value}}
		return errors.Join(cl.BeginTransaction(), cl.ProduceSync(ctx, records...).FirstErr(), cl.EndTransaction(ctx, kgo.TryCommit))
	}
	clients := make([]*kgo.Client, producers)
	for i := range clients {
		cl, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.TransactionalID(fmt.Sprint(topic, "-", i)), kgo.DefaultProduceTopic(topic),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.MetadataMinAge(50*time.Millisecond), kgo.UnknownTopicRetries(-1))
		check(b, err)
		defer cl.Close()
		if clients[i] = cl; i == 0 {
			_, err = kadm.NewClient(cl).CreateTopic(ctx, 4, 1, c.configs(), topic)
		}
		check(b, errors.Join(err, transact(cl, int32(i))))
	}
	var commits atomic.Int64
	var g errgroup.Group
	began := time.Now()
	for i, cl := range clients {
		g.Go(func() (err error) {
			for ; err == nil && time.Since(began) < lasts; commits.Add(1) {
				err = transact(cl, int32(i))
			}
			return err
		})
	}
	check(b, g.Wait())
	return float64(commits.Load()) / time.Since(began).Seconds()
}
