package gateway_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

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
func BenchmarkErase(b *testing.B) {
	for range b.N {
		benchmarkPass(b, 1e7, "", true)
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

func benchmarkPass(b *testing.B, keys int, policy string, erase bool) {
	b.Helper()
	const perBatch = 160
	records := 10_000_000
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	b.StopTimer()
	ctx, c := b.Context(), testenv.Config()
	c.DataDir, c.Bucket, c.Cleaner.CheckInterval = b.TempDir(), "", time.Hour
	if testing.Short() {
		records, keys, c.Cleaner.MapBytes = records/100, keys/100, partition.DefaultCleanerMapBytes/100
	}
	node, err := gateway.Start(ctx, c, gateway.Deps{Compiler: wasm.InProcess{}})
	must(err)
	defer func() { must(node.Stop(ctx)) }()
	_, err = client.New(node.AdminAddr(), nil).CreateTopic(ctx, client.NewTopic{Name: "table", Configs: map[string]string{
		"cleanup.policy": "compact", "segment.bytes": "134217728", "strandline.ack": "os", "strandline.compaction.policy": policy,
	}})
	must(err)
	o, err := node.Broker().Owner("table", 0)
	must(err)
	rng, recs, value := rand.New(rand.NewPCG(1, 0)), make([]partition.Record, perBatch), make([]byte, 86)
	for n := range records {
		key := n // every key once, then random updates
		if n >= keys {
			key = rng.IntN(keys)
		}
		if recs[n%perBatch] = (partition.Record{Key: fmt.Appendf(nil, "key-%08d", key), Value: value}); (n+1)%perBatch == 0 {
			draft, err := o.Draft(recs)
			must(err)
			_, err = draft.Append(ctx)
			must(err)
		}
	}
	must(o.Roll(ctx))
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
