package wasm

import (
	"bytes"
	"runtime"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
)

// TestNothingIsLeftInMemory: the next instance, of whatever policy, finds zeros.
func TestNothingIsLeftInMemory(t *testing.T) {
	h, _ := openHost(t, nil)
	p := load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()})
	zeros, again := make([]byte, int(p.limits.MemoryPages)*plugins.PageSize), 0
	var last *byte
	for range 50 { // under the race detector, pools drop some items
		r := begin(t, p)
		must(t, r.Retain, samplePass())
		last = &r.inst.region.all[0]
		r.Close()
		l, err := h.regions.take(len(zeros))
		if err != nil {
			t.Fatal(err)
		}
		if &l.all[0] == last {
			again++
		}
		if !bytes.Equal(l.all, zeros) {
			t.Fatal("what a policy wrote is there for the next one")
		}
		if err := h.regions.give(l, 0); err != nil {
			t.Fatal(err)
		}
	}
	if again == 0 {
		t.Error("memory was never used again")
	}
}

// TestStackKeepsToItsLimit: a module that calls itself without end takes no more memory for
// that than others have in all. The engine would give it 100 MB, and more while it moves
// them; an engine that keeps its stack elsewhere fails here.
func TestStackKeepsToItsLimit(t *testing.T) {
	for _, c := range []struct {
		file      string
		interpret bool
	}{{"stack", false}, {"operands", true}} {
		h, _ := openHost(t, func(conf *Config) { conf.Interpret = c.interpret })
		src := attack{file: c.file, class: plugins.Trap, slow: c.file == "operands"}.source(t)
		pass := samplePass()
		pass.Partition = 666
		r := begin(t, load(t, h, src))
		defer r.Close()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := r.Retain(pass)
		runtime.ReadMemStats(&after)
		if plugins.ClassOf(err) != plugins.Trap || !strings.Contains(err.Error(), "stack overflow") {
			t.Errorf("%s: it ended with %v", c.file, err)
		}
		if took := (after.TotalAlloc - before.TotalAlloc) >> 20; took > 64 {
			t.Errorf("%s, interpreted: %v: its stack took %d MiB", c.file, c.interpret, took)
		}
	}
}
