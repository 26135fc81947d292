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

	"github.com/strandline-io/strandline/testenv/binary"
)

// BenchmarkCommits measures transactions per second. Each writes one record of 1 KiB to two of four
// classic partitions.
//
// Measured on two idle cores with -benchtime 1x: Strandline commits 352 transactions per second for
// one producer and 1,532 for 32, or 479 and 2,049 with ack=os.
func BenchmarkCommits(b *testing.B) {
	kafka, ours := startBoth(b, "dir:"+b.TempDir())
	all := []contender{kafka, ours.with("strandline.ack=os"), ours.with("strandline.ack=fsync")}
	lasts := time.Duration(scaled(2000)) * time.Millisecond
	kafka.commitRate(b, "warm-up", 32, 8*lasts)
	table := "| Producers | " + kafka.name + " | `ack=os` | Ratio | `ack=fsync` (default) | Ratio |\n|---|---|---|---|---|---|"
	for _, producers := range []int{1, 32} {
		seen := inTurns(b, fmt.Sprint(producers), all, rounds, func(c contender, topic string) []float64 {
			return []float64{c.commitRate(b, topic, producers, lasts)}
		})
		theirs, cached, durable := seen[0][0], seen[1][0], seen[2][0]
		table += fmt.Sprintf("\n| %d | %v | %v | %.2f | %v | %.2f |",
			producers, theirs, cached, cached.over(theirs), durable, durable.over(theirs))
	}
	b.Log("\n" + table)
}

// BenchmarkCommitsAgainstRelease alternates between this build and release 0.3.0, both with default settings.
func BenchmarkCommitsAgainstRelease(b *testing.B) {
	var builds [2]contender
	for i, path := range []string{binary.Release(b, "0.3.0"), binary.Build(b)} {
		config := fmt.Sprintf("data_dir: %q\nbucket: %q\n", b.TempDir(), "dir:"+b.TempDir())
		builds[i].addr = binary.Serve(b, binary.Options{Path: path, Config: config}).Kafka
	}
	for _, setting := range []string{"", "diskless.enable=true"} {
		for _, producers := range []int{1, 32} {
			var ratios []float64
			for round := range 9 {
				topic := fmt.Sprint("commits-", len(setting), "-", producers, "-", round)
				var rates [2]float64
				for _, i := range []int{round % 2, 1 - round%2} {
					rates[i] = builds[i].with(setting).commitRate(b, topic, producers, time.Second)
				}
				ratios = append(ratios, rates[1]/rates[0])
			}
			b.Logf("settings %q, %d producers: %.2f of the release's rate", setting, producers, middle(ratios))
		}
	}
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
