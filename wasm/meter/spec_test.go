package meter

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// The WebAssembly specification tests come with wazero's module. Each script runs with plain and
// with metered modules, and every result must be the same.

// specDir is where the module cache has them.
func specDir(t *testing.T) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "github.com/tetratelabs/wazero").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	return filepath.Join(strings.TrimSpace(string(out)), "internal", "integration_test", "spectest")
}

type command struct {
	Type, Name, Filename, As string
	Line                     int
	ModuleType               string `json:"module_type"`
	Action                   struct {
		Type, Field, Module string
		Args                []value
	}
}

type value struct {
	Type     string
	LaneType string `json:"lane_type"`
	Value    any
}

// bits returns an argument as wazero wants it.
func (v value) bits(t *testing.T) []uint64 {
	t.Helper()
	lanes, isVector := v.Value.([]any)
	if !isVector {
		lanes = []any{v.Value}
	}
	width := map[string]int{"i8": 8, "i16": 16, "i32": 32, "f32": 32}[v.LaneType]
	if width == 0 {
		width = 64
	}
	out := make([]uint64, max(1, len(lanes)*width/64))
	for i, lane := range lanes {
		s, _ := lane.(string)
		if s == "null" || lane == nil {
			continue
		}
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			t.Fatalf("argument %v: %v", v, err)
		}
		if v.Type == "externref" {
			n++ // 0 is null
		}
		out[i*width/64] |= n << (i * width % 64)
	}
	return out
}

// world is one way to run a script.
type world struct {
	rt      wazero.Runtime
	build   func([]byte) ([]byte, error)
	modules map[string]api.Module
	last    api.Module // nil if it was rejected
}

func newWorld(t *testing.T, spectest []byte, build func([]byte) ([]byte, error)) *world {
	t.Helper()
	ctx := t.Context()
	w := &world{rt: wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfigCompiler()), build: build, modules: map[string]api.Module{}}
	tick := func(_ context.Context, stack []uint64) { stack[0] = 0 } // so the gauge is empty again at the next check
	_, err := w.rt.NewHostModuleBuilder(Reserved).NewFunctionBuilder().
		WithGoFunction(api.GoFunc(tick), []api.ValueType{api.ValueTypeI64}, []api.ValueType{api.ValueTypeI64}).Export(Tick).Instantiate(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.rt.InstantiateWithConfig(ctx, spectest, wazero.NewModuleConfig()); err != nil {
		t.Fatal(err)
	}
	return w
}

// load instantiates a module, and reports whether the meter rejected it.
func (w *world) load(ctx context.Context, module []byte, as string) (rejected, err error) {
	built, err := w.build(module)
	if err != nil {
		return err, err
	}
	m, err := w.rt.InstantiateWithConfig(ctx, built, wazero.NewModuleConfig().WithName(as).WithStartFunctions(Start))
	if err == nil {
		w.last = m
	}
	return nil, err
}

// act runs a command and returns the result as text.
func (w *world) act(t *testing.T, c command) string {
	t.Helper()
	m := w.last
	if c.Action.Module != "" {
		m = w.modules[c.Action.Module]
	}
	if c.Action.Type == "get" {
		return fmt.Sprint(m.ExportedGlobal(c.Action.Field).Get())
	}
	var args []uint64
	for _, a := range c.Action.Args {
		args = append(args, a.bits(t)...)
	}
	results, err := m.ExportedFunction(c.Action.Field).Call(t.Context(), args...)
	if err != nil {
		first, _, _ := strings.Cut(err.Error(), "\n")
		return first
	}
	return fmt.Sprint(results)
}

// tally counts what a script came to.
type tally struct {
	modules, results, invalid, rejected int
}

func TestSpecification(t *testing.T) {
	dir := specDir(t)
	spectest, err := os.ReadFile(filepath.Join(dir, "testdata", "spectest.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	scripts, err := filepath.Glob(filepath.Join(dir, "v2", "testdata", "*.json"))
	if err != nil || len(scripts) < 100 {
		t.Fatalf("%d scripts, %v", len(scripts), err)
	}
	var sum tally
	for _, s := range scripts {
		t.Run(strings.TrimSuffix(filepath.Base(s), ".json"), func(t *testing.T) { runScript(t, s, spectest, &sum) })
	}
	t.Logf("%d modules, %d results, %d modules that are not valid, %d rejected", sum.modules, sum.results, sum.invalid, sum.rejected)
	if sum.modules < 1500 || sum.results < 45_000 || sum.invalid < 2500 || sum.rejected > 7 {
		t.Error("that is not the whole specification")
	}
}

func runScript(t *testing.T, file string, spectest []byte, sum *tally) {
	t.Helper()
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var script struct{ Commands []command }
	if err := json.Unmarshal(raw, &script); err != nil {
		t.Fatal(err)
	}
	lim := DefaultLimits()
	lim.Params, lim.Locals, lim.BranchTargets = 100, 100_000, 100_000 // some scripts are about many
	plain := newWorld(t, spectest, func(b []byte) ([]byte, error) { return b, nil })
	metered := newWorld(t, spectest, func(b []byte) ([]byte, error) {
		m, err := Build(b, lim, 0)
		if err != nil {
			return nil, err
		}
		return m.Code, nil
	})
	defer plain.rt.Close(t.Context())
	defer metered.rt.Close(t.Context())
	for i, c := range script.Commands {
		as := ""
		if i+1 < len(script.Commands) && script.Commands[i+1].Type == "register" {
			as = script.Commands[i+1].As
		}
		runCommand(t, filepath.Dir(file), c, as, plain, metered, sum)
	}
}

func runCommand(t *testing.T, dir string, c command, as string, plain, metered *world, sum *tally) {
	t.Helper()
	switch c.Type {
	case "register":
	case "module", "assert_malformed", "assert_invalid", "assert_unlinkable", "assert_uninstantiable":
		if c.ModuleType == "text" {
			return
		}
		module, err := os.ReadFile(filepath.Join(dir, c.Filename))
		if err != nil {
			t.Fatal(err)
		}
		_, want := plain.load(t.Context(), module, as)
		rejected, got := metered.load(t.Context(), module, as)
		switch {
		case want != nil && got == nil:
			t.Fatalf("line %d: not a module (%v), until it was metered", c.Line, want)
		case want != nil:
			sum.invalid++
			return
		case rejected != nil && strings.Contains(rejected.Error(), "table.grow"):
			sum.rejected++
			metered.last = nil
		case got != nil:
			t.Fatalf("line %d: %v", c.Line, got)
		}
		sum.modules++
		if c.Name != "" {
			plain.modules[c.Name], metered.modules[c.Name] = plain.last, metered.last
		}
	case "assert_return", "action", "assert_trap", "assert_exhaustion":
		if metered.last == nil {
			return
		}
		if want, got := plain.act(t, c), metered.act(t, c); got != want {
			t.Errorf("line %d: %s returns %s, metered %s", c.Line, c.Action.Field, want, got)
		}
		sum.results++
	default:
		t.Fatalf("line %d: command %q", c.Line, c.Type)
	}
}
