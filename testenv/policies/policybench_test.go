package policies

import (
	"math"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/plugins/builtin"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/wasm"
)

// BenchmarkRetentionPass measures a pass over 10,000 segments with the nodes' C policies, from the
// input to the decisions that the envelope allows; the target is 150 µs. For comparison it times a
// bare call: a ready module whose input and output are copied, not built and checked. The fastest
// run counts, because the machine may be shared.
//
// Measured on two idle cores with -benchtime 3s: the fastest run over 10,000 segments takes 175 µs for
// time-size and 224 µs for tiered-age, or 1.4 and 1.3 times the WebAssembly call alone. Medians are
// 25% higher.
func BenchmarkRetentionPass(b *testing.B) {
	h, err := wasm.Open(b.Context(), wasm.Config{Dir: b.TempDir(), Compiler: wasm.InProcess{}, Log: hclog.NewNullLogger()})
	if err != nil {
		b.Fatal(err)
	}
	for name, settings := range map[string]string{"time-size": "", "tiered-age": `{"expire_ms":604800000}`} {
		module, err := builtin.Module(name)
		if err != nil {
			b.Fatal(err)
		}
		grant := plugins.Granted{Capabilities: []plugins.Capability{plugins.MayExpire}, Limits: plugins.DefaultLimits()}
		grant.Limits.RetentionTime = 20 * time.Second
		policy, err := h.Load(b.Context(), wasm.Source{Module: module, Config: []byte(settings), Grant: grant})
		if err != nil {
			b.Fatal(err)
		}
		b.Run(name, func(b *testing.B) { benchmarkPass(b, policy) })
		policy.Close()
	}
}

func benchmarkPass(b *testing.B, policy *wasm.Policy) {
	b.Helper()
	pass, envelope := tenThousand(), plugins.DefaultEnvelope()
	facts, err := abi.AppendPass(nil, pass)
	if err != nil {
		b.Fatal(err)
	}
	standing, err := policy.Begin(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	defer standing.Close()
	bare, invoked, enforced := time.Duration(math.MaxInt64), time.Duration(math.MaxInt64), time.Duration(math.MaxInt64)
	b.ReportAllocs()
	for b.Loop() {
		began := time.Now()
		if _, err := standing.Put(plugins.Retention, facts, abi.DecisionsSize(len(pass.Segments))); err != nil {
			b.Fatal(err)
		}
		bare = min(bare, time.Since(began))
		began = time.Now()
		run, err := policy.Begin(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		ds, err := run.Retain(pass)
		if err != nil {
			b.Fatal(err)
		}
		returned := time.Now()
		out, _ := envelope.Clamp(pass, pass, ds, 0)
		if len(out) != 246 || out[0].Action != plugins.Expire {
			b.Fatalf("%d segments expire, want 246", len(out))
		}
		invoked, enforced = min(invoked, returned.Sub(began)), min(enforced, time.Since(began))
		run.Close()
	}
	b.ReportMetric(float64(invoked)/1000, "µs-invoked")
	b.ReportMetric(float64(enforced)/1000, "µs-enforced")
	b.ReportMetric(float64(enforced)/float64(bare), "x-bare")
}

// tenThousand is a partition of 10,000 segments, of which the first 246 are older than the
// week that is kept.
func tenThousand() *plugins.Pass {
	const n, now = 10_000, int64(1_700_000_000_000)
	p := &plugins.Pass{
		Topic: "orders", Now: now, HighWatermark: 1000 * n, LastStable: 1000 * n, RemoteEnd: 1000 * n, Protected: plugins.Unprotected,
		RetentionMs: 7 * 24 * 3600 * 1000, RetentionBytes: -1,
	}
	for i := range int64(n) {
		p.Segments = append(p.Segments, plugins.Segment{
			Base: tiers.Offset(1000 * i), End: tiers.Offset(1000 * (i + 1)), Size: 1 << 30, MaxTimestamp: now - (n-i)*62_000, Records: 1000,
			Flags: plugins.InBucket | plugins.Sealed, Tier: plugins.Remote,
		})
		p.TotalBytes += 1 << 30
	}
	return p
}
