package policies

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/wasm"
)

// rig is a catalog over a bucket in memory, with a clock that stands still.
type rig struct {
	*Catalog
	bucket *memory.Bucket
	clock  atomic.Int64 // seconds
	hosts  int
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{bucket: memory.New()}
	r.Catalog = New(Options{
		Modules: func() (remote.Bucket, error) { return r.bucket, nil },
		Host: func(ctx context.Context) (*wasm.Host, error) {
			r.hosts++
			return wasm.Open(ctx, wasm.Config{Dir: t.TempDir(), Compiler: wasm.InProcess{}, Log: hclog.NewNullLogger()})
		},
		Grant: plugins.Granted{Capabilities: []plugins.Capability{plugins.MayExpire}, Limits: plugins.DefaultLimits()},
		FS:    mem.New(), Journal: "/data/policies/journal",
		Now: func() time.Time { return time.Unix(r.clock.Load(), 0) },
		Log: hclog.NewNullLogger(),
	})
	t.Cleanup(func() {
		if err := r.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return r
}

// moody is a module whose settings select its behavior (wasm/testdata/moody.wat).
func moody(t testing.TB, name, version string) []byte {
	t.Helper()
	return moodyFor(t, name, version, "as configured")
}

// moodyFor gives a reason of its own, so it is another module with each.
func moodyFor(t testing.TB, name, version, reason string) []byte {
	t.Helper()
	module, err := os.ReadFile(filepath.Join("..", "..", "wasm", "testdata", "moody.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	module, err = wasm.Attach(module, plugins.Manifest{
		Name: name, Version: version, Kinds: []plugins.Kind{plugins.Retention}, Reasons: []string{"kept", reason},
		Capabilities: []plugins.Capability{plugins.MayExpire},
	})
	if err != nil {
		t.Fatal(err)
	}
	return module
}

func (r *rig) push(t *testing.T, name, version string) Module {
	t.Helper()
	m, err := r.Push(t.Context(), moody(t, name, version), "", false)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func pass() *plugins.Pass {
	return &plugins.Pass{Topic: "orders", Now: 5000, Segments: []plugins.Segment{{End: 10, Flags: plugins.Sealed}, {Base: 10, End: 12, Flags: plugins.Active}}}
}

// TestModulesAreTheirDigest: a module is pushed once whatever its name is, found by name,
// version and digest, and what was pushed twice under one name is not guessed at.
func TestModulesAreTheirDigest(t *testing.T) {
	r := newRig(t)
	one, two := r.push(t, "keep", "1"), r.push(t, "keep", "2")
	r.push(t, "keep", "1")
	other := r.push(t, "other", "1")
	if keys := r.bucket.Keys(""); len(keys) != 6 || r.hosts != 0 {
		t.Errorf("%d hosts were opened for %v", r.hosts, keys)
	}
	for name, want := range map[string]string{"keep@1": one.Digest, "keep@2": two.Digest, "other": other.Digest, one.Digest: one.Digest, "keep": "", "keep@3": "", "": ""} {
		got, err := r.Resolve(t.Context(), name)
		if got != want || (err == nil) != (want != "") || err != nil && tiers.KindOf(err) != tiers.InvalidConfig {
			t.Errorf("%q is %q, %v, want %q", name, got, err, want)
		}
	}
	all, err := r.List(t.Context())
	all = slices.DeleteFunc(all, func(m Module) bool { return strings.HasPrefix(m.Digest, builtinPrefix) })
	if err != nil || len(all) != 3 || all[0].String() != "keep@1" || all[2].Digest != other.Digest || all[2].PushedAt.IsZero() {
		t.Errorf("%+v, %v", all, err)
	}
}

// TestInvalidModuleIsNotStored: nothing of it gets into the bucket.
func TestInvalidModuleIsNotStored(t *testing.T) {
	r := newRig(t)
	raw, err := os.ReadFile(filepath.Join("..", "..", "wasm", "testdata", "moody.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	for module, class := range map[string]plugins.Class{"": plugins.Scan, "hello": plugins.Scan, string(raw): plugins.ABI} {
		if _, err := r.Push(t.Context(), []byte(module), "", false); tiers.KindOf(err) != tiers.InvalidRequest || plugins.ClassOf(err) != class {
			t.Errorf("%.10q: %v, want %s", module, err, class)
		}
	}
	if keys := r.bucket.Keys(""); len(keys) > 0 {
		t.Errorf("the bucket has %v", keys)
	}
}

// TestCorruptModulesAreNotRun: an object that does not match its digest is listed but never run,
// and another push repairs it immediately. Foreign objects are left alone.
func TestCorruptModulesAreNotRun(t *testing.T) {
	r := newRig(t)
	m, other := r.push(t, "keep", "1"), moody(t, "keep", "2")
	p := partition.Policy{Module: m.Digest, Settings: "{}"}
	put := func(key string, body []byte) {
		if _, err := r.bucket.Put(t.Context(), key, remote.BytesBody(body), remote.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	put(keyOf(m.Digest), other)
	put("policies/notes.txt", []byte("mine"))
	clear(r.known)
	if err := r.Try(t.Context(), p); plugins.ClassOf(err) != plugins.Digest {
		t.Errorf("damaged: %v", err)
	}
	if all, err := r.List(t.Context()); err != nil || len(all) != 1+len(r.builtIns(t.Context())) || plugins.ClassOf(all[0].Err) != plugins.Digest {
		t.Errorf("%+v, %v", all, err)
	}
	r.push(t, "keep", "1")
	if _, err := r.Retain(t.Context(), p, pass()); err != nil {
		t.Errorf("pushed again: %v", err)
	}
	if err := r.Try(t.Context(), partition.Policy{Module: "sha256:" + strings.Repeat("0", 64), Settings: "{}"}); plugins.ClassOf(err) != plugins.Missing || tiers.KindOf(err) != tiers.InvalidConfig {
		t.Errorf("never pushed: %v", err)
	}
}

// TestPoliciesDecide: the settings of a topic reach its policy, and a failure its class.
func TestPoliciesDecide(t *testing.T) {
	r := newRig(t)
	m := r.push(t, "moody", "1")
	for do, class := range map[string]plugins.Class{"k": "", "e": "", "l": plugins.Fuel, "t": plugins.Trap, "s": plugins.Status, "m": plugins.Output} {
		p := partition.Policy{Module: m.Digest, Settings: `{"do":"` + do + `"}`}
		if err := r.Try(t.Context(), p); err != nil {
			t.Errorf("%s: %v", do, err)
		}
		a, err := r.Retain(t.Context(), p, pass())
		if plugins.ClassOf(err) != class || err == nil && (len(a.Decisions) != 2 || len(a.Reasons) != 2 || (a.Decisions[0].Action == plugins.Expire) != (do == "e")) {
			t.Errorf("%s: %+v, %v, want %s", do, a, err, class)
		}
	}
	if r.hosts != 1 {
		t.Errorf("%d hosts", r.hosts)
	}
	if err := r.Try(t.Context(), partition.Policy{Module: m.Digest, Settings: `{"days":1}`}); tiers.KindOf(err) != tiers.InvalidConfig || plugins.ClassOf(err) != plugins.Config {
		t.Errorf("settings that it does not know: %v", err)
	}
}

// TestPoliciesOfTheProgram: they are there without a push, by name, with settings of
// their own, and are run as all others are. What others may do is not for them.
func TestPoliciesOfTheProgram(t *testing.T) {
	r := newRig(t)
	p, err := r.Named(t.Context(), "tiered-age", `{"drop_local_ms": 1000, "expire_ms": 2000}`)
	if err != nil || p.Module != "builtin:tiered-age" || r.Inspect(t.Context(), p.Module).String() != "tiered-age@1.0.0" {
		t.Fatalf("%+v, %v", p, err)
	}
	r.o.Grant.Capabilities, r.o.Grant.Limits.MemoryPages = nil, 1
	if err := r.Try(t.Context(), p); err != nil {
		t.Error(err)
	}
	if a, err := r.Retain(t.Context(), p, pass()); err != nil || a.Decisions[0].Action != plugins.Expire || a.Reasons[a.Decisions[0].Reason] != "older than the retention time" {
		t.Errorf("%+v, %v", a, err)
	}
	for bad, class := range map[partition.Policy]plugins.Class{
		{Module: "builtin:tiered-age", Settings: `{"days":1}`}: plugins.Config, {Module: "builtin:unheard-of", Settings: "{}"}: plugins.Missing,
	} {
		if err := r.Try(t.Context(), bad); tiers.KindOf(err) != tiers.InvalidConfig || plugins.ClassOf(err) != class {
			t.Errorf("%+v: %v", bad, err)
		}
	}
	if calls := testutil.ToFloat64(r.metrics.calls.WithLabelValues("tiered-age", "ok")); r.hosts != 1 || calls != 1 {
		t.Errorf("%d hosts, %v calls are counted", r.hosts, calls)
	}
	if len(r.bucket.Keys("")) > 0 {
		t.Error("they are in the bucket")
	}
}

// brokenCompiler is one that cannot be started.
type brokenCompiler struct{}

func (brokenCompiler) Compile(context.Context, string, []byte) error {
	return errors.New("fork/exec: resource temporarily unavailable")
}

// TestPoliciesOfTheProgramNeedNoCompiler: nor a disk with space for machine code. Others do.
func TestPoliciesOfTheProgramNeedNoCompiler(t *testing.T) {
	for name, host := range map[string]func(context.Context) (*wasm.Host, error){
		"no host": func(context.Context) (*wasm.Host, error) { return nil, syscall.ENOSPC },
		"no compiler": func(ctx context.Context) (*wasm.Host, error) {
			return wasm.Open(ctx, wasm.Config{Dir: t.TempDir(), Compiler: brokenCompiler{}, Log: hclog.NewNullLogger()})
		},
	} {
		r := newRig(t)
		r.o.Host = host
		if a, err := r.Retain(t.Context(), partition.Policy{Module: "builtin:tiered-age", Settings: `{"drop_local_ms":1,"expire_ms":2}`}, pass()); err != nil || a.Decisions[0].Action != plugins.Expire {
			t.Errorf("%s: %+v, %v", name, a, err)
		}
		if err := r.Try(t.Context(), partition.Policy{Module: "builtin:tiered-age", Settings: `{"days":1}`}); plugins.ClassOf(err) != plugins.Config {
			t.Errorf("%s, bad settings: %v", name, err)
		}
		if err := r.Try(t.Context(), partition.Policy{Module: r.push(t, "moody", "1").Digest, Settings: "{}"}); err == nil {
			t.Errorf("%s: a stranger is interpreted", name)
		}
	}
}

// TestUnavailableBucket: an outage is not the policy's fault. The load is retried after a delay, or
// immediately when the policy is attached.
func TestUnavailableBucket(t *testing.T) {
	r := newRig(t)
	p := partition.Policy{Module: r.push(t, "moody", "1").Digest, Settings: "{}"}
	r.bucket.Add(memory.Fault{Key: "policies/", Ops: memory.OpGet, Sticky: true, Err: remote.ErrUnavailable})
	if _, err := r.Retain(t.Context(), p, pass()); tiers.KindOf(err) != tiers.RemoteUnavailable {
		t.Errorf("%v", err)
	}
	r.bucket.Clear()
	if _, err := r.Retain(t.Context(), p, pass()); !errors.Is(err, remote.ErrUnavailable) {
		t.Errorf("it was retried without a pause: %v", err)
	}
	r.clock.Add(int64(loadRetryDelay / time.Second))
	if _, err := r.Retain(t.Context(), p, pass()); err != nil {
		t.Error(err)
	}
}

// bytesLoaded is what modules take.
func (r *rig) bytesLoaded() (size int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.loaded {
		size += m.size()
	}
	return size
}

// TestOneModuleForAllSettings: however many settings a module is tried with,
// it is in memory once.
func TestOneModuleForAllSettings(t *testing.T) {
	r := newRig(t)
	m := r.push(t, "moody", "1")
	dry := pass()
	dry.Flags = plugins.PassDryRun
	want := int64(0)
	for i, other := range "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789!#$%()*+,-./:;=?@[]^_{|}~" {
		settings := fmt.Sprintf(`{"do":"%c"}`, other)
		if _, err := r.Retain(t.Context(), partition.Policy{Module: m.Digest, Settings: settings}, dry); err != nil {
			t.Fatal(err)
		}
		if want = max(want, r.bytesLoaded()); want == 0 || r.bytesLoaded() != want || len(r.loaded) != 1 {
			t.Fatalf("with %d settings %d modules take %d bytes, want one of %d", i+1, len(r.loaded), r.bytesLoaded(), want)
		}
	}
	for p, u := range r.uses {
		if u.policy.Module != r.loaded[m.Digest].module {
			t.Errorf("%s has a module of its own", p.Settings)
		}
	}
}

// TestIdlePoliciesAreEvicted: the memory of idle policies, including machine code, is limited. Those
// used only for dry runs are evicted first, then the least recently used, and each is reloaded on
// demand.
func TestIdlePoliciesAreEvicted(t *testing.T) {
	r := newRig(t)
	digests, policies := map[string]string{}, map[string]*wasm.Policy{}
	invoke := func(name string, flags plugins.PassFlags) {
		t.Helper()
		if digests[name] == "" {
			digests[name] = r.push(t, name, "1").Digest
		}
		r.clock.Add(1)
		p, policy := pass(), partition.Policy{Module: digests[name], Settings: `{"do":"k"}`}
		p.Flags = flags
		if err := r.with(t.Context(), policy, flags == 0, func(loaded *wasm.Policy) error { policies[name] = loaded; return nil }); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Retain(t.Context(), policy, p); err != nil {
			t.Fatal(err)
		}
	}
	have := func(want ...string) {
		t.Helper()
		var got []string
		for name, digest := range digests {
			run, err := policies[name].Begin(t.Context())
			if err == nil {
				run.Close()
			}
			if r.loaded[digest] != nil {
				got = append(got, name)
			} else if tiers.KindOf(err) != tiers.Closed {
				t.Errorf("%s is in memory still: %v", name, err)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%v are loaded, want %v", got, want)
		}
	}
	invoke("a", 0)
	r.o.Loaded = 2*r.bytesLoaded() + 3*useSize // fits two modules
	invoke("b", 0)
	have("a", "b")
	invoke("dry", plugins.PassDryRun)
	have("a", "b")
	invoke("c", 0)
	have("b", "c")
	invoke("b", 0)
	invoke("a", 0)
	have("a", "b")
	for _, u := range r.uses {
		if u.users != 0 {
			t.Errorf("%d still use %v", u.users, u.policy)
		}
	}
}

// TestCloseEndsLoads: waiting callers get an error, and no new load starts.
func TestCloseEndsLoads(t *testing.T) {
	r := newRig(t)
	p := partition.Policy{Module: r.push(t, "moody", "1").Digest, Settings: "{}"}
	if err := r.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Retain(t.Context(), p, pass()); tiers.KindOf(err) != tiers.Closed {
		t.Error(err)
	}
}
