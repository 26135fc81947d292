package wasm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/plugins"
)

// TestHostFunctionsTakeAnything checks that for any arguments a host function returns or aborts the
// call, and never crashes the host.
func TestHostFunctionsTakeAnything(t *testing.T) {
	h, _ := openHost(t, nil)
	r := begin(t, load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}))
	defer r.Close()
	must(t, r.Retain, samplePass())
	mem, s := r.inst.module.Memory(), r.inst.session
	s.lines.log = hclog.NewNullLogger()
	edges := []uint64{0, 1, 2, 8, 1000, uint64(mem.Size()) - 8, uint64(mem.Size()), 0x7fffffff, 0xffffffff}
	ended := 0
	for _, f := range hostFunctions() {
		for n := 1; len(f.params) > 0; n++ {
			stack := make([]uint64, len(f.params))
			rest := n
			for i := range min(len(stack), 4) { // only functions that ignore their arguments have more
				stack[i], rest = edges[rest%len(edges)], rest/len(edges)
			}
			if rest > 0 {
				break
			}
			s.begin(1<<40, time.Minute)
			func() {
				defer func() {
					if e := recover(); e != nil {
						ended++
						if err, ok := e.(error); !ok || plugins.ClassOf(err) == "" {
							t.Errorf("%s%v: %v", f.name, stack, e)
						}
					}
				}()
				f.call(s, mem, stack)
			}()
		}
	}
	if ended < 1000 {
		t.Errorf("%d calls were ended", ended)
	}
}

// TestHostStopsWithTheModule: what a module has the host do ends with its time, also in the
// middle of one call about all of its memory.
func TestHostStopsWithTheModule(t *testing.T) {
	const fuel = 1 << 40
	h, _ := openHost(t, nil)
	r := begin(t, load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}))
	defer r.Close()
	must(t, r.Retain, samplePass())
	mem, s := r.inst.module.Memory(), r.inst.session
	mem.Grow(plugins.DefaultLimits().MemoryPages - mem.Size()/plugins.PageSize)
	for name, stack := range map[string][]uint64{"random_get": {0, uint64(mem.Size())}, "fd_write": {1, 0, 1, 8}} {
		f := hostFunctions()[slices.IndexFunc(hostFunctions(), func(f hostFunction) bool { return f.name == name })]
		func() {
			defer func() {
				err, _ := recover().(error)
				if done := fuel - s.left; plugins.ClassOf(err) != plugins.Deadline || done >= int64(mem.Size()) {
					t.Errorf("%s: %v after %d bytes of %d, want %s before", name, err, done, mem.Size(), plugins.Deadline)
				}
			}()
			mem.WriteUint64Le(0, uint64(mem.Size())<<32) // what fd_write is to write: from 0, all of it
			s.begin(fuel, time.Millisecond)
			f.call(s, mem, stack)
		}()
	}
}

func TestGuestLogging(t *testing.T) {
	var out bytes.Buffer
	l := lines{log: hclog.New(&hclog.LoggerOptions{Output: &out, DisableTime: true})}
	l.write([]byte("a line in "))
	l.write([]byte("two parts\n\nand one without an end"))
	l.add(hclog.Warn, []byte("bad \xff\x00\u202e\t"+strings.Repeat("x", 2*maxLine)))
	l.end()
	if l.write(make([]byte, 2*maxLine)); len(l.partial) > maxLine {
		t.Errorf("%d bytes of a line without an end are kept", len(l.partial))
	}
	l.partial = nil
	for range maxLines + 5 {
		l.add(hclog.Info, []byte("again"))
	}
	l.end()
	got := strings.Split(strings.TrimSpace(out.String()), "\n")
	want := []string{"a line in two parts", "and one without an end"}
	if !strings.HasSuffix(got[0], want[0]) || !strings.HasSuffix(got[2], want[1]) {
		t.Errorf("%q", got[:3])
	}
	if !strings.Contains(got[1], "bad \uFFFD\\x00\\u202e\tx") || !strings.HasSuffix(got[1], "x...") || len(got[1]) > maxLine+40 {
		t.Errorf("%q", got[1])
	}
	if len(got) != 3+maxLines+1 || !strings.Contains(got[len(got)-1], "lines=5") || l.suppressed != 5 {
		t.Errorf("%d lines, the last %q", len(got), got[len(got)-1])
	}
}

// TestClassifyAbort checks that a trap is reported with its location, and that a host error is
// passed through however deeply it is wrapped.
func TestClassifyAbort(t *testing.T) {
	err := errors.New("wasm error: unreachable\nwasm stack trace:\n\t.inner(i32,i32) i32\n\t.outer()")
	if got := classifyAbort(err).Error(); got != "E_TRAP: wasm error: unreachable in inner, called by outer" {
		t.Error(got)
	}
	if got := classifyAbort(fmt.Errorf("module[] failed: %w", plugins.Fail(plugins.Fuel, "x"))).Error(); got != "E_FUEL: x" {
		t.Error(got)
	}
}
