package wasm

import (
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/strandline-io/strandline/plugins"
)

// compareWithReference compares a policy with its Go implementation.
func compareWithReference(t *testing.T, r *Run, w reference) {
	t.Helper()
	for _, p := range []*plugins.Pass{samplePass(), manySegments(1), manySegments(5000)} {
		got, err := r.Retain(p)
		if want, _ := w.Retain(p); err != nil || !slices.Equal(got, want) {
			t.Errorf("%d segments: %v, %v, want %v", len(p.Segments), got, err, want)
		}
	}
	b := sampleBatch()
	got, err := r.Compact(b)
	if want, _ := w.Compact(b); err != nil || !slices.Equal(got, want) {
		t.Errorf("records: %v, %v, want %v", got, err, want)
	}
}

func TestPolicyMatchesReference(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"compiled here":  nil,
		"by a child":     func(c *Config) { c.Compiler = child(t) },
		"interpreted":    func(c *Config) { c.Interpret = true },
		"little of both": func(c *Config) { c.Running, c.Memory = 1, 16<<20 },
	} {
		t.Run(name, func(t *testing.T) {
			h, out := openHost(t, change)
			p := load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Config: []byte(` { "days" : 3 } `), Grant: grant()})
			r := begin(t, p)
			compareWithReference(t, r, reference{days: 3})
			used := r.Close() // the last pass needed a larger buffer than the first instance had
			if used.Calls != 4 || used.Instances != 2 || used.Fuel < 50_000 || used.Fuel > 1_000_000 || used.Metrics[0] < 100 {
				t.Errorf("it used %+v", used)
			}
			if out.Len() > 0 {
				t.Errorf("it said %s", out)
			}
		})
	}
}

// TestManyTasksShareResources: tasks wait for each other, and all of them end.
func TestManyTasksShareResources(t *testing.T) {
	h, _ := openHost(t, func(c *Config) { c.Running, c.Memory = 2, 3*16<<20 })
	p := load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()})
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			r, err := p.Begin(t.Context())
			if err != nil {
				t.Error(err)
				return
			}
			defer r.Close()
			compareWithReference(t, r, reference{days: 7})
		})
	}
	wg.Wait()
	if !h.memory.TryAcquire(h.conf.Memory) || !h.running.TryAcquire(2) {
		t.Error("something was not given back")
	}
}

// TestClosedWhileItRuns: a task ends with the version that it began with.
func TestClosedWhileItRuns(t *testing.T) {
	h, _ := openHost(t, nil)
	p := load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()})
	r := begin(t, p)
	p.Close()
	if _, err := p.Begin(t.Context()); err == nil {
		t.Error("a task began with a policy that was closed")
	}
	compareWithReference(t, r, reference{days: 7})
	if p.users != 1 {
		t.Errorf("%d users of a policy with one task", p.users)
	}
	r.Close()
	if _, err := p.engine.InstantiateModule(t.Context(), p.compiled, nil); err == nil || p.users != 0 {
		t.Errorf("the engine is still there: %v, %d users", err, p.users)
	}
}

// TestInstancesAreReplaced checks that leaked memory does not accumulate, and that the buffer grows
// for a larger pass.
func TestInstancesAreReplaced(t *testing.T) {
	h, _ := openHost(t, nil)
	p := load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()})
	r := begin(t, p)
	b := sampleBatch()
	for range maxCalls + 1 {
		if _, err := r.Compact(b); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.Retain(manySegments(50_000)); err != nil {
		t.Fatal(err)
	}
	if used := r.Close(); used.Instances != 3 {
		t.Errorf("%d instances, want 3", used.Instances)
	}
	r = begin(t, p)
	defer r.Close()
	if _, err := r.Retain(manySegments(300_000)); plugins.ClassOf(err) != plugins.Init || !strings.Contains(err.Error(), "raise needs.memory_pages") {
		t.Errorf("a pass that is larger than the memory: %v", err)
	}
}

func TestKindsThatAPolicyIsNotFor(t *testing.T) {
	h, _ := openHost(t, nil)
	man := manifest()
	man.Kinds = man.Kinds[:1]
	r := begin(t, load(t, h, Source{Module: module(t, "guest.wasm", man), Grant: grant()}))
	defer r.Close()
	if _, err := r.Compact(sampleBatch()); plugins.ClassOf(err) != plugins.ABI {
		t.Error(err)
	}
}

func TestUsageIsTheSameEachTime(t *testing.T) {
	h, _ := openHost(t, nil)
	p := load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()})
	var first Usage
	for i := range 3 {
		r := begin(t, p)
		compareWithReference(t, r, reference{days: 7})
		used := r.Close()
		if i == 0 {
			first = used
		}
		if !reflect.DeepEqual(used, first) {
			t.Errorf("%+v, then %+v", first, used)
		}
	}
}

// TestMemoryIsCheckedAtLoad checks that a policy with only enough memory for a small partition is
// rejected when it is loaded, not when its topic has grown.
func TestMemoryIsCheckedAtLoad(t *testing.T) {
	h, _ := openHost(t, nil)
	man := manifest()
	man.Kinds, man.Needs.MemoryPages = []plugins.Kind{plugins.Retention}, 8
	if _, err := h.Load(t.Context(), Source{Module: module(t, "guest.wasm", man), Grant: grant()}); plugins.ClassOf(err) != plugins.Init {
		t.Errorf("%v, want %s", err, plugins.Init)
	}
}
