package builtin

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/wasm"
)

func openHost(t testing.TB) *wasm.Host {
	t.Helper()
	h, err := wasm.Open(t.Context(), wasm.Config{Dir: t.TempDir(), Compiler: wasm.InProcess{}, Log: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// load loads a module with settings. A busy machine is no reason to fail.
func load(t testing.TB, h *wasm.Host, name, settings string) (*wasm.Policy, error) {
	t.Helper()
	module, err := Module(name)
	if err != nil {
		t.Fatal(err)
	}
	limits := plugins.DefaultLimits()
	limits.RetentionTime, limits.CompactionTime = 20*time.Second, 20*time.Second
	return h.Load(t.Context(), wasm.Source{Module: module, Config: []byte(settings), Grant: plugins.Granted{Capabilities: []plugins.Capability{plugins.MayExpire, plugins.MayDropLatest}, Limits: limits}})
}

// beginRun begins a run of a module, or fails the test.
func beginRun(t testing.TB, h *wasm.Host, name, settings string) *wasm.Run {
	t.Helper()
	p, err := load(t, h, name, settings)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	r, err := p.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

// randomPass is a partition of up to 30 segments in any state. Its limits and ages are
// such that each of them matters.
func randomPass(r *rand.Rand) *plugins.Pass {
	const now = 1_800_000_000_000
	limit := func(most int64) int64 { return max(-1, r.Int64N(most)-most/4) }
	p := &plugins.Pass{
		Topic: "orders", Now: now, Flags: plugins.PassFlags(r.Uint32N(16)), Protected: plugins.Unprotected,
		RetentionMs: limit(2000), RetentionBytes: limit(3000), LocalBytes: r.Int64N(3000),
	}
	for i := range tiers.Offset(r.IntN(31)) {
		s := plugins.Segment{
			Base: 10 * i, End: 10 * (i + 1), Size: r.Int64N(200), MaxTimestamp: now - max(0, 2000-60*int64(i)-r.Int64N(300)),
			Flags: plugins.SegmentFlags(r.Uint32N(128)) &^ plugins.Active,
		}
		switch r.IntN(40) {
		case 0:
			s.MaxTimestamp = -1
		case 1:
			s.MaxTimestamp = now + 1
		case 2:
			s.Flags |= plugins.Active
		}
		p.TotalBytes += s.Size
		p.Segments = append(p.Segments, s)
	}
	if r.IntN(2) == 0 {
		p.Protected = tiers.Offset(r.IntN(300))
	}
	return p
}

// TestModulesMatchReference checks that each module and its Go implementation return the same
// decisions and reasons. The passes must exercise every action of the policy.
func TestModulesMatchReference(t *testing.T) {
	h := openHost(t)
	random := rand.New(rand.NewPCG(1, 2))
	for name, settings := range map[string][]string{
		"time-size":         {``, `{}`},
		"local-first":       {``, `{"bytes":0}`, `{"bytes":501}`, `{"bytes":1500}`},
		"keep-while-unread": {``},
		"tiered-age": {
			``, `{"drop_local_ms":0}`, `{"drop_local_ms":500,"expire_ms":1500}`, `{"offload_ms":300,"drop_local_ms":700,"expire_ms":-1}`,
			`{"offload_ms":300,"drop_local_ms":300,"expire_ms":300}`, `{"drop_local_ms":0,"expire_ms":0}`,
		},
	} {
		seen := map[uint16]bool{}
		for _, set := range settings {
			reference, err := New(name, []byte(set))
			if err != nil {
				t.Fatal(err)
			}
			r := beginRun(t, h, name, set)
			if got := r.Manifest(); !reflect.DeepEqual(got, reference.Manifest) {
				t.Errorf("%s has the manifest %+v, but its Go version has %+v", name, got, reference.Manifest)
			}
			for range 1000 {
				pass := randomPass(random)
				want, _ := reference.Retain(pass)
				got, err := r.Retain(pass)
				if err != nil || !slices.Equal(got, want) {
					t.Fatalf("%s %s about %+v:\n%+v, %v, want\n%+v", name, set, pass, got, err, want)
				}
				for _, d := range got {
					seen[d.Reason] = true
				}
			}
		}
		wantText := map[string][]uint16{
			"time-size": {tooOld, tooMuch, notCopied}, "local-first": {tooOld, tooMuch, notCopied, overLocalLimit},
			"keep-while-unread": {tooOld, tooMuch, notCopied, notNeeded, unread}, "tiered-age": {tooOld, notCopied, notNeeded},
		}
		for _, reason := range wantText[name] {
			if !seen[reason] {
				t.Errorf("%s never said %q", name, reasons()[reason])
			}
		}
	}
}

// TestModulesRejectSameSettings checks that each module and its Go implementation accept the same
// settings, and explain an invalid combination of numbers with the same text.
func TestModulesRejectSameSettings(t *testing.T) {
	h := openHost(t)
	random := rand.New(rand.NewPCG(3, 4))
	values := []string{
		`0`, `1`, `2`, `3`, `4`, `5`, `-1`, `-2`, `-0`, `999999999999999999`, `1000000000000000000`, `9223372036854775808`, `1.5`, `1e3`, `"1"`, `""`, `"\""`, `true`, `null`, `[1]`, `{}`, `{"ms":1}`,
	}
	for _, name := range Names() {
		names := map[string][]string{"local-first": {"bytes"}, "tiered-age": {"offload_ms", "drop_local_ms", "expire_ms"}}[name]
		others := []string{"bytes", "Bytes", "offload_ms", "days"}
		taken, rejected := 0, 0
		for range 100 {
			set := map[string]json.RawMessage{}
			for range random.IntN(4) {
				from, known := values[:7], names
				if random.IntN(8) == 0 {
					from = values
				}
				if len(names) == 0 || random.IntN(10) == 0 {
					known = others
				}
				set[known[random.IntN(len(known))]] = json.RawMessage(from[random.IntN(len(from))])
			}
			raw, err := json.Marshal(set)
			if err != nil {
				t.Fatal(err)
			}
			_, want := New(name, raw)
			p, got := load(t, h, name, string(raw))
			if got == nil {
				p.Close()
				taken++
			} else {
				rejected++
			}
			if plugins.ClassOf(got) != plugins.ClassOf(want) {
				t.Errorf("%s %s: %v, the Go implementation returned %v", name, raw, got, want)
				continue
			}
			for _, words := range []string{"bytes is negative", "want 0 <= offload_ms"} {
				if want != nil && strings.Contains(want.Error(), words) && !strings.Contains(got.Error(), strings.TrimPrefix(want.Error(), "E_CONFIG: ")) {
					t.Errorf("%s %s: %v, the Go implementation returned %v", name, raw, got, want)
				}
			}
		}
		if taken < 10 || rejected < 10 {
			t.Errorf("%s took %d settings and rejected %d", name, taken, rejected)
		}
	}
}

func TestModulesThatAreNotThere(t *testing.T) {
	for _, name := range []string{"", "unheard-of", "../c/time-size"} {
		if _, err := Module(name); plugins.ClassOf(err) != plugins.Missing {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// manySegments is a partition with a segment of a GiB for each hour, on disk and in the
// bucket.
func manySegments(n int) *plugins.Pass {
	const hour = 3600 * 1000
	p := &plugins.Pass{Topic: "orders", Now: 1_800_000_000_000, Protected: plugins.Unprotected, RetentionMs: 7 * 24 * hour, RetentionBytes: -1}
	for i := range n {
		p.Segments = append(p.Segments, plugins.Segment{
			Base: tiers.Offset(i), End: tiers.Offset(i + 1), Size: 1 << 30, MaxTimestamp: p.Now - int64(n-i)*hour, Flags: plugins.Sealed | plugins.OnDisk | plugins.InBucket,
		})
	}
	p.TotalBytes = int64(n) << 30
	p.LocalBytes = p.TotalBytes
	return p
}

// BenchmarkPass measures a pass as nodes run it, including a new instance, encoding and decoding,
// against the Go implementation. The two alternate so that both see the same load. Times are
// medians.
//
// Measured on two idle cores with -benchtime 200x: a run over 100 segments takes 36 to 51 µs compiled,
// 83 to 208 interpreted and 1.1 to 2.7 in native Go. Over 10,000 it takes 394 to 669, 11,500 to
// 17,800, and 111 to 187. These are medians, and include the teardown of the instance.
func BenchmarkPass(b *testing.B) {
	interpreter, err := wasm.Open(b.Context(), wasm.Config{Interpret: true, Log: hclog.NewNullLogger()})
	if err != nil {
		b.Fatal(err)
	}
	for how, h := range map[string]*wasm.Host{"compiled": openHost(b), "interpreted": interpreter} {
		for _, name := range Names() {
			for _, segments := range []int{100, 10_000} {
				b.Run(fmt.Sprintf("%s/%s/%d", how, name, segments), func(b *testing.B) { benchmarkPass(b, h, name, manySegments(segments)) })
			}
		}
	}
}

func benchmarkPass(b *testing.B, h *wasm.Host, name string, pass *plugins.Pass) {
	b.Helper()
	reference, err := New(name, nil)
	if err != nil {
		b.Fatal(err)
	}
	p, err := load(b, h, name, "")
	if err != nil {
		b.Fatal(err)
	}
	defer p.Close()
	var module, native []time.Duration
	for b.Loop() {
		began := time.Now()
		r, err := p.Begin(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		if _, err := r.Retain(pass); err != nil {
			b.Fatal(err)
		}
		r.Close()
		middle := time.Now()
		_, _ = reference.Retain(pass)
		module, native = append(module, middle.Sub(began)), append(native, time.Since(middle))
	}
	slices.Sort(module)
	slices.Sort(native)
	b.ReportMetric(float64(module[len(module)/2])/1e3, "us/pass")
	b.ReportMetric(float64(native[len(native)/2])/1e3, "native-us/pass")
	b.ReportMetric(0, "ns/op")
}
