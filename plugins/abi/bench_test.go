package abi

import (
	"encoding/binary"
	"math"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// BenchmarkPass measures the host's work for a pass over 10,000 segments: encoding the input,
// decoding and checking the output, and applying the safety limits. It reports the fastest run of
// each, because the machine may be shared.
//
// Measured on two idle cores: 60 µs to encode 10,000 segments.
func BenchmarkPass(b *testing.B) {
	const segments = 10_000
	now := int64(1_700_000_000_000)
	p := &plugins.Pass{Topic: "orders", Now: now, HighWatermark: 100 * segments, LastStable: 100 * segments, RemoteEnd: 100 * segments, Protected: plugins.Unprotected}
	for i := range int64(segments) {
		p.Segments = append(p.Segments, plugins.Segment{
			Base: tiers.Offset(100 * i), End: tiers.Offset(100 * (i + 1)), Size: 1 << 20, MaxTimestamp: now - (segments-i)*60_000,
			Flags: plugins.InBucket | plugins.Sealed, Tier: plugins.Remote,
		})
		p.TotalBytes += 1 << 20
	}
	man := plugins.Manifest{Reasons: []string{"kept", "old"}, Capabilities: []plugins.Capability{plugins.MayExpire}}
	facts, out := make([]byte, 1<<10, 1<<10+PassSize(p)), make([]byte, DecisionsSize(segments)) // a module's facts do not begin a page either
	binary.LittleEndian.PutUint32(out, magicDecisions)
	binary.LittleEndian.PutUint32(out[4:], segments)
	ds := make([]plugins.Decision, segments)
	for i := range segments / 10 {
		ds[i] = plugins.Decision{Action: plugins.Expire, Reason: 1}
	}
	e := plugins.DefaultEnvelope()
	for _, part := range []struct {
		name string
		do   func() error
	}{
		{"write", func() error { _, err := AppendPass(facts, p); return err }},
		{"read", func() error { _, _, err := ReadDecisions(out, segments); return err }},
		{"check", func() error { return man.CheckDecisions(p, ds[:segments/10]) }},
		{"clamp", func() error { _, _ = e.Clamp(p, p, ds, 0); return nil }},
	} {
		b.Run(part.name, func(b *testing.B) {
			b.ReportAllocs()
			fastest := time.Duration(math.MaxInt64)
			for b.Loop() {
				began := time.Now()
				if err := part.do(); err != nil {
					b.Fatal(err)
				}
				fastest = min(fastest, time.Since(began))
			}
			b.ReportMetric(float64(fastest)/1000, "µs-fastest")
		})
	}
}
