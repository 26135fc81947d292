package meter

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// one makes a module of a single function without parameters: groups of locals and
// code, without its end. More sections may follow the types.
func one(locals, code []byte, more ...[]byte) []byte {
	out := append([]byte(magic), secType, 4, 1, 0x60, 0, 0)
	rest := [][]byte{{secFunction, 2, 1, 0}}
	body := append(slices.Concat(locals, code), opEnd)
	rest = append(rest, append(more, appendBytes([]byte{secCode}, appendBytes([]byte{1}, body)))...)
	slices.SortStableFunc(rest, func(a, b []byte) int { return bytes.IndexByte(sequence(), a[0]) - bytes.IndexByte(sequence(), b[0]) })
	return append(out, slices.Concat(rest...)...)
}

func sequence() []byte { o := order(); return o[:] }

// section is one with a body of less than 128 bytes.
func section(id byte, body ...byte) []byte { return appendBytes([]byte{id}, body) }

func repeat(n int, code ...byte) []byte { return bytes.Repeat(code, n) }

// locals declares n locals of type i64.
func locals(n uint32) []byte { return append(appendU32([]byte{1}, n), byte(I64)) }

// nested is n blocks in each other.
func nested(n int) []byte { return append(repeat(n, opBlock, emptyBlock), repeat(n, opEnd)...) }

// TestRejected checks that modules that endanger the engine or could reach the gauge are rejected
// with a specific error.
func TestRejected(t *testing.T) {
	none := []byte{0}
	for name, c := range map[string]struct {
		module []byte
		why    string
	}{
		"the gauge is set":         {one(none, []byte{opI64Const, 0, opGlobalSet, 0}), "undefined global 0"},
		"the gauge is exported":    {one(none, nil, []byte{secExport, 5, 1, 1, 'g', byte(Global), 0}), "undefined global 0"},
		"our local is used":        {one(none, []byte{opLocalGet, 0, opMemoryGrow, 0, opDrop}), "undefined local 0"},
		"our type is used":         {one(none, []byte{opBlock, 1, opEnd}), "invalid block type 1"},
		"a name of ours exported":  {one(none, nil, []byte{secExport, 10, 1, 6, '_', '_', 't', 'l', '_', 'x', byte(Func), 0}), "__tl_x"},
		"a name of ours imported":  {one(none, nil, []byte{secImport, 10, 1, 4, '_', '_', 't', 'l', 1, 'x', byte(Func), 0}), "__tl"},
		"table.grow":               {one(none, []byte{opMisc, miscTableGrow, 0}), "table.grow"},
		"tail call":                {one(none, []byte{0x12, 0}), "0x12"},
		"exceptions":               {one(none, []byte{0x06, emptyBlock}), "0x06"},
		"atomic instruction":       {one(none, []byte{0xfe, 3, 0}), "0xfe"},
		"relaxed vectors":          {one(none, []byte{opVector, 0x80, 2}), "vector instruction 256"},
		"shared memory":            {one(none, nil, []byte{secMemory, 4, 1, 3, 1, 2}), "shared"},
		"64-bit memory":            {one(none, nil, []byte{secMemory, 3, 1, 4, 1}), "64-bit"},
		"two memories":             {one(none, nil, []byte{secMemory, 5, 2, 0, 1, 0, 1}), "memories"},
		"a table of 400 M entries": {one(none, nil, append([]byte{secTable, 8, 1, byte(FuncRef), 0}, appendU32(nil, 400_000_000)...)), "65536 entries"},
		"50 M locals":              {one(locals(50_000_000), nil), "1024 local variables"},
		"deep blocks":              {one(none, nested(2001)), "2001 deep"},
		"many blocks":              {one(none, repeat(8193, opBlock, emptyBlock, opEnd)), "8192 blocks"},
		"locals times blocks":      {one(locals(250), repeat(4001, opBlock, emptyBlock, opEnd)), "250 locals times 4001 blocks"},
		"a branch to everywhere":   {one(none, append(append([]byte{opI32Const, 0}, appendU32([]byte{opBrTable}, 4097)...), repeat(4098, 0)...)), "4097 targets"},
		"a long function":          {one(none, repeat(128<<10, opNop)), "131072"},
		"many exports":             {one(none, nil, append([]byte{secExport}, appendBytes(nil, append(appendU32(nil, 20_001), repeat(20_001, 0, 0, 0)...))...)), "20001 exports"},
		"many custom sections":     {append(one(none, nil), repeat(1001, secCustom, 1, 0)...), "custom sections"},
		"code behind the end":      {one(none, []byte{opEnd}), "trailing bytes"},
		"a section twice":          {one(none, nil, []byte{secMemory, 3, 1, 0, 1}, []byte{secMemory, 3, 1, 0, 1}), "duplicated"},
		"not a module":             {[]byte("#!/bin/sh"), "not a WebAssembly module"},
		"a component":              {[]byte("\x00asm\x0d\x00\x01\x00"), "not a WebAssembly module"},
	} {
		if _, err := Build(c.module, DefaultLimits(), 0); err == nil || !strings.Contains(err.Error(), c.why) {
			t.Errorf("%s: %v, want %q", name, err, c.why)
		}
	}
}

// TestGaugesAreBounded: a module that is hardly more than places for a gauge does not become
// one of ten times the bytes.
func TestGaugesAreBounded(t *testing.T) {
	module := one([]byte{0}, repeat(4000, opLoop, emptyBlock, opEnd))
	lim := DefaultLimits()
	lim.Bytes = len(module)
	if m, err := Build(module, lim, 0); err == nil || !strings.Contains(err.Error(), "too many loops") {
		t.Errorf("%d bytes became %d: %v", len(module), len(m.Code), err)
	}
	if _, err := Build(module, DefaultLimits(), 0); err != nil {
		t.Error(err)
	}
}

// TestTickIsUnreachable checks that no invalid or ambiguously encoded index comes to refer to the
// added import. A module that could call it would control its own fuel.
func TestTickIsUnreachable(t *testing.T) {
	none, last := []byte{0}, []byte{0xff, 0xff, 0xff, 0xff, 0x0f} // the largest index: one more is 0
	table := section(secTable, 1, byte(FuncRef), 0, 1)
	for name, c := range map[string]struct {
		module []byte
		why    string
	}{
		"called":              {one(none, append([]byte{opI64Const, 0, opCall}, append(last, opDrop)...)), "undefined function 4294967295"},
		"undeclared function": {one(none, append([]byte{opRefFunc}, append(last, opDrop)...)), "undefined function 4294967295"},
		"started":             {one(none, nil, section(secStart, last...)), "start function 4294967295 does not exist"},
		"in a global":         {one(none, nil, section(secGlobal, slices.Concat([]byte{1, byte(FuncRef), 0, opRefFunc}, last, []byte{opEnd})...)), "undefined function 4294967295"},
		"in a table":          {one(none, nil, table, section(secElement, append([]byte{1, 0, opI32Const, 0, opEnd, 1}, last...)...)), "undefined function 4294967295"},
		"by a type of types":  {one(none, nil, table, section(secElement, 1, 5, 0x63, 0)), "reference type 0x63"},
		"by another kind":     {one(none, nil, table, section(secElement, 1, 1, 1, 0)), "kind 1"},
	} {
		if _, err := Build(c.module, DefaultLimits(), 0); err == nil || !strings.Contains(err.Error(), c.why) {
			t.Errorf("%s: %v, want %q", name, err, c.why)
		}
	}
}

// TestNothingHidesInAVector: the engine goes by the first byte of a vector
// instruction's number alone. One that is written longer than it has to be is a
// constant of 16 bytes for who reads all of it, and for the engine a shift with code
// behind it: here a loop without end.
func TestNothingHidesInAVector(t *testing.T) {
	hidden := []byte{opEnd, opLoop, emptyBlock, opBr, 0, opEnd, opNop, opNop, opNop, opNop, opNop, opNop, opNop, opNop, opBlock, emptyBlock}
	for _, number := range [][]byte{{0x8c, 0}, {0x8c, 0x80, 0}, {0x8d, 0}} {
		code := slices.Concat([]byte{opBlock, emptyBlock, opBr, 0, opVector}, number, hidden, []byte{opEnd})
		if _, err := Build(one([]byte{0}, code), DefaultLimits(), 0); err == nil || !strings.Contains(err.Error(), "non-minimal") {
			t.Errorf("% x: %v", number, err)
		}
	}
	for _, number := range [][]byte{{vecConst}, {0x8a, 1}} { // from 128 on they have two bytes
		code := append([]byte{opUnreachable, opVector}, number...)
		if number[0] == vecConst {
			code = append(code, hidden...)
		}
		if _, err := Build(one([]byte{0}, code), DefaultLimits(), 0); err != nil {
			t.Errorf("% x: %v", number, err)
		}
	}
}

// TestManyFunctions: a limit that needs a large module.
func TestManyFunctions(t *testing.T) {
	for n, ok := range map[int]bool{19_000: true, 20_001: false} {
		out := append([]byte(magic), secType, 4, 1, 0x60, 0, 0)
		out = appendBytes(append(out, secFunction), append(appendU32(nil, uint32(n)), make([]byte, n)...))
		out = appendBytes(append(out, secCode), append(appendU32(nil, uint32(n)), repeat(n, 2, 0, opEnd)...))
		if _, err := Build(out, DefaultLimits(), 0); (err == nil) != ok {
			t.Errorf("%d functions: %v", n, err)
		}
	}
}

// TestAtTheLimits: what is just allowed is accepted, so that the cases above fail
// for the reason that they name.
func TestAtTheLimits(t *testing.T) {
	for name, m := range map[string][]byte{
		"deep blocks":         one([]byte{0}, nested(2000)),
		"many blocks":         one([]byte{0}, repeat(8192, opBlock, emptyBlock, opEnd)),
		"locals times blocks": one(locals(250), repeat(400, opBlock, emptyBlock, opEnd)),
		"a long function":     one([]byte{0}, repeat(128<<10-2, opNop)),
		"a second export":     one([]byte{0}, nil, []byte{secExport, 5, 1, 1, 'f', byte(Func), 0}),
	} {
		if _, err := Build(m, DefaultLimits(), 0); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestTruncated: a module that was cut off anywhere, or in which a byte was turned
// over, never breaks the reader.
func TestTruncated(t *testing.T) {
	whole, err := os.ReadFile("testdata/everything.wasm")
	if err != nil {
		t.Fatal(err)
	}
	accepted := 0
	for i := range whole {
		if _, err := Build(whole[:i], DefaultLimits(), 0); err == nil {
			accepted++ // between two sections
		}
		bad := bytes.Clone(whole)
		bad[i] ^= 0xff
		_, _ = Build(bad, DefaultLimits(), 0)
	}
	if accepted > 12 {
		t.Errorf("%d of %d beginnings of a module were taken for one", accepted, len(whole))
	}
}

// TestModuleInspection: the host decides by what the meter reports about a module.
func TestModuleInspection(t *testing.T) {
	b, err := os.ReadFile("testdata/everything.wasm")
	if err != nil {
		t.Fatal(err)
	}
	m, err := Build(append(b, "\x00\x06\x04note!"...), DefaultLimits(), 0)
	if err != nil {
		t.Fatal(err)
	}
	f, ok := m.Function("f1")
	if !ok || !slices.Equal(f.Params, []ValueType{I32}) || !slices.Equal(f.Results, []ValueType{I32, I64}) || m.Pages != 1 || len(m.Exports) != 9 {
		t.Errorf("%+v, %v, %d pages, %d exports", f, ok, m.Pages, len(m.Exports))
	}
	if last := m.Custom[len(m.Custom)-1]; last.Name != "note" || string(last.Data) != "!" {
		t.Errorf("%+v", last)
	}
	if _, ok := m.Function("memory"); ok {
		t.Error("a memory is a function")
	}
	rt := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	defer rt.Close(t.Context())
	cm, err := rt.CompileModule(t.Context(), m.Code)
	if err != nil {
		t.Fatal(err)
	}
	if d := cm.ExportedFunctions()["f0"]; d.DebugName() != ".$3" && d.DebugName() != ".f0" {
		t.Errorf("f0 is called %q", d.DebugName())
	}
}

// TestLongNamesAreCut: a failure that names 30 functions would take gigabytes if each had a
// name of megabytes.
func TestLongNamesAreCut(t *testing.T) {
	name := strings.Repeat("n", longestName-1) + strings.Repeat("\u00fc", 1<<20)
	names := appendBytes([]byte{1}, appendBytes([]byte{1, 0}, name))
	m, err := Build(AppendCustom(one([]byte{0}, nil), "name", names), DefaultLimits(), 0)
	if err != nil {
		t.Fatal(err)
	}
	if want := appendBytes(nil, name[:longestName-1]); !bytes.HasSuffix(m.Code, want) {
		t.Errorf("%d bytes of a name of %d are left", len(m.Code), len(name))
	}
}

// TestErrorsAreShort checks that errors, which reach logs and clients, do not repeat megabytes of a
// name.
func TestErrorsAreShort(t *testing.T) {
	name := appendBytes(nil, Reserved+strings.Repeat("\x00", 1<<20))
	for _, s := range [][]byte{
		appendBytes([]byte{secExport}, slices.Concat([]byte{1}, name, []byte{byte(Func), 0})),
		appendBytes([]byte{secImport}, slices.Concat([]byte{1}, name, []byte{0, byte(Func), 0})),
	} {
		if _, err := Build(one([]byte{0}, nil, s), DefaultLimits(), 0); err == nil || len(err.Error()) > 1000 {
			t.Errorf("the error has %d bytes", len(fmt.Sprint(err)))
		}
	}
}

// TestProgramsBehaveAlike runs the check of FuzzPrograms on fixed programs, most of which must
// return a result.
func TestProgramsBehaveAlike(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	ended := 0
	for range 150 {
		choices := make([]byte, 20+rng.IntN(400))
		for i := range choices {
			choices[i] = byte(rng.Uint32())
		}
		for _, a := range compare(t, wazero.NewRuntimeConfigCompiler(), program(choices)) {
			if a != endless {
				ended++
			}
		}
	}
	if ended < 300 {
		t.Errorf("%d of 600 functions came to an end", ended)
	}
}

// TestBulkInstructionCost: one instruction can do the work of millions, and pays for it.
func TestBulkInstructionCost(t *testing.T) {
	const many = 1000
	three := func(n int32, op ...byte) []byte { // from 0 to 0, so many
		return slices.Concat([]byte{opI32Const, 0, opI32Const, 0, opI32Const}, appendS64(nil, int64(n)), []byte{opMisc}, op)
	}
	functions := append(appendU32(nil, many), make([]byte, many)...)
	tables := [][]byte{
		append([]byte{secTable}, appendBytes(nil, appendU32([]byte{1, byte(FuncRef), 0}, many))...),
		append([]byte{secElement}, appendBytes(nil, append([]byte{1, 1, 0}, functions...))...),
	}
	memory := [][]byte{
		section(secMemory, 1, 0, 1), section(secDataCount, 1),
		append([]byte{secData}, appendBytes(nil, append([]byte{1, 1}, appendBytes(nil, make([]byte, 16*many))...))...),
	}
	for name, c := range map[string]struct {
		code []byte
		with [][]byte
		fuel int64
	}{
		"memory.fill": {three(16*many, miscMemoryFill, 0), memory, many},
		"memory.copy": {three(16*many, miscMemoryCopy, 0, 0), memory, many},
		"memory.init": {three(16*many, miscMemoryInit, 0, 0), memory, many},
		"memory.grow": {[]byte{opI32Const, 3, opMemoryGrow, 0, opDrop}, memory, 3 * pageFuel},
		"table.copy":  {three(many, miscTableCopy, 0, 0), tables, many},
		"table.init":  {three(many, miscTableInit, 0, 0), tables, many},
		"table.fill": {
			slices.Concat([]byte{opI32Const, 0, opRefNull, byte(FuncRef), opI32Const}, appendS64(nil, many), []byte{opMisc, miscTableFill, 0}), tables, many,
		},
	} {
		m, err := Build(one([]byte{0}, c.code, append(c.with, section(secStart, 0))...), DefaultLimits(), 0)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if used := fuelOf(t, m.Code); used < c.fuel || used > c.fuel+20 {
			t.Errorf("%s took %d, want %d and some", name, used, c.fuel)
		}
	}
}

// fuelOf starts a module and returns the fuel that it used.
func fuelOf(t *testing.T, module []byte) int64 {
	t.Helper()
	used, _ := run(t, module)
	return used
}

// run starts a module and returns the fuel that it used and how often it checked the gauge.
func run(t *testing.T, module []byte) (used int64, checks int) {
	t.Helper()
	rt := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	defer rt.Close(t.Context())
	tick := func(_ context.Context, stack []uint64) {
		used -= int64(stack[0])
		stack[0] = 0
		checks++
	}
	var m api.Module
	_, err := rt.NewHostModuleBuilder(Reserved).NewFunctionBuilder().
		WithGoFunction(api.GoFunc(tick), []api.ValueType{api.ValueTypeI64}, []api.ValueType{api.ValueTypeI64}).Export(Tick).Instantiate(t.Context())
	if err == nil {
		m, err = rt.InstantiateWithConfig(t.Context(), module, wazero.NewModuleConfig().WithStartFunctions(Start))
	}
	if err != nil {
		t.Fatal(err)
	}
	return used - int64(m.ExportedGlobal(Gauge).Get()), checks
}
