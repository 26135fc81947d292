package simulation

// A client library across leader changes. Unlike the workload's clients, franz-go has several batches
// in flight, and checks leader epochs for truncation.

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/seal"
)

// franz returns a franz-go client, which the caller must close. It holds mutexes during the requests of
// a consumer group, so a member would stall the fake clock.
func (w *world) franz(opts ...kgo.Opt) *kgo.Client {
	var seeds []string
	for _, m := range w.machines {
		seeds = append(seeds, m.kafkaAddress())
	}
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return w.clients.Dial(ctx, address)
	}
	client, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(seeds...), kgo.Dialer(dial), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.MetadataMaxAge(time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.ProduceRequestTimeout(time.Second), kgo.RequestTimeoutOverhead(time.Second), kgo.FetchMaxWait(time.Second),
		kgo.AlwaysRetryEOF(), // a stopping node may close a connection before its first response
	)...)
	w.must(err)
	return client
}

// crowd is two idempotent producers with acks=all for each partition of topic t, and a consumer.
type crowd struct {
	w          *world
	partitions []*partition
	stopping   atomic.Bool
	producing  atomic.Int32

	mu       sync.Mutex
	acked    map[int32][]string // by partition, in the format of atOffsets
	consumed map[int32][]string
}

func (w *world) startCrowd(partitions ...*partition) *crowd {
	c := &crowd{w: w, partitions: partitions, acked: map[int32][]string{}, consumed: map[int32][]string{}}
	for id := range 2 * int32(len(partitions)) {
		client := w.franz(
			kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerLinger(0), kgo.MaxBufferedRecords(8),
		)
		_, _, err := client.ProducerID(w.ctx)
		c.producing.Add(1)
		w.tasks.Go(func() { c.produce(client, id) })
		w.must(err)
	}
	consumer := w.franz(kgo.ConsumeTopics("t"))
	w.tasks.Go(func() { c.consume(consumer) })
	return c
}

// produce numbers its records. It sends them in bursts, so that several batches are in flight.
func (c *crowd) produce(client *kgo.Client, id int32) {
	defer client.Close()
	defer c.producing.Add(-1)
	for i := 0; !c.stopping.Load() && c.w.sleep(time.Millisecond); i++ {
		r := &kgo.Record{Partition: id / 2, Value: fmt.Appendf(nil, "%d-%d", id, i)}
		client.Produce(c.w.ctx, r, func(r *kgo.Record, err error) {
			if err != nil {
				c.w.fail("record %s was rejected: %w", r.Value, err)
			}
			c.enter(c.acked, r)
		})
		if i%4 == 3 {
			c.w.sleep(300 * time.Millisecond)
		}
	}
	if err := client.Flush(c.w.ctx); err != nil {
		c.w.fail("flush: %w", err)
	}
}

func (c *crowd) consume(client *kgo.Client) {
	defer client.Close()
	for c.w.ctx.Err() == nil {
		fetches := client.PollFetches(c.w.ctx)
		if err := fetches.Err(); err != nil {
			c.w.fail("the consumer got an error: %w", err)
		}
		fetches.EachRecord(func(r *kgo.Record) { c.enter(c.consumed, r) })
	}
}

func (c *crowd) enter(ledger map[int32][]string, r *kgo.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ledger[r.Partition] = append(ledger[r.Partition], atOffsets(r.Offset, string(r.Value))...)
}

func (c *crowd) entries(ledger map[int32][]string, p *partition) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(ledger[p.index])
}

// finish stops the producers. The log must hold exactly the acknowledged records, without gaps and in
// each producer's order, and the consumer must have read exactly the log.
func (c *crowd) finish() {
	w := c.w
	c.stopping.Store(true)
	w.await("the last acknowledgements", func() bool { return c.producing.Load() == 0 })
	for _, p := range c.partitions {
		acked := c.entries(c.acked, p)
		log := w.consume(p, len(acked))
		w.equal(slices.Sorted(slices.Values(log)), slices.Sorted(slices.Values(acked)))
		next := map[int]int{}
		for i, record := range log {
			var offset, id, number int
			_, err := fmt.Sscanf(record, "%d: %d-%d", &offset, &id, &number)
			w.require(err == nil && offset == i && number == next[id], "%s: %q is out of order in %q", p, record, log)
			next[id]++
		}
		w.awaitEqual("the consumer of "+p.String(), func() any { return c.entries(c.consumed, p) }, log)
	}
}

// replaceLeaders replaces a leader once in each of the ways in which that happens, in random order.
// After each, it waits until all replicas are in sync again.
func (c *crowd) replaceLeaders() {
	w := c.w
	ways := []string{"election", "restart", "crash", "power failure", "pause", "disk loss"}
	for len(ways) > 0 {
		way, p := pick(w.dice, ways), pick(w.dice, c.partitions)
		ways = slices.DeleteFunc(ways, func(other string) bool { return other == way })
		old, end := w.leaderOf(p), func() {}
		w.note("%s of %s, which leads %s", way, old.name, p)
		if way == "election" {
			w.elect(p, w.machines[(old.id+int32(w.dice.below(2)))%nodes])
		} else {
			end = cluster.fault(way).inject(w, old)
		}
		w.await("another leader", func() bool { return w.leaderOf(p) != old })
		before := w.awaitLeader(p).View().HighWatermark
		w.await("writes to the next leader", func() bool { return w.awaitLeader(p).View().HighWatermark > before })
		end()
		for _, p := range c.partitions {
			w.awaitInSync(p, w.machines...)
		}
	}
}

// crowdScenario runs play while a crowd uses two partitions, whose older segments are only in the bucket.
func crowdScenario(t *testing.T, seed uint64, play func(w *world, c *crowd)) {
	t.Helper()
	scenarioFrom(t, seed, manual, nil, func(w *world) {
		a, b, c := w.machines[0], w.machines[1], w.machines[2]
		configs := settings{"min.insync.replicas": "2", "segment.bytes": "2000", "local.retention.bytes": "6000"}
		clients := w.startCrowd(w.createAssigned("t", configs, []*machine{a, b, c}, []*machine{b, c, a})...)
		play(w, clients)
		clients.finish()
	})
}

func TestClientsAcrossLeaderChanges(t *testing.T) {
	seeds, rounds := uint64(2), 2
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds, rounds = 20, 10
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			crowdScenario(t, seed, func(_ *world, c *crowd) {
				for range rounds {
					c.replaceLeaders()
				}
			})
		})
	}
}

// Leaders fail during and after a switch.
func TestClientsAcrossTheSwitch(t *testing.T) {
	crowdScenario(t, 0, func(w *world, c *crowd) {
		w.await("classic records", func() bool { return w.awaitLeader(c.partitions[0]).View().HighWatermark > 100 })
		w.must(w.machines[0].broker().Switch(w.ctx, "t", broker.SwitchOptions{AllowOfflineReplicas: true}))
		c.replaceLeaders()
		for _, p := range c.partitions {
			w.await("a pruned WAL in phase 2", func() bool {
				o := w.awaitLeader(p)
				s := o.Identity().Seal
				return s.Phase == seal.Phase2 && o.View().WAL.Start > s.Offset
			})
		}
	})
}

func TestLeaderShrinksTheISRBelowItsMinimum(t *testing.T) {
	directedAfter(t, lagging(500*time.Millisecond), func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"min.insync.replicas": "2"}, a, b, c)
		clients := w.startCrowd(p)
		w.crashNodes(b)
		w.awaitInSync(p, a, c)
		resume := pause(w, c)
		w.awaitInSync(p, a)
		resume()
		w.startNodes(b)
		w.awaitInSync(p, a, b, c)
		clients.finish()
	})
}
