package author

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/builtin"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/wasm"
)

// Speed is the median cost of one kind of decision, including encoding and decoding.
type Speed struct {
	Kind        plugins.Kind `json:"kind"`
	Items       int          `json:"items"` // segments or records per call
	Calls       int          `json:"calls"`
	NsPerItem   float64      `json:"ns_per_item"`
	NativeNs    float64      `json:"native_ns_per_item"` // time of the native Go baseline, measured in alternation
	FuelPerItem float64      `json:"fuel_per_item"`
	FuelPercent float64      `json:"fuel_percent"` // of the budget
	FirstPages  uint32       `json:"pages_first"`  // 64 KiB memory pages after one call
	Pages       uint32       `json:"pages"`        // after the last call
}

// benchTime bounds a measurement. A policy that parses values needs far longer for each call.
const benchTime = 5 * time.Second

// Bench measures a module with the sample's settings, up to the given number of times. A sample
// without records selects synthetic input.
func Bench(ctx context.Context, h Host, module []byte, sample Sample, calls int) ([]Speed, error) {
	p, err := h.load(ctx, module, sample.Settings)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	var out []Speed
	if p.Manifest.Decides(plugins.Retention) && sample.Records == nil {
		reference, err := builtin.New("time-size", nil)
		if err != nil {
			return nil, err
		}
		pass := manySegments(10_000)
		s, err := measure(ctx, h, p, Speed{Kind: plugins.Retention, Items: len(pass.Segments), Calls: calls},
			func(r *wasm.Run) error { _, err := r.Retain(pass); return err }, func() { _, _ = reference.Retain(pass) })
		if err != nil {
			return nil, err
		}
		out = append(out, s)
	}
	if p.Manifest.Decides(plugins.Compaction) || sample.Records != nil {
		s, err := benchCompaction(ctx, h, p, sample, calls)
		if err != nil {
			return nil, err
		}
		out = append(out, s)
	}
	return out, nil
}

func benchCompaction(ctx context.Context, h Host, p *wasm.Policy, sample Sample, calls int) (s Speed, err error) {
	if len(p.Manifest.Fields) > 0 && sample.Records == nil {
		return s, errors.New("a policy with fields needs records that have them; pass --records")
	}
	batches := []*plugins.Batch{manyRecords(batchRecords)}
	if sample.Records != nil {
		if batches, err = sample.batches(); err != nil {
			return s, err
		}
	}
	s = Speed{Kind: plugins.Compaction, Calls: calls}
	for _, b := range batches {
		s.Items += len(b.Records)
	}
	return measure(ctx, h, p, s, func(r *wasm.Run) error {
		for _, b := range batches {
			if _, err := r.Compact(b); err != nil {
				return err
			}
		}
		return nil
	}, func() {
		for _, b := range batches {
			hashKeys(b)
		}
	})
}

func measure(ctx context.Context, h Host, p *wasm.Policy, s Speed, invoke func(*wasm.Run) error, native func()) (Speed, error) {
	one := func(times int) (ours, theirs []time.Duration, used wasm.Usage, err error) {
		r, err := h.begin(ctx, p)
		if err != nil {
			return nil, nil, used, err
		}
		for start := time.Now(); len(ours) < times && time.Since(start) < benchTime; {
			began := time.Now()
			if err := invoke(r.Run); err != nil {
				r.Close()
				return nil, nil, used, err
			}
			middle := time.Now()
			native()
			ours, theirs = append(ours, middle.Sub(began)), append(theirs, time.Since(middle))
		}
		if times == 1 {
			h.warnUndecoded(r)
		}
		return ours, theirs, r.Close(), nil
	}
	_, _, first, err := one(1)
	if err != nil {
		return s, err
	}
	ours, theirs, all, err := one(s.Calls)
	if err != nil {
		return s, err
	}
	s.NsPerItem, s.NativeNs = median(ours)/float64(s.Items), median(theirs)/float64(s.Items)
	s.Calls, s.FuelPercent = len(ours), 100*float64(all.Fuel)/float64(all.FuelLimit)
	s.FuelPerItem = float64(all.Fuel) / float64(s.Calls) / float64(s.Items)
	s.FirstPages, s.Pages = first.Pages, all.Pages
	return s, nil
}

func median(ds []time.Duration) float64 {
	slices.Sort(ds)
	return float64(ds[len(ds)/2])
}

// manySegments returns a partition with one segment per hour.
func manySegments(n int) *plugins.Pass {
	p := &plugins.Pass{Topic: "bench", Now: now, Protected: plugins.Unprotected, RetentionMs: 7 * 24 * 3600 * 1000, RetentionBytes: -1}
	for i := range n {
		where := "both"
		if i == n-1 {
			where = "active"
		}
		add(p, Segment{Where: where, Age: span{Duration: time.Duration(n-1-i) * time.Hour}})
	}
	p.LastStable = p.HighWatermark
	return p
}

// manyRecords returns a batch in which each 22-byte key occurs twice.
func manyRecords(n int) *plugins.Batch {
	b := &plugins.Batch{Topic: "bench", Now: now, CleanBefore: tiers.Offset(n), TombstoneHorizon: now}
	for i := range n {
		b.Records = append(b.Records, plugins.Record{
			Offset: tiers.Offset(i), Timestamp: now - 1000, Key: fmt.Appendf(nil, "customer-%013d", i%(n/2)), Value: []byte("value"),
		})
	}
	countNewer(b.Records, false)
	return b
}

// hashKeys is the baseline for compaction: it hashes each key to find superseded records.
func hashKeys(b *plugins.Batch) []plugins.Verdict {
	vs := make([]plugins.Verdict, len(b.Records))
	for i := range vs {
		sum := uint64(14695981039346656037)
		for _, c := range b.Records[i].Key { // FNV-1a
			sum = (sum ^ uint64(c)) * 1099511628211
		}
		vs[i].Drop = b.Records[i].Superseded || sum == 0
	}
	return vs
}
