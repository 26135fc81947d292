package wasm

import (
	"context"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/wasm/meter"
)

// hostFunction is a function that modules can import.
type hostFunction struct {
	module, name string
	params       []api.ValueType
	results      []api.ValueType
	cost         int64 // fuel for a call
	call         func(s *session, mem api.Memory, stack []uint64)
}

const (
	i32 = api.ValueTypeI32
	i64 = api.ValueTypeI64
)

func types(ts ...api.ValueType) []api.ValueType { return ts }

// abiFunctions returns the host functions of the tlp ABI.
func abiFunctions() []hostFunction {
	return slices.Concat([]hostFunction{
		{abi.Host, abi.Log, types(i32, i32, i32), nil, 1000, logLine},
		{abi.Host, abi.Metric, types(i32, i32, i32), nil, 100, addMetric},
	}, recordFunctions(), fieldFunctions(), timeFunctions())
}

func hostFunctions() []hostFunction { return append(abiFunctions(), wasi()...) }

func logLine(s *session, mem api.Memory, stack []uint64) {
	level := hclog.Level(min(max(int32(stack[0]), int32(hclog.Trace)), int32(hclog.Error)))
	at, size := uint32(stack[1]), uint32(stack[2])
	s.lines.add(level, s.read(mem, at, min(size, maxMessage+1)))
}

func addMetric(s *session, _ api.Memory, stack []uint64) {
	if s.batch != nil && s.batch.recheck { // its records were already counted
		return
	}
	if id := uint32(stack[0]); int(id) < len(s.metrics) {
		s.metrics[id] += int64(uint64(uint32(stack[2]))<<32 | uint64(uint32(stack[1])))
	}
}

// read returns a view of the module's memory, valid until the module resumes. An out-of-bounds
// range aborts the call.
func (s *session) read(mem api.Memory, at, size uint32) []byte {
	if fuel := int64(size) / 16; fuel > 0 { // the limits were checked when the module called the host
		s.pay(fuel)
	}
	b, ok := mem.Read(at, size)
	if !ok {
		panic(plugins.Fail(plugins.Trap, "the policy passed %d bytes at address %d, outside of its memory", size, at))
	}
	return b
}

// provide registers the host functions with rt.
func provide(ctx context.Context, rt wazero.Runtime) error {
	tick := func(ctx context.Context, stack []uint64) {
		stack[0] = uint64(sessionOf(ctx).refill(int64(stack[0])))
	}
	_, err := rt.NewHostModuleBuilder(meter.Reserved).NewFunctionBuilder().
		WithGoFunction(api.GoFunc(tick), types(i64), types(i64)).Export(meter.Tick).Instantiate(ctx)
	if err != nil {
		return err
	}
	for _, fs := range [][]hostFunction{abiFunctions(), wasi()} {
		b := rt.NewHostModuleBuilder(fs[0].module)
		for _, f := range fs {
			call := func(ctx context.Context, m api.Module, stack []uint64) {
				s := sessionOf(ctx)
				s.pay(f.cost)
				f.call(s, m.Memory(), stack)
			}
			b = b.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(call), f.params, f.results).Export(f.name)
		}
		if _, err := b.Instantiate(ctx); err != nil {
			return err
		}
	}
	return nil
}

// sameTypes compares the meter's value types with the engine's.
func sameTypes(found []meter.ValueType, want []api.ValueType) bool {
	return slices.EqualFunc(found, want, func(a meter.ValueType, b api.ValueType) bool { return byte(a) == b })
}
