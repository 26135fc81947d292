package gateway_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/wasm"
)

// BenchmarkCompaction runs one pass over 10 million records (1 GiB) on the real disk. The policy
// keep-latest is a C module. peak-MiB is the growth of the heap during the pass, including the
// 128 MiB key map. Run it with -benchtime 1x; -short scales it down to 1%.
func BenchmarkCompaction(b *testing.B) {
	for _, c := range []struct {
		keys   int
		policy string
	}{{1e6, ""}, {1e6, "keep-latest"}, {1e7, ""}, {1e7, "keep-latest"}} {
		b.Run(fmt.Sprintf("keys=%d/policy=%s", c.keys, cmp.Or(c.policy, "none")), func(b *testing.B) {
			for range b.N {
				benchmarkPass(b, c.keys, c.policy, false)
			}
		})
	}
}

// BenchmarkErase erases one million of the ten million keys in the log of BenchmarkCompaction, so
// every segment is rewritten. The time includes parsing the keys, and ends when the request is
// complete. Compare it with BenchmarkCompaction/keys=10000000/policy=none.
//
// Measured on two idle cores with -benchtime 1x: 72 MB/s, or 0.82 of plain compaction, including
// parsing the keys and confirming that no copy is left. The heap grows by 84 MiB.
func BenchmarkErase(b *testing.B) {
	for range b.N {
		benchmarkPass(b, 1e7, "", true)
	}
}

// BenchmarkParallelPasses compacts eight partitions of a million records at once, on the real disk.
// Run it with -benchtime 1x.
//
// Measured on two idle cores with -benchtime 1x: 6.9 s on one core, and 3.8 s on both.
func BenchmarkParallelPasses(b *testing.B) {
	for _, cores := range []int{1, 2} {
		b.Run(fmt.Sprint("cores=", cores), func(b *testing.B) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
			for range b.N {
				b.StopTimer()
				node := startTable(b, 8, "")
				var owners []*partition.Owner
				for p := range int32(8) {
					owners = append(owners, fillTable(b, node, p, 1e6, 1e5))
				}
				var passes errgroup.Group
				b.StartTimer()
				for _, o := range owners {
					passes.Go(func() error { _, err := o.Compact(b.Context()); return err })
				}
				if err := passes.Wait(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkEraseBesidePasses erases one record while throttled passes with a policy occupy every worker of
// the cleaner. The time ends when the rewrite is done. Run it with -benchtime 1x.
//
// Measured on two idle cores with -benchtime 1x: the record is erased after 31 ms.
func BenchmarkEraseBesidePasses(b *testing.B) {
	b.StopTimer()
	const partitions = 4
	node := startTable(b, partitions, "keep-latest", func(c *gateway.Config) {
		c.Cleaner.CheckInterval, c.Cleaner.BytesPerSecond = 100*time.Millisecond, 1<<20
	})
	ctx, api := b.Context(), client.New(node.AdminAddr(), nil)
	for p := range int32(partitions) {
		fillTable(b, node, p, 1e6, 1e5)
	}
	_, err := api.CreateTopic(ctx, client.NewTopic{Name: "events"})
	mustBench(b, err)
	for i := range b.N {
		key := fmt.Append(nil, i)
		_, err = api.Produce(ctx, "events", client.Record{Key: key, Value: key})
		mustBench(b, err)
		if pass, err := api.Compaction(ctx, "table", 0); err != nil || pass.BytesRead == 0 {
			b.Fatalf("no pass is running: %+v, %v", pass, err)
		}
		b.StartTimer()
		request, err := api.StartErase(ctx, "events", bytes.NewReader(key), client.EraseOptions{})
		for ; err == nil && request.Records == 0; time.Sleep(5 * time.Millisecond) {
			var all []client.Erase
			if all, err = api.Erases(ctx, "events"); err == nil {
				request = all[i]
			}
		}
		b.StopTimer()
		mustBench(b, err)
	}
}

func eraseEveryTenth(b *testing.B, api *client.Client, keys int) {
	b.Helper()
	var file bytes.Buffer
	for key := 0; key < keys; key += 10 {
		fmt.Fprintf(&file, "key-%08d\n", key)
	}
	peak := watchHeap()
	b.StartTimer()
	request, err := api.StartErase(b.Context(), "table", &file, client.EraseOptions{})
	for ; err == nil && !request.Ended(); time.Sleep(20 * time.Millisecond) {
		var all []client.Erase
		if all, err = api.Erases(b.Context(), "table"); err == nil {
			request = all[0]
		}
	}
	b.StopTimer()
	b.ReportMetric(float64(peak())/(1<<20), "peak-MiB")
	if err != nil || request.Records != int64(keys/10) {
		b.Fatalf("%+v, %v", request, err)
	}
}

func mustBench(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// startTable starts a node without a bucket, and creates the compacted topic "table".
func startTable(b *testing.B, partitions int32, policy string, tune ...func(*gateway.Config)) *gateway.Node {
	b.Helper()
	c := testenv.Config()
	c.DataDir, c.Bucket, c.Cleaner.CheckInterval = b.TempDir(), "", time.Hour
	if testing.Short() {
		c.Cleaner.MapBytes = partition.DefaultCleanerMapBytes / 100
	}
	for _, f := range tune {
		f(&c)
	}
	node, err := gateway.Start(b.Context(), c, gateway.Deps{Compiler: wasm.InProcess{}})
	mustBench(b, err)
	b.Cleanup(func() { mustBench(b, node.Stop(context.WithoutCancel(b.Context()))) })
	_, err = client.New(node.AdminAddr(), nil).CreateTopic(b.Context(), client.NewTopic{
		Name: "table", Partitions: &partitions, Configs: map[string]string{
			"cleanup.policy": "compact", "segment.bytes": "134217728", "strandline.ack": "os",
			"strandline.compaction.policy": policy,
		},
	})
	mustBench(b, err)
	return node
}

// fillTable writes every key once and then random updates, and closes the last segment.
func fillTable(b *testing.B, node *gateway.Node, index int32, records, keys int) *partition.Owner {
	b.Helper()
	const perBatch = 160
	o, err := node.Broker().Owner("table", index)
	mustBench(b, err)
	rng, recs, value := rand.New(rand.NewPCG(1, 0)), make([]partition.Record, perBatch), make([]byte, 86)
	for n := range records {
		key := n
		if n >= keys {
			key = rng.IntN(keys)
		}
		recs[n%perBatch] = partition.Record{Key: fmt.Appendf(nil, "key-%08d", key), Value: value}
		if (n+1)%perBatch == 0 {
			draft, err := o.Draft(recs)
			mustBench(b, err)
			_, err = draft.Append(b.Context())
			mustBench(b, err)
		}
	}
	mustBench(b, o.Roll(b.Context()))
	return o
}

func benchmarkPass(b *testing.B, keys int, policy string, erase bool) {
	b.Helper()
	b.StopTimer()
	ctx, records := b.Context(), 10_000_000
	if testing.Short() {
		records, keys = records/100, keys/100
	}
	node := startTable(b, 1, policy)
	o := fillTable(b, node, 0, records, keys)
	if b.SetBytes(o.LocalBytes()); erase {
		eraseEveryTenth(b, client.New(node.AdminAddr(), nil), keys)
		return
	}
	peak := watchHeap()
	b.StartTimer()
	res, err := o.Compact(ctx)
	b.StopTimer()
	b.ReportMetric(float64(peak())/(1<<20), "peak-MiB")
	if err != nil || res.Kept != int64(keys) {
		b.Fatalf("kept %d records: %v", res.Kept, err)
	}
}

// watchHeap returns a function that stops sampling and returns the largest growth of the heap.
func watchHeap() (peak func() uint64) {
	inUse := func() uint64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapInuse
	}
	runtime.GC()
	base, result := inUse(), make(chan uint64)
	go func() {
		for most := base; ; most = max(most, inUse()) {
			select {
			case result <- most - base:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	return func() uint64 { return <-result }
}
