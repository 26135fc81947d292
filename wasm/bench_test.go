package wasm

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/wasm/meter"
)

// guests are the policies that are measured: the same one in two languages.
func guests(b *testing.B) map[string][]byte {
	b.Helper()
	return map[string][]byte{"c": module(b, "guest.wasm", manifest()), "go": buildGo(b)}
}

// against runs f as often as the benchmark wants, and native as often, in turns, so
// that both see the same machine. It reports the time for an item, and how many
// times that of native it is.
func against(b *testing.B, items int, f, native func()) {
	b.Helper()
	f() // makes the instance
	var abiFunctions, theirs time.Duration
	for b.Loop() {
		began := time.Now()
		f()
		middle := time.Now()
		native()
		abiFunctions, theirs = abiFunctions+middle.Sub(began), theirs+time.Since(middle)
	}
	b.ReportMetric(float64(abiFunctions)/float64(b.N*items), "ns/item")
	b.ReportMetric(float64(theirs)/float64(b.N*items), "native-ns/item")
	b.ReportMetric(float64(abiFunctions)/float64(theirs), "x-native")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkRetention is a pass over 10,000 segments, writing facts and reading
// decisions included, beside the same policy in Go.
func BenchmarkRetention(b *testing.B) {
	pass := manySegments(10_000)
	for name, m := range guests(b) {
		b.Run(name, func(b *testing.B) {
			h, _ := openHost(b, nil)
			r := begin(b, load(b, h, Source{Module: m, Grant: grant()}))
			defer r.Close()
			against(b, len(pass.Segments), func() { must(b, r.Retain, pass) }, func() { must(b, reference{days: 7}.Retain, pass) })
		})
	}
}

// hashed is the loop that compaction would be without policies: it hashes each key
// to find what is superseded, and decides.
type hashed struct{ reference }

func (w hashed) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	vs, err := w.reference.Compact(b)
	for i := range b.Records {
		sum := uint64(14695981039346656037)
		for _, c := range b.Records[i].Key { // FNV-1a
			sum = (sum ^ uint64(c)) * 1099511628211
		}
		vs[i].Drop = vs[i].Drop || sum == 0
	}
	return vs, err
}

// BenchmarkCompaction is 4096 records with keys of 22 bytes, beside a loop in Go
// that hashes keys itself. The bar for C is twice that.
func BenchmarkCompaction(b *testing.B) {
	batch := sampleBatch()
	batch.Records = nil
	for i := range 4096 {
		batch.Records = append(batch.Records, plugins.Record{
			Offset: batch.BaseOffset + tiers.Offset(i), Timestamp: batch.Now, Superseded: i%5 == 0, Key: fmt.Appendf(nil, "customer-%013d", i), Value: []byte("v"),
		})
	}
	for name, m := range guests(b) {
		b.Run(name, func(b *testing.B) {
			h, _ := openHost(b, nil)
			r := begin(b, load(b, h, Source{Module: m, Grant: grant()}))
			defer r.Close()
			against(b, len(batch.Records), func() { must(b, r.Compact, batch) }, func() { must(b, hashed{}.Compact, batch) })
		})
	}
}

func must[Q, A any](b testing.TB, invoke func(Q) (A, error), q Q) {
	b.Helper()
	if _, err := invoke(q); err != nil {
		b.Fatal(err)
	}
}

// BenchmarkTask measures the creation of an instance, which precedes a task's first call.
func BenchmarkTask(b *testing.B) {
	pass := manySegments(1)
	for name, m := range guests(b) {
		b.Run(name, func(b *testing.B) {
			h, _ := openHost(b, nil)
			p := load(b, h, Source{Module: m, Grant: grant()})
			for b.Loop() {
				r := begin(b, p)
				must(b, r.Retain, pass)
				r.Close()
			}
		})
	}
}

// BenchmarkLoad is what it takes to get a policy whose machine code is on disk.
func BenchmarkLoad(b *testing.B) {
	for name, m := range guests(b) {
		h, _ := openHost(b, nil)
		load(b, h, Source{Module: m, Grant: grant()})
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				p, err := h.Load(b.Context(), Source{Module: m, Grant: grant()})
				if err != nil {
					b.Fatal(err)
				}
				p.Close()
			}
		})
	}
}

// BenchmarkMeter measures validating and instrumenting a module.
func BenchmarkMeter(b *testing.B) {
	for name, m := range guests(b) {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(m)))
			for b.Loop() {
				if _, err := meter.Build(m, meter.DefaultLimits(), 0); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// lateness returns the delays of a 1 ms ticker while the garbage collector runs continuously. Each
// collection stops all goroutines, so it waits for any that cannot be preempted.
func lateness(span time.Duration) []time.Duration {
	var all []time.Duration
	collected := make(chan struct{}, 1)
	collected <- struct{}{}
	ticker := time.NewTicker(time.Millisecond)
	defer ticker.Stop()
	last := time.Now()
	for end := last.Add(span); last.Before(end); {
		<-ticker.C
		now := time.Now()
		all = append(all, max(0, now.Sub(last)-time.Millisecond))
		last = now
		select {
		case <-collected:
			go func() {
				runtime.GC()
				collected <- struct{}{}
			}()
		default:
		}
	}
	<-collected
	return all
}

// worst is the worst of all in milliseconds, one of a thousand left out.
func worst(all []time.Duration) float64 {
	slices.Sort(all)
	return float64(all[int(math.Ceil(float64(len(all))*0.999))-1]) / 1e6
}

// BenchmarkTicker measures what a hostile policy does to the rest of the process.
// The bar: a ticker of 1 ms is at most 10 ms later than without it, 999 times of
// 1000. On a machine that others keep busy a loop in Go in the policy's place shows
// how much of that is the policy's doing. All are measured in turns.
//
// Measured on two idle cores: the worst delay is 9 to 11 ms while a policy or Go code loops endlessly,
// and otherwise 6 ms.
func BenchmarkTicker(b *testing.B) {
	for _, file := range []string{"loop", "recursion", "slow", "fill"} {
		b.Run(file, func(b *testing.B) {
			h, _ := openHost(b, nil)
			src := Source{Module: module(b, "hostile/"+file+".wasm", hostileManifest()), Grant: grant()}
			src.Grant.Limits.Fuel, src.Grant.Limits.RetentionTime = 1<<50, time.Second
			p := load(b, h, src)
			pass, batch := samplePass(), sampleBatch()
			pass.Partition = 666
			var without, with, native []time.Duration
			for b.Loop() {
				for range 5 {
					without = append(without, lateness(time.Second)...)
					r := begin(b, p)
					end := keepBusy(func() { _, _ = r.Retain(pass) })
					with = append(with, lateness(time.Second)...)
					end()
					r.Close()
					end = keepBusy(func() { _, _ = hashed{}.Compact(batch) })
					native = append(native, lateness(time.Second)...)
					end()
				}
			}
			b.ReportMetric(worst(without), "ms-without")
			b.ReportMetric(worst(with), "ms-with")
			b.ReportMetric(worst(native), "ms-with-go-loop")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkAttacks is how long after its deadline each attack of testdata/hostile ends that
// fuel does not. The bar is 20 ms.
//
// Measured on two idle cores with -benchtime 30x: a policy outlasts its deadline by at most 0.9 ms, by
// 3 ms if it is memory-bound, and by 8 ms during a 60 MB memory copy.
func BenchmarkAttacks(b *testing.B) {
	h, _ := openHost(b, nil)
	for _, a := range callAttacks() {
		if a.class != plugins.Deadline && a.file != "stack" {
			continue
		}
		b.Run(a.file, func(b *testing.B) {
			src := a.source(b)
			if a.file == "stack" { // it ends by itself: the deadline comes before
				src.Grant.Limits.RetentionTime = time.Millisecond
			}
			p := load(b, h, src)
			pass := samplePass()
			pass.Partition = 666
			var late []time.Duration
			for b.Loop() {
				r := begin(b, p)
				began := time.Now()
				if _, err := r.Retain(pass); plugins.ClassOf(err) != plugins.Deadline && plugins.ClassOf(err) != plugins.Trap {
					b.Fatal(err)
				}
				late = append(late, time.Since(began)-p.limits.RetentionTime)
				r.Close()
			}
			b.ReportMetric(float64(slices.Max(late))/1e6, "worst-ms-late")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// keepBusy repeats an operation until the returned function is called.
func keepBusy(do func()) (end func()) {
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				return
			default:
				do()
			}
		}
	}()
	return func() {
		close(stop)
		<-done
	}
}
