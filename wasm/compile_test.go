package wasm

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/wasm/meter"
)

// function is a module with one function, of that many locals of type i64 and that
// code. What it is made of is small; what a compiler makes of it is not.
func function(locals uint32, code []byte) []byte {
	body := binary.AppendUvarint([]byte{1}, uint64(locals))
	body = append(append(append(body, 0x7e), code...), 0x0b)
	section := append(binary.AppendUvarint([]byte{1}, uint64(len(body))), body...)
	out := []byte("\x00asm\x01\x00\x00\x00\x01\x04\x01\x60\x00\x00\x03\x02\x01\x00\x0a")
	return append(binary.AppendUvarint(out, uint64(len(section))), section...)
}

// blocks is n empty blocks, one after the other or in each other.
func blocks(n int, nested bool) []byte {
	if nested {
		return append(bytes.Repeat([]byte{0x02, 0x40}, n), bytes.Repeat([]byte{0x0b}, n)...)
	}
	return bytes.Repeat([]byte{0x02, 0x40, 0x0b}, n)
}

// branches is a br_table with n targets.
func branches(n int) []byte {
	return append(binary.AppendUvarint([]byte{0x41, 0, 0x0e}, uint64(n)), make([]byte, n+1)...)
}

// TestCompileBombs checks that modules that would take seconds or hours to compile are rejected
// before compilation.
func TestCompileBombs(t *testing.T) {
	h, _ := openHost(t, nil)
	for name, module := range map[string][]byte{
		"nested blocks":       function(1, blocks(50_000, true)),
		"locals times blocks": function(200, blocks(8000, false)),
		"many blocks":         function(1, blocks(100_000, false)),
		"br_table":            function(1, branches(500_000)),
		"50 M locals":         function(50_000_000, nil),
		"a long function":     function(1, bytes.Repeat([]byte{0x01}, 200_000)),
		"100 MB":              make([]byte, 100<<20),
		"cut off":             function(1, nil)[:20],
		"no module":           []byte("<html>404</html>"),
		"nothing":             nil,
	} {
		began := time.Now()
		_, err := h.Load(t.Context(), Source{Module: module, Grant: grant()})
		if took := time.Since(began); plugins.ClassOf(err) != plugins.Scan || took > time.Second {
			t.Errorf("%s: after %v: %v", name, took, err)
		}
	}
}

// TestTheWorstThatIsAllowed: what just keeps to all limits can be compiled within
// those of a child, with much to spare.
func TestTheWorstThatIsAllowed(t *testing.T) {
	for name, code := range map[string][]byte{
		"nested blocks":       function(48, blocks(2000, true)),
		"locals times blocks": function(1000, blocks(999, false)),
		"many blocks":         function(12, blocks(8191, false)),
		"br_table":            function(1, branches(4096)),
	} {
		m, err := meter.Build(code, meter.DefaultLimits(), 0)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		c := child(t)
		c.CPU = 10 * time.Second
		if err := c.Compile(t.Context(), t.TempDir(), m.Code); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestChildIsEnded checks that resource limits stop a compilation that validation would allow.
func TestChildIsEnded(t *testing.T) {
	const noThread = "echo 'runtime/cgo: pthread_create failed: Resource temporarily unavailable' >&2; exit 2"
	bomb := function(1, blocks(50_000, true))
	for _, c := range []struct {
		change func(*Child)
		module []byte
		why    string
	}{
		{func(c *Child) { c.Time = time.Second }, bomb, "compilation took more than 1s"},
		{func(c *Child) { c.CPU = time.Second }, bomb, "more than 1s of CPU"},
		{func(c *Child) { c.Memory = 64 << 20 }, function(20_000_000, nil), "more than 64 MiB of memory"},
		{func(*Child) {}, []byte("nonsense"), "invalid magic"},
		{func(c *Child) { c.Command = []string{"/bin/false"} }, bomb, "exit status 1"},
		{func(c *Child) { c.Command = []string{"/bin/sh", "-c", noThread} }, bomb, "MiB of memory"},
	} {
		child := child(t)
		c.change(&child)
		err := child.Compile(t.Context(), t.TempDir(), c.module)
		if plugins.ClassOf(err) != plugins.Compile || !strings.Contains(err.Error(), c.why) {
			t.Errorf("%v, want %q", err, c.why)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(100*time.Millisecond, cancel)
	if err := child(t).Compile(ctx, t.TempDir(), bomb); !errors.Is(err, context.Canceled) || plugins.ClassOf(err) != plugins.Busy {
		t.Errorf("given up: %v", err)
	}
}

// TestChildGetsNothingOfOurs checks that the compiler process does not inherit credentials.
func TestChildGetsNothingOfOurs(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "a secret")
	err := Child{Command: []string{"/bin/sh", "-c", `echo "it has ${AWS_SECRET_ACCESS_KEY-nothing}" >&2; exit 1`}}.Compile(t.Context(), t.TempDir(), nil)
	if err == nil || !strings.Contains(err.Error(), "it has nothing") {
		t.Error(err)
	}
}

// TestChildEndsWithItsParent checks that the compiler process exits when its parent dies.
func TestChildEndsWithItsParent(t *testing.T) {
	c := child(t)
	cmd := exec.CommandContext(t.Context(), c.Command[0], c.Command[1], t.TempDir())
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	bomb := function(1, blocks(50_000, true))
	if _, err := in.Write(append(compileRequest{uint32(len(bomb)), 20, 2048}.header(), bomb...)); err != nil {
		t.Fatal(err)
	}
	in.Close()
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 3 || cmd.ProcessState.UserTime() > 5*time.Second {
		t.Errorf("%v after %v", err, cmd.ProcessState.UserTime())
	}
}

// TestWaitingToBeCompiledIsNoFault checks that a module is not blamed for waiting on another
// compilation.
func TestWaitingToBeCompiledIsNoFault(t *testing.T) {
	h, _ := openHost(t, nil)
	h.cache.turn <- struct{}{}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := h.Compile(ctx, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}); plugins.ClassOf(err) != plugins.Busy {
		t.Errorf("%v, want %s", err, plugins.Busy)
	}
}

// counter counts what is compiled.
type counter struct {
	Compiler
	n int
}

func (c *counter) Compile(ctx context.Context, codeDir string, module []byte) error {
	c.n++
	return c.Compiler.Compile(ctx, codeDir, module)
}

// TestCache checks that machine code is reused unless it was modified.
func TestCache(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "directory")
	count := &counter{Compiler: InProcess{}}
	src := Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}
	reload := func(what string, want int) {
		t.Helper()
		h, _ := openHost(t, func(c *Config) { c.Dir, c.Compiler = dir, count })
		r := begin(t, load(t, h, src))
		defer r.Close()
		if compareWithReference(t, r, reference{days: 7}); count.n != want {
			t.Errorf("%s: compiled %d times, want %d", what, count.n, want)
		}
	}
	reload("new", 1)
	reload("again", 1)
	if st, err := os.Stat(dir); err != nil || st.Mode().Perm() != 0o700 {
		t.Errorf("the directory is open to others: %v, %v", st.Mode(), err)
	}
	n := 1
	for what, corrupt := range map[string]func(codeDir, code string, b []byte) error{
		"a bit of the code":        func(_, code string, b []byte) error { b[len(b)/2] ^= 1; return os.WriteFile(code, b, 0o600) },
		"the table of functions":   func(_, code string, b []byte) error { b[20] ^= 1; return os.WriteFile(code, b, 0o600) },
		"one byte short":           func(_, code string, b []byte) error { return os.WriteFile(code, b[:len(b)-1], 0o600) },
		"no code":                  func(_, code string, _ []byte) error { return os.Remove(code) },
		"no sums":                  func(codeDir, _ string, _ []byte) error { return os.Remove(filepath.Join(codeDir, sums)) },
		"a file that is not of it": func(codeDir, _ string, b []byte) error { return os.WriteFile(filepath.Join(codeDir, "x"), b, 0o600) },
		"not used for a long time": func(codeDir, _ string, _ []byte) error {
			return os.Chtimes(codeDir, time.Time{}, time.Now().Add(-2*unused))
		},
		"nothing but an empty list": func(codeDir, code string, _ []byte) error {
			return errors.Join(os.Remove(code), os.Truncate(filepath.Join(codeDir, sums), 0))
		},
	} {
		dirs, err := filepath.Glob(filepath.Join(dir, "*"))
		if err != nil || len(dirs) != 1 {
			t.Fatalf("%s: %v, %v", what, dirs, err)
		}
		names, err := files(dirs[0])
		if err != nil || len(names) != 1 {
			t.Fatalf("%s: %v, %v", what, names, err)
		}
		code := filepath.Join(dirs[0], names[0])
		b, err := os.ReadFile(code)
		if err == nil {
			err = corrupt(dirs[0], code, b)
		}
		if err != nil {
			t.Fatal(err)
		}
		n++
		reload(what, n)
	}
	half, now := filepath.Join(dir, partial+"half"), filepath.Join(dir, partial+"now")
	old := time.Now().Add(-2 * halfDone)
	if err := errors.Join(os.Mkdir(half, 0o700), os.Mkdir(now, 0o700), os.Chtimes(half, old, old)); err != nil {
		t.Fatal(err)
	}
	reload("a compiler that was killed", n)
	if left, _ := filepath.Glob(filepath.Join(dir, partial+"*")); !slices.Equal(left, []string{now}) {
		t.Errorf("left over: %v, want only what another process may be at", left)
	}
}

// TestCodeForOnce: machine code of a module that is loaded for once runs, and is gone from
// the disk, but is not compiled again for the next load. What is there for others is used, and stays.
func TestCodeForOnce(t *testing.T) {
	dir := t.TempDir()
	count := &counter{Compiler: InProcess{}}
	h, _ := openHost(t, func(c *Config) { c.Dir, c.Compiler = dir, count })
	src := Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}
	for i, want := range []struct{ compiled, dirs int }{{1, 0}, {1, 0}, {1, 1}, {1, 1}} {
		src.Once = i != 2
		r := begin(t, load(t, h, src))
		compareWithReference(t, r, reference{days: 7})
		r.Close()
		if dirs, err := os.ReadDir(dir); err != nil || len(dirs) != want.dirs || count.n != want.compiled {
			t.Errorf("load %d: compiled %d times, %d directories, %v, want %+v", i+1, count.n, len(dirs), err, want)
		}
	}
}

// TestOnlyTheLatestTriedModuleIsRemembered also checks that no module gets the code of another.
func TestOnlyTheLatestTriedModuleIsRemembered(t *testing.T) {
	count := &counter{Compiler: InProcess{}}
	h, _ := openHost(t, func(c *Config) { c.Dir, c.Compiler = t.TempDir(), count })
	for i, name := range []string{"guest.wasm", "moody.wasm", "guest.wasm"} {
		retention := manifest()
		retention.Kinds = []plugins.Kind{plugins.Retention}
		m, err := h.Compile(t.Context(), Source{Module: module(t, name, retention), Grant: grant(), Once: true})
		if err != nil || count.n != i+1 {
			t.Fatalf("%s: compiled %d times: %v", name, count.n, err)
		}
		m.Close()
	}
}

// during does something else before what was compiled is in its place.
type during struct {
	Compiler
	do func()
}

func (d during) Compile(ctx context.Context, codeDir string, module []byte) error {
	defer d.do()
	return d.Compiler.Compile(ctx, codeDir, module)
}

// TestProcessesShareACache: one that opens it, or compiles the same module, while another
// one compiles takes nothing away from it.
func TestProcessesShareACache(t *testing.T) {
	dir := t.TempDir()
	src := Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}
	h, _ := openHost(t, func(c *Config) {
		c.Dir = dir
		c.Compiler = during{InProcess{}, func() {
			other, _ := openHost(t, func(c *Config) { c.Dir = dir })
			load(t, other, src)
		}}
	})
	r := begin(t, load(t, h, src))
	defer r.Close()
	compareWithReference(t, r, reference{days: 7})
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("%v, %v: want the machine code of one module", entries, err)
	}
}

// TestCodeOfAnotherMachine: the engine's name for it is another, and it stays where
// it is.
func TestCodeOfAnotherMachine(t *testing.T) {
	count := &counter{Compiler: InProcess{}}
	h, _ := openHost(t, func(c *Config) { c.Compiler = count })
	src := Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}
	load(t, h, src)
	h.cache.machine += " with another processor"
	load(t, h, src)
	if count.n != 2 {
		t.Errorf("compiled %d times, want 2", count.n)
	}
}

func TestPinned(t *testing.T) {
	h, _ := openHost(t, nil)
	src := Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()}
	src.Digest = load(t, h, src).Digest
	load(t, h, src)
	src.Module = append(src.Module, "\x00\x02\x01x"...)
	if _, err := h.Load(t.Context(), src); plugins.ClassOf(err) != plugins.Digest {
		t.Error(err)
	}
	src.Digest = ""
	src.Grant.Capabilities = nil
	if _, err := h.Load(t.Context(), src); plugins.ClassOf(err) != plugins.Grant {
		t.Error(err)
	}
	src.Module, _ = Attach(src.Module, manifest())
	if _, err := h.Load(t.Context(), src); plugins.ClassOf(err) != plugins.ABI || !strings.Contains(err.Error(), "2 custom sections") {
		t.Error(err)
	}
}

// exporting returns a policy that fails when called and exports n functions.
func exporting(t *testing.T, n int) []byte {
	t.Helper()
	vector := func(n int, items []byte) []byte { return append(binary.AppendUvarint(nil, uint64(n)), items...) }
	bytesOf := func(b []byte) []byte { return vector(len(b), b) }
	var types, exports, code []byte
	for i, f := range []struct {
		name string
		code string
	}{
		{abi.Marker, "\x00\x0b"}, {abi.Alloc, "\x00\x41\x80\x80\x04\x0b"}, {abi.Configure, "\x00\x41\x00\x0b"}, {abi.Retention, "\x00\x00\x0b"},
	} {
		types, exports, code = append(types, byte(i)), append(append(exports, bytesOf([]byte(f.name))...), 0, byte(i)), append(code, bytesOf([]byte(f.code))...)
	}
	for i := range n {
		types, code = append(types, 0), append(code, 2, 0, 0x0b)
		exports = append(append(exports, bytesOf(fmt.Append(nil, i))...), 0)
		exports = binary.AppendUvarint(exports, uint64(i+4))
	}
	exports = append(append(exports, bytesOf([]byte(abi.Memory))...), 2, 0)
	out := []byte("\x00asm\x01\x00\x00\x00")
	for _, s := range []struct {
		id   byte
		body []byte
	}{
		{1, []byte("\x04\x60\x00\x00\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7f\x60\x04\x7f\x7f\x7f\x7f\x01\x7f")},
		{3, vector(n+4, types)},
		{5, []byte{1, 0, 64}},
		{7, vector(n+5, exports)},
		{10, vector(n+4, code)},
	} {
		out = append(append(out, s.id), bytesOf(s.body)...)
	}
	out, err := Attach(out, hostileManifest())
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestFailingTakesNoTime: what the engine has to know to report where a call failed, it knows
// before the first call. With this module that takes a second, which no deadline sees.
func TestFailingTakesNoTime(t *testing.T) {
	h, _ := openHost(t, nil)
	began := time.Now()
	m, err := h.Compile(t.Context(), Source{Module: exporting(t, 19_900), Grant: grant()})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	compiled := time.Now()
	_, err = m.With(t.Context(), nil)
	if took, before := time.Since(compiled), compiled.Sub(began); plugins.ClassOf(err) != plugins.Trap || took > before/4 {
		t.Errorf("%v to compile, then %v to fail with %v", before, took, err)
	}
}
