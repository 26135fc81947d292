package wasm

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// attack is a module of testdata/hostile with its expected result.
type attack struct {
	file     string
	class    plugins.Class // expected failure; "" if the attack succeeds harmlessly
	wantText string        // in the error, or in the log
	slow     bool          // fuel for hours
	pages    uint32        // of memory that it is granted, if not the default
}

// hostileManifest requests no capabilities and 2 MiB of memory, because some attacks touch much
// memory.
func hostileManifest() plugins.Manifest {
	return plugins.Manifest{Name: "hostile", Version: "1", Kinds: []plugins.Kind{plugins.Retention}, Needs: plugins.Needs{ArenaBytes: 2 << 20}}
}

func (a attack) source(t testing.TB) Source {
	t.Helper()
	src := Source{Module: module(t, filepath.Join("hostile", a.file+".wasm"), hostileManifest()), Grant: grant()}
	if a.slow {
		src.Grant.Limits.Fuel = 1 << 50
	}
	if a.class == plugins.Deadline {
		src.Grant.Limits.RetentionTime = 100 * time.Millisecond
	}
	if a.pages > 0 {
		src.Grant.Limits.MemoryPages = a.pages
	}
	return src
}

// callAttacks returns the attacks that begin when the policy is called for partition 666.
func callAttacks() []attack {
	return []attack{
		{file: "loop", class: plugins.Fuel},
		{file: "loop", class: plugins.Deadline, slow: true},
		{file: "recursion", class: plugins.Fuel},
		{file: "recursion", class: plugins.Deadline, slow: true},
		{file: "calltree", class: plugins.Fuel},
		{file: "calltree", class: plugins.Deadline, slow: true},
		{file: "fill", class: plugins.Fuel, pages: 1024},
		{file: "fill", class: plugins.Deadline, pages: 1024, slow: true},
		{file: "copy", class: plugins.Fuel, pages: 1024},
		{file: "copy", class: plugins.Deadline, pages: 1024, slow: true},
		{file: "slow", class: plugins.Fuel},
		{file: "slow", class: plugins.Deadline, slow: true},
		{file: "chase", class: plugins.Fuel},
		{file: "chase", class: plugins.Deadline, slow: true},
		{file: "logflood", class: plugins.Fuel, wantText: `again\n\x1b[31m`},
		{file: "logflood", class: plugins.Deadline, slow: true, wantText: "log output truncated"},
		{file: "logpointer", class: plugins.Trap, wantText: "outside of its memory"},
		{file: "grow", class: plugins.Output, wantText: "256 bytes"},
		{file: "growhuge", class: plugins.Fuel},
		{file: "growhuge", class: plugins.Output, wantText: "0 bytes", slow: true},
		{file: "stack", class: plugins.Trap, wantText: "stack overflow"},
		{file: "operands", class: plugins.Status, slow: true},
		{file: "unreachable", class: plugins.Trap, wantText: "unreachable in attack, called by tlp_retention"},
		{file: "outofbounds", class: plugins.Trap, wantText: "out of bounds memory access"},
		{file: "divzero", class: plugins.Trap, wantText: "integer divide by zero"},
		{file: "hugeanswer", class: plugins.Output, wantText: "2147483647 bytes"},
		{file: "shortanswer", class: plugins.Output},
		{file: "badanswer", class: plugins.Output, wantText: "action 5"},
		{file: "expire", class: plugins.Output, wantText: `requires the capability "expire"`},
		{file: "status", class: plugins.Status, wantText: `status -101: broken\n\x1b[31m!`},
		{file: "exit", class: plugins.Exit, wantText: "code 0"},
		{file: "sleep"},
		{file: "random"},
	}
}

// cpuTime is the process's CPU time, which a busy machine barely affects.
func cpuTime(t testing.TB) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// TestHostileModules checks that each attack ends with the expected class, and that the same run
// works afterwards.
func TestHostileModules(t *testing.T) {
	h, out := openHost(t, nil)
	for _, a := range callAttacks() {
		name := a.file
		if a.slow {
			name += " for hours"
		}
		t.Run(name, func(t *testing.T) {
			r := begin(t, load(t, h, a.source(t)))
			instances := 1
			if a.class != "" {
				instances = 2 // a failed instance is never reused
			}
			defer func() {
				if used := r.Close(); used.Instances != instances {
					t.Errorf("%d instances, want %d", used.Instances, instances)
				}
			}()
			out.Reset()
			pass := samplePass()
			want, err := r.Retain(pass)
			if err != nil {
				t.Fatal(err)
			}
			pass.Partition = 666
			began := cpuTime(t)
			_, err = r.Retain(pass)
			if took := cpuTime(t) - began; plugins.ClassOf(err) != a.class || took > 20*time.Second {
				t.Errorf("after %v: %v, want %s", took, err, a.class)
			}
			if err != nil && !strings.Contains(err.Error()+out.String(), a.wantText) || strings.ContainsAny(out.String(), "\x1b") {
				t.Errorf("%v, and logged %s, want %s", err, out, a.wantText)
			}
			if n := strings.Count(out.String(), "\n"); n > maxLines+1 {
				t.Errorf("%d lines were logged", n)
			}
			pass.Partition = 0
			if got, err := r.Retain(pass); err != nil || !slices.Equal(got, want) {
				t.Errorf("afterwards: %v, %v, want %v", got, err, want)
			}
		})
	}
	if !h.memory.TryAcquire(h.conf.Memory) {
		t.Error("memory was not given back")
	}
}

// TestHostileAtLoad covers the attacks that fail while the module is loaded.
func TestHostileAtLoad(t *testing.T) {
	h, _ := openHost(t, nil)
	for _, a := range []attack{
		{file: "startloop", class: plugins.Fuel},
		{file: "initloop", class: plugins.Fuel},
		{file: "tablegrow", class: plugins.Scan, wantText: "table.grow"},
		{file: "hugetable", class: plugins.Scan, wantText: "entries"},
		{file: "hugememory", class: plugins.Grant, wantText: "30000 pages"},
		{file: "memory64", class: plugins.Scan, wantText: "64-bit"},
		{file: "sharedmemory", class: plugins.Scan, wantText: "shared"},
		{file: "tailcall", class: plugins.Scan, wantText: "0x12"},
		{file: "unknownimport", class: plugins.Import, wantText: "evil.syscall"},
		{file: "badimport", class: plugins.Import, wantText: "wrong signature"},
		{file: "importedmemory", class: plugins.Import, wantText: "memory tlp.log"},
		{file: "noretention", class: plugins.ABI, wantText: "tlp_retention(i32, i32, i32, i32) -> i32"},
		{file: "newerabi", class: plugins.ABI, wantText: "targets tlp_abi_2, but this release supports tlp_abi_1"},
		{file: "nomemory", class: plugins.ABI, wantText: `"memory"`},
		{file: "wrongtype", class: plugins.ABI, wantText: "tlp_retention"},
		{file: "badalloc", class: plugins.Init, wantText: "tlp_alloc function returned address 65528"},
		{file: "badconfig", class: plugins.Config, wantText: "rejected its settings"},
		{file: "forgetful", class: plugins.SelfTest},
	} {
		p, err := h.Load(t.Context(), a.source(t))
		got := plugins.ClassOf(err)
		if got == plugins.Deadline && a.class == plugins.Fuel {
			got = plugins.Fuel // on a busy machine the time is over first
		}
		if got != a.class || !strings.Contains(err.Error(), a.wantText) {
			t.Errorf("%s: %v, want %s", a.file, err, a.class)
		}
		if err == nil {
			p.Close()
		}
	}
	if !h.memory.TryAcquire(h.conf.Memory) {
		t.Error("memory was not given back")
	}
}

// TestDeterminism checks that random numbers and the clock depend only on the task, and that sleeps
// return at once.
func TestDeterminism(t *testing.T) {
	h, _ := openHost(t, nil)
	pass := samplePass()
	pass.Partition = 666
	invoke := func(file string) []plugins.Decision {
		r := begin(t, load(t, h, attack{file: file}.source(t)))
		defer r.Close()
		ds, err := r.Retain(pass)
		if err != nil {
			t.Fatal(err)
		}
		return ds
	}
	if ds := invoke("sleep"); ds[0].Arg != 3600 {
		t.Errorf("an hour of sleep took %d seconds", ds[0].Arg)
	}
	first, second := invoke("random"), invoke("random")
	if !slices.Equal(first, second) || first[0].Arg == 0 || int64(first[1].Arg) != pass.Now/1000 {
		t.Errorf("%v, then %v", first[:2], second[:2])
	}
	pass.Now++
	if other := invoke("random"); other[0].Arg == first[0].Arg {
		t.Error("another task has the same random numbers")
	}
}

// TestEveryHostileModuleIsUsed: a file that no table names tests nothing.
func TestEveryHostileModuleIsUsed(t *testing.T) {
	source, err := os.ReadFile("hostile_test.go")
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob("testdata/hostile/*.wat")
	if err != nil || len(files) < 30 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	for _, f := range files {
		if name := strings.TrimSuffix(filepath.Base(f), ".wat"); !strings.Contains(string(source), `{file: "`+name+`"`) {
			t.Errorf("%s is in no table", name)
		}
	}
}
