package wasm

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// TestMain makes this binary its own child for compiling, as the program is.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "policy-compile" {
		if err := CompileChild(context.Background(), os.Args[2], os.Stdin, func() { os.Exit(3) }); err != nil {
			_, _ = os.Stderr.WriteString(err.Error())
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func child(t testing.TB) Child {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return Child{Command: []string{self, "policy-compile"}}
}

// openHost makes a host that compiles in this process, which is faster. What it
// logs goes to out.
func openHost(t testing.TB, change func(*Config)) (h *Host, out *bytes.Buffer) {
	t.Helper()
	out = &bytes.Buffer{}
	conf := Config{Dir: t.TempDir(), Compiler: InProcess{}, Log: hclog.New(&hclog.LoggerOptions{Output: out, Level: hclog.Trace})}
	if change != nil {
		change(&conf)
	}
	h, err := Open(t.Context(), conf)
	if err != nil {
		t.Fatal(err)
	}
	return h, out
}

func manifest() plugins.Manifest {
	return plugins.Manifest{
		Name: "guest", Version: "1.0.0", Kinds: []plugins.Kind{plugins.Retention, plugins.Compaction},
		Reasons: []string{"nothing to do", "too old", "not in the bucket yet", "not read lately"}, Metrics: []string{"expired"},
		Capabilities: []plugins.Capability{plugins.MayExpire, plugins.MayDropLatest},
	}
}

// grant is what policies get by default, but for the time: a busy machine is no
// reason to fail.
func grant() plugins.Granted {
	g := plugins.Granted{Capabilities: manifest().Capabilities, Limits: plugins.DefaultLimits()}
	g.Limits.RetentionTime, g.Limits.CompactionTime = 20*time.Second, 20*time.Second
	return g
}

// module reads a module of testdata and gives it a manifest.
func module(t testing.TB, name string, man plugins.Manifest) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	if b, err = Attach(b, man); err != nil {
		t.Fatal(err)
	}
	return b
}

func load(t testing.TB, h *Host, src Source) *Policy {
	t.Helper()
	p, err := h.Load(t.Context(), src)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

func begin(t testing.TB, p *Policy) *Run {
	t.Helper()
	r, err := p.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// reference is testdata/guest.c in Go.
type reference struct{ days int64 }

func (w reference) Retain(p *plugins.Pass) ([]plugins.Decision, error) {
	const hour = 3_600_000
	ds := make([]plugins.Decision, len(p.Segments))
	for i, s := range p.Segments {
		switch {
		case s.Has(plugins.Active):
		case s.MaxTimestamp < p.Now-w.days*24*hour && s.End <= p.Protected:
			ds[i] = plugins.Decision{Action: plugins.Expire, Reason: 1}
		case !s.Has(plugins.InBucket):
			ds[i] = plugins.Decision{Action: plugins.Offload, Reason: 2}
		case s.Has(plugins.OnDisk) && s.MaxTimestamp < p.Now-hour:
			ds[i] = plugins.Decision{Action: plugins.DropLocal, Reason: 3}
		}
	}
	return ds, nil
}

func (reference) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	vs := make([]plugins.Verdict, len(b.Records))
	for i := range b.Records {
		r := &b.Records[i]
		vs[i].Drop = r.Superseded || r.Value == nil && r.Timestamp < b.TombstoneHorizon || bytes.HasPrefix(r.Key, []byte("tmp."))
	}
	return vs, nil
}

// manySegments is samplePass with n segments.
func manySegments(n int) *plugins.Pass {
	p := samplePass()
	p.Segments = make([]plugins.Segment, n)
	for i := range p.Segments {
		p.Segments[i] = plugins.Segment{
			Base: tiers.Offset(i * 1000), End: tiers.Offset((i + 1) * 1000), Size: 1 << 30, MaxTimestamp: p.Now - int64(n-i)*1_200_000,
			Flags: plugins.OnDisk | plugins.Sealed, Records: 1000,
		}
		if i%3 != 0 {
			p.Segments[i].Flags |= plugins.InBucket
		}
	}
	p.Segments[n-1].Flags |= plugins.Active
	p.Protected = tiers.Offset(n * 900)
	return p
}
