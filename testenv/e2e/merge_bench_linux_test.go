package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	adminclient "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// meteredBucket counts requests, and delays them by 30 ms while distant is set.
type meteredBucket struct {
	remote.Bucket
	distant              atomic.Bool
	reads, writes, lists atomic.Int64
}

func (m *meteredBucket) request(count *atomic.Int64) {
	count.Add(1)
	if m.distant.Load() {
		time.Sleep(30 * time.Millisecond)
	}
}

func (m *meteredBucket) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	m.request(&m.reads)
	return m.Bucket.Get(ctx, key, r)
}

func (m *meteredBucket) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	m.request(&m.reads)
	return m.Bucket.ReadAt(ctx, key, dst, off)
}

func (m *meteredBucket) Stat(ctx context.Context, key string) (remote.Object, error) {
	m.request(&m.reads)
	return m.Bucket.Stat(ctx, key)
}

func (m *meteredBucket) Put(ctx context.Context, k string, b remote.Body, o remote.PutOptions) (remote.Object, error) {
	m.request(&m.writes)
	return m.Bucket.Put(ctx, k, b, o)
}

// List counts a request for each page of 1,000 keys.
func (m *meteredBucket) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	return func(yield func(remote.Object, error) bool) {
		m.request(&m.lists)
		keys := 0
		m.Bucket.List(ctx, o)(func(object remote.Object, err error) bool {
			keys++
			if keys%1000 == 0 {
				m.request(&m.lists)
			}
			return yield(object, err)
		})
	}
}

func startSettled(b *testing.B, c gateway.Config, d gateway.Deps) (*gateway.Node, *adminclient.Client) {
	b.Helper()
	node, err := gateway.Start(b.Context(), c, d)
	check(b, err)
	b.Cleanup(func() { check(b, node.Stop(context.WithoutCancel(b.Context()))) })
	node.Broker().Settle(b.Context())
	return node, adminclient.New(node.AdminAddr(), nil)
}

// writeHistory creates a topic and uploads batches of 3 kB. Their timestamps are 40 ms apart, and long ago.
func writeHistory(b *testing.B, node *gateway.Node, t adminclient.NewTopic, batches, perSegment int) *partition.Owner {
	b.Helper()
	ctx := b.Context()
	_, err := adminclient.New(node.AdminAddr(), nil).CreateTopic(ctx, t)
	check(b, err)
	o, err := node.Broker().Owner(t.Name, 0)
	check(b, err)
	for i := range batches {
		draft, err := o.Draft([]partition.Record{{Value: make([]byte, 3000), Timestamp: int64(40*i + 1)}})
		check(b, err)
		_, err = draft.Append(ctx)
		check(b, err)
		if (i+1)%perSegment == 0 {
			check(b, o.Roll(ctx))
		}
	}
	check(b, o.CopyAll(ctx))
	check(b, o.Retain(ctx))
	return o
}

// BenchmarkSmallSegments replays 3 MB with kcat, from one segment, from 1,000, and after merging those.
func BenchmarkSmallSegments(b *testing.B) {
	testenv.Tool(b, "kcat", "install kcat")
	batches := 1000
	if testing.Short() {
		batches = 20
	}
	ctx, bucket := b.Context(), &meteredBucket{Bucket: memory.New()}
	node, api := startSettled(b, testenv.Config(), gateway.Deps{FS: mem.New(), Bucket: bucket})
	configs := map[string]string{"retention.ms": "-1", "local.retention.bytes": "0"}
	for name, perSegment := range map[string]int{"large": batches, "small": 1} {
		writeHistory(b, node, adminclient.NewTopic{Name: name, Configs: configs}, batches, perSegment)
	}
	bucket.distant.Store(true)
	defer bucket.distant.Store(false)
	timed := func(name string, f func()) {
		began, reads := time.Now(), bucket.reads.Load()
		f()
		b.ReportMetric(time.Since(began).Seconds(), name+"-s")
		b.ReportMetric(float64(bucket.reads.Load()-reads), name+"-reads")
	}
	replay := func(topic string) {
		out, err := exec.CommandContext(ctx, "kcat", "-C", "-b", node.KafkaAddr(), "-t", topic, "-eq", "-f", `%o\n`).Output()
		if n := bytes.Count(out, []byte("\n")); err != nil || n != batches {
			b.Fatalf("read %d records: %v", n, err)
		}
	}
	timed("large", func() { replay("large") })
	timed("small", func() { replay("small") })
	timed("verify", func() {
		for from := int64(0); from >= 0; {
			page, err := api.Verify(ctx, "small", 0, adminclient.Verify{From: from})
			check(b, err)
			from = page.Next
		}
	})
	timed("merging", func() { _, err := api.Merge(ctx, "small", 0); check(b, err) })
	timed("merged", func() { replay("small") })
}

// BenchmarkProduceBesideMerges sends 500 records a second to a partition on the real disk, without merges,
// while it merges its backlog in the background, and while other topics do. A merge has 100 sources.
func BenchmarkProduceBesideMerges(b *testing.B) {
	backlog, others, idle := 300, 8, 6*time.Second
	if testing.Short() {
		backlog, others, idle = 100, 1, time.Second/10
	}
	ctx, bucket, c := b.Context(), &meteredBucket{Bucket: memory.New()}, testenv.Config()
	c.DataDir, c.RetentionCheck = b.TempDir(), time.Second
	node, api := startSettled(b, c, gateway.Deps{Bucket: bucket})
	configs := map[string]string{"retention.ms": "-1", "segment.ms": "4000", "strandline.merge": "never"}
	writeHistory(b, node, adminclient.NewTopic{Name: "t", Configs: configs}, backlog, 1)
	var neighbors []string
	for i := range others {
		neighbors = append(neighbors, fmt.Sprint("other-", i))
		writeHistory(b, node, adminclient.NewTopic{Name: neighbors[i], Configs: configs}, 100, 1)
	}
	syscall.Sync()
	producer, err := kgo.NewClient(kgo.SeedBrokers(node.KafkaAddr()), kgo.DefaultProduceTopic("t"), kgo.ProducerLinger(0))
	check(b, err)
	defer producer.Close()
	check(b, producer.ProduceSync(ctx, kgo.StringRecord("connects")).FirstErr())
	p99 := func(more func() bool) float64 {
		var took []float64 // the callbacks run one at a time
		for tick := time.Tick(2 * time.Millisecond); more(); <-tick {
			sent := time.Now()
			producer.Produce(ctx, kgo.SliceRecord(make([]byte, 100)), func(_ *kgo.Record, err error) {
				if err != nil {
					b.Error(err)
				}
				took = append(took, time.Since(sent).Seconds()*1000)
			})
		}
		check(b, producer.Flush(ctx))
		slices.Sort(took)
		return took[len(took)*99/100]
	}
	bucket.distant.Store(true)
	defer bucket.distant.Store(false)
	began := time.Now()
	b.ReportMetric(p99(func() bool { return time.Since(began) < idle }), "idle-p99-ms")
	merging := func(segments int, topics ...string) float64 {
		end := bucket.reads.Load() + int64(segments) // a merge reads the metadata of each source
		for _, topic := range topics {
			check(b, api.AlterConfigs(ctx, topic, map[string]*string{"strandline.merge": nil}))
		}
		return p99(func() bool { return bucket.reads.Load() < end })
	}
	b.ReportMetric(merging(100*others, neighbors...), "others-merging-p99-ms")
	b.ReportMetric(merging(backlog, "t"), "merging-p99-ms")
}

// BenchmarkTenYears rebuilds and starts a node with 1,000 slow partitions. Each has the most segments
// that merging leaves after ten years: 522 weeks, six days, and the uploads of a day and an hour.
func BenchmarkTenYears(b *testing.B) {
	partitions, each := 1000, 522+6+106
	if testing.Short() {
		partitions, each = 100, 10
	}
	bucket, c := &meteredBucket{Bucket: generate(b, memory.New(), partitions, partitions*each)}, testenv.Config()
	c.DataDir, c.DrainTimeout = b.TempDir(), time.Hour
	report, err := gateway.Rebuild(b.Context(), c, gateway.RebuildDeps{Bucket: bucket})
	if err != nil || !report.Whole() {
		b.Fatal("the rebuild is incomplete:", err)
	}
	b.ReportMetric(float64(bucket.reads.Load()), "rebuild-reads")
	b.ReportMetric(float64(bucket.lists.Load()), "rebuild-lists")
	b.ReportMetric(float64(bucket.writes.Load()), "rebuild-writes")
	startSettled(b, c, gateway.Deps{Bucket: bucket})
	runtime.GC() // empties the buffer pools, together with the next collection
	debug.FreeOSMemory()
	b.ReportMetric(float64(processOf(b, os.Getpid()).rss>>20), "rss-MiB")
}
