package meter

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

var errEmpty = errors.New("no fuel")

// endless is the result of a function that ran out of fuel.
const endless = "no fuel"

// results runs the exported functions f0, f1 and so on, each in a new instance, and returns their
// results and memory. It skips those known not to terminate.
func results(ctx context.Context, conf wazero.RuntimeConfig, module []byte, known []string) ([]string, error) {
	rt := wazero.NewRuntimeWithConfig(ctx, conf.WithMemoryLimitPages(16))
	defer rt.Close(ctx)
	var left int64
	tick := func(_ context.Context, stack []uint64) {
		if left += int64(stack[0]); left < 0 {
			panic(errEmpty)
		}
		stack[0] = 0
	}
	if _, err := rt.NewHostModuleBuilder(Reserved).NewFunctionBuilder().
		WithGoFunction(api.GoFunc(tick), []api.ValueType{api.ValueTypeI64}, []api.ValueType{api.ValueTypeI64}).Export(Tick).Instantiate(ctx); err != nil {
		return nil, err
	}
	compiled, err := rt.CompileModule(ctx, module)
	if err != nil {
		return nil, err
	}
	var out []string
	for i := 0; compiled.ExportedFunctions()[fmt.Sprintf("f%d", i)] != nil; i++ {
		if i < len(known) && known[i] == endless {
			out = append(out, endless)
			continue
		}
		left = 100_000
		m, err := rt.InstantiateModule(ctx, compiled, wazero.NewModuleConfig().WithName("").WithStartFunctions(Start))
		if err != nil {
			return nil, err
		}
		out = append(out, result(ctx, m, i))
		m.Close(ctx)
	}
	return out, nil
}

func result(ctx context.Context, m api.Module, i int) string {
	f := m.ExportedFunction(fmt.Sprintf("f%d", i))
	args := make([]uint64, len(f.Definition().ParamTypes()))
	for j := range args {
		args[j] = uint64(i + j)
	}
	results, err := f.Call(ctx, args...)
	if errors.Is(err, errEmpty) {
		return endless
	}
	out, _, _ := strings.Cut(fmt.Sprint(results, err), "\n")
	if mem := m.ExportedMemory("memory"); mem != nil {
		b, _ := mem.Read(0, mem.Size())
		out += fmt.Sprintf(" %d %x", mem.Size(), sha256.Sum256(b))
	}
	return out
}

// compare checks that a module behaves the same with and without metering, and returns the results.
func compare(t *testing.T, conf wazero.RuntimeConfig, module []byte) []string {
	t.Helper()
	m, err := Build(module, DefaultLimits(), 0)
	if err != nil || m.Pages > 16 || len(m.Imports) > 0 {
		return nil
	}
	got, err := results(t.Context(), conf, m.Code, nil)
	if errors.Is(err, errEmpty) {
		return nil // it does not come to an end when it is started
	}
	want, plain := results(t.Context(), conf, module, got)
	if plain != nil && (strings.Contains(plain.Error(), "custom section") || strings.Contains(plain.Error(), "section custom")) {
		return nil // names that cannot be read are left out
	}
	if (err == nil) != (plain == nil) || !slices.Equal(got, want) {
		t.Errorf("plain: %v %v\nmetered: %v %v", want, plain, got, err)
	}
	return got
}

// FuzzModules checks that metering rejects a module, leaves it invalid, or preserves its results.
func FuzzModules(f *testing.F) {
	b, err := os.ReadFile("testdata/everything.wasm")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, module []byte) { compare(t, wazero.NewRuntimeConfigInterpreter(), module) })
}

// FuzzPrograms does the same with valid modules only, and compiles them.
func FuzzPrograms(f *testing.F) {
	f.Add([]byte("a loop that calls itself"))
	f.Add([]byte{9, 8, 7, 10, 11, 12, 13, 200, 100, 50, 25, 12, 6, 3, 1})
	f.Fuzz(func(t *testing.T, choices []byte) {
		module := program(choices)
		if _, err := Build(module, DefaultLimits(), 0); err != nil {
			t.Fatalf("a valid module was rejected: %v", err)
		}
		compare(t, wazero.NewRuntimeConfigCompiler(), module)
	})
}
