package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// spot is where a record is.
type spot struct {
	partition int32
	offset    int64
}

// crowd is producers and a consumer that work while leaders come and go.
type crowd struct {
	c          *Cluster
	topic      string
	partitions int32
	end        context.CancelFunc
	producers  sync.WaitGroup
	consumer   sync.WaitGroup

	mu    sync.Mutex
	acked map[spot]string
	seen  map[spot]string
	next  map[int32]int64 // of the consumer
	wrong []string
}

// begin starts n producers of one partition each, idempotent and with acks=all, and a
// consumer of all.
func (c *Cluster) begin(topic string, partitions int32, n int) *crowd {
	ctx, cancel := context.WithCancel(c.t.Context())
	w := &crowd{c: c, topic: topic, partitions: partitions, end: cancel, acked: map[spot]string{}, seen: map[spot]string{}, next: map[int32]int64{}}
	for i := range n {
		client := c.Client(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
		w.producers.Go(func() { w.produce(ctx, client, i) })
	}
	client := c.Client(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	w.consumer.Go(func() { w.consume(client) })
	return w
}

// produce numbers its records and keeps a few of them on their way.
func (w *crowd) produce(ctx context.Context, client *kgo.Client, id int) {
	flight := make(chan struct{}, 8)
	for i := 0; ctx.Err() == nil; i++ {
		flight <- struct{}{}
		r := &kgo.Record{Partition: int32(id) % w.partitions, Value: fmt.Appendf(nil, "%d-%06d", id, i)}
		client.Produce(context.WithoutCancel(ctx), r, func(r *kgo.Record, err error) {
			defer func() { <-flight }()
			w.mu.Lock()
			defer w.mu.Unlock()
			at := spot{r.Partition, r.Offset}
			had, twice := w.acked[at]
			if err != nil {
				w.wrong = append(w.wrong, fmt.Sprintf("%s was rejected: %v", r.Value, err))
				return
			}
			if twice {
				w.wrong = append(w.wrong, fmt.Sprintf("%v was given to %s and to %s", at, had, r.Value))
			}
			w.acked[at] = string(r.Value)
		})
	}
	if err := client.Flush(context.WithoutCancel(ctx)); err != nil {
		w.complain("flush: %v", err)
	}
}

func (w *crowd) complain(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wrong = append(w.wrong, fmt.Sprintf(format, args...))
}

// consume wants every offset once, in order, and stops when its client is closed.
func (w *crowd) consume(client *kgo.Client) {
	for {
		fs := client.PollFetches(context.Background())
		if fs.IsClientClosed() {
			return
		}
		fs.EachError(func(_ string, p int32, err error) {
			w.complain("the consumer of partition %d got an error: %v", p, err)
		})
		w.mu.Lock()
		fs.EachRecord(func(r *kgo.Record) {
			if r.Offset != w.next[r.Partition] {
				w.wrong = append(w.wrong, fmt.Sprintf("the consumer of partition %d gets offset %d after %d", r.Partition, r.Offset, w.next[r.Partition]-1))
			}
			w.next[r.Partition] = r.Offset + 1
			w.seen[spot{r.Partition, r.Offset}] = string(r.Value)
		})
		w.mu.Unlock()
	}
}

// stop ends the producers once everything is acknowledged, and the consumer once it has
// come to the end, and compares what all of them have seen with the log.
func (w *crowd) stop() {
	t := w.c.t
	t.Helper()
	w.end()
	w.producers.Wait()
	log := w.c.readAll(w.topic, w.partitions)
	w.c.await("the consumer to come to the end", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return len(w.seen) >= len(log) || len(w.wrong) > 0
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	for at, v := range w.acked {
		if log[at] != v {
			w.wrong = append(w.wrong, fmt.Sprintf("%s was acknowledged at %v, there is %q", v, at, log[at]))
		}
	}
	for at, v := range w.seen {
		if log[at] != v {
			w.wrong = append(w.wrong, fmt.Sprintf("%s was consumed at %v, there is %q", v, at, log[at]))
		}
	}
	w.wrong = append(w.wrong, disorder(log)...)
	if len(w.wrong) > 0 {
		t.Fatalf("%d things are wrong:\n%s", len(w.wrong), strings.Join(w.wrong[:min(20, len(w.wrong))], "\n"))
	}
	t.Logf("%d records were acknowledged, the log has %d", len(w.acked), len(log))
}

// disorder names records that are there twice, missing, or before an earlier one of the
// same producer. Each producer numbers its own.
func disorder(log map[spot]string) (wrong []string) {
	type numbered struct {
		spot
		value string
	}
	all := make([]numbered, 0, len(log))
	for at, v := range log {
		all = append(all, numbered{at, v})
	}
	slices.SortFunc(all, func(a, b numbered) int { return int(a.offset - b.offset) })
	next := map[string]int{}
	for _, r := range all {
		var n int
		id, digits, _ := strings.Cut(r.value, "-")
		if _, err := fmt.Sscanf(digits, "%d", &n); err != nil || n != next[id] {
			wrong = append(wrong, fmt.Sprintf("%s at %v comes after number %d of its producer", r.value, r.spot, next[id]-1))
		}
		next[id] = n + 1
	}
	return wrong
}

// readAll consumes a topic from the start to the end that it has now.
func (c *Cluster) readAll(topic string, partitions int32) map[spot]string {
	c.t.Helper()
	ends := map[int32]int64{}
	for p := range partitions {
		_, o := c.Leader(topic, p)
		c.await("everything to be agreed on", func() bool { return o.View().HighWatermark == o.View().LogEnd })
		latest, err := o.ListOffset(c.t.Context(), partition.Latest, partition.ReadUncommitted, tiers.NoEpoch)
		c.must(err)
		ends[p] = int64(latest.Offset)
	}
	left := int64(0)
	for _, end := range ends {
		left += end
	}
	client := c.Client(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	out := map[spot]string{}
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	for int64(len(out)) < left {
		fs := client.PollFetches(ctx)
		c.must(errors.Join(ctx.Err(), fs.Err()))
		fs.EachRecord(func(r *kgo.Record) { out[spot{r.Partition, r.Offset}] = string(r.Value) })
	}
	return out
}

// TestClientsAcrossLeaderChanges: idempotent producers with acks=all, and a consumer,
// while leaders are replaced, stopped, killed, cut off from power and paused. What was
// acknowledged is there once, in order, and the consumer sees the log and nothing else.
func TestClientsAcrossLeaderChanges(t *testing.T) {
	seeds, rounds := 2, 12
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds, rounds = 20, 60
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := Start(t, Options{Settings: map[string]string{"segment.bytes": "20000", "local.retention.bytes": "60000"}})
			c.CreateTopic("r", 2, map[string]string{"min.insync.replicas": "2"})
			w := c.begin("r", 2, 4)
			rnd := rand.New(rand.NewPCG(uint64(seed), 1))
			for range rounds {
				c.trouble(rnd, "r", int32(rnd.IntN(2)))
			}
			w.stop()
		})
	}
}

func TestLeaderShrinksTheISRBelowItsMinimum(t *testing.T) {
	c := Start(t, Options{})
	c.CreateTopic("r", 1, map[string]string{"min.insync.replicas": "2"})
	w := c.begin("r", 1, 1)
	c.Crash(2)
	c.AwaitInSync("r", 0, 1, 3)
	c.Pause(3)
	c.AwaitInSync("r", 0, 1)
	c.Resume(3)
	c.Start(2)
	c.AwaitInSync("r", 0, 1, 2, 3)
	w.stop()
}

// trouble replaces the leader of a partition in one of the ways in which that happens,
// and waits until all replicas are in sync again.
func (c *Cluster) trouble(rnd *rand.Rand, topic string, index int32) {
	c.t.Helper()
	old, _ := c.Leader(topic, index)
	next := 1 + (old.ID+tiers.NodeID(rnd.IntN(2)))%3
	how := []string{"replaced", "stopped", "killed", "cut off from power", "paused", "killed, and its disk lost"}[rnd.IntN(6)]
	c.t.Logf("node %d, which leads partition %d, is %s; next is %d", old.ID, index, how, next)
	leave := map[string]func(tiers.NodeID){
		"replaced": func(tiers.NodeID) {}, "stopped": c.Stop, "killed": c.Crash, "cut off from power": c.PowerLoss, "paused": c.Pause, "killed, and its disk lost": c.Crash,
	}
	leave[how](old.ID)
	for p := range int32(2) {
		_, row := c.Row(topic, p)
		to := next
		if how != "replaced" && !slices.Contains(row.InSync, next) {
			to = 1 + 2 + 3 - old.ID - next // it had fallen behind, and cannot rejoin the ISR now
		}
		switch {
		case row.Leader != old.ID:
		case how == "replaced" || slices.Contains(row.InSync, to):
			c.Elect(topic, p, to)
		case how == "paused": // both followers had left the ISR, so only the old leader can continue
			c.Resume(old.ID)
			how = "replaced"
		default: // likewise, and it needs its disk
			how = "stopped"
		}
	}
	switch how {
	case "replaced":
	case "paused":
		_, o := c.Leader(topic, index)
		agreed := o.View().HighWatermark
		c.await("the next leader to be at work", func() bool { return o.View().HighWatermark > agreed })
		c.Resume(old.ID)
	case "killed, and its disk lost":
		for p := range int32(2) {
			if _, row := c.Row(topic, p); row.Seal.Phase != seal.Classic {
				c.Elect(topic, p, row.Leader) // a replica that has reached the seal never lags
			}
			c.AwaitInSync(topic, p, slices.DeleteFunc([]tiers.NodeID{1, 2, 3}, func(n tiers.NodeID) bool { return n == old.ID })...)
		}
		c.Wipe(old.ID)
		fallthrough
	default:
		c.Start(old.ID)
	}
	for p := range int32(2) {
		c.AwaitInSync(topic, p, 1, 2, 3)
	}
}
