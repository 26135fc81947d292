package wasm

import (
	"context"
	"errors"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/wasm/meter"
)

// Limits for initialization.
const (
	initFuel = 500_000_000
	initTime = 2 * time.Second
)

// instance is a running module with its own memory. It is discarded after a failure, because its
// state is then unknown.
type instance struct {
	ctx     context.Context // carries the session
	session *session
	regions *regions
	region  *region
	module  api.Module
	gauge   api.MutableGlobal
	retain  api.Function // looked up once, because each lookup allocates a stack
	compact api.Function
	arena   uint32 // address of the input and output buffer
	size    uint32 // of the arena
	calls   int
	stack   [4]uint64
}

// start creates an instance with an input and output buffer of the given size.
func (p *Policy) start(ctx context.Context, s *session, bufferSize uint32) (*instance, error) {
	l, err := p.host.regions.take(int(p.limits.MemoryPages) * plugins.PageSize)
	if err != nil {
		return nil, plugins.Fail(plugins.Busy, "cannot allocate memory for a policy instance: %w", err)
	}
	s.region, s.task = l, ctx
	ctx = experimental.WithMemoryAllocator(context.WithValue(ctx, sessionKey{}, s), l)
	i := &instance{ctx: ctx, session: s, regions: &p.host.regions, region: l, size: bufferSize}
	if err := i.begin(p); err != nil {
		return nil, errors.Join(err, i.close())
	}
	return i, nil
}

func (i *instance) begin(p *Policy) (err error) {
	i.session.begin(initFuel, initTime)
	defer i.session.end()
	// The random source is unused. Creating the engine's default takes as long as a small policy.
	conf := wazero.NewModuleConfig().WithName("").WithStartFunctions().WithRandSource(i.session.random)
	i.module, err = p.engine.InstantiateModule(i.ctx, p.compiled, conf)
	if err != nil {
		return i.session.aborted(err)
	}
	for _, name := range []string{meter.Start, abi.Initialize} {
		if f := i.module.ExportedFunction(name); f != nil {
			if err := i.session.call(i.ctx, f, i.stack[:]); err != nil {
				return i.session.aborted(err)
			}
		}
	}
	i.gauge = i.module.ExportedGlobal(meter.Gauge).(api.MutableGlobal)
	i.stack[0] = uint64(i.size)
	if err := i.session.call(i.ctx, i.module.ExportedFunction(abi.Alloc), i.stack[:]); err != nil {
		return i.session.aborted(err)
	}
	i.arena = uint32(i.stack[0])
	if end := uint64(i.arena) + uint64(i.size); i.arena == 0 || i.arena%8 != 0 || end > uint64(i.module.Memory().Size()) {
		return plugins.Fail(plugins.Init, "the policy's %s function returned address %d for %d bytes, which is null, not 8-byte aligned or out of bounds; the policy may need more memory",
			abi.Alloc, i.arena, i.size)
	}
	if !i.module.Memory().Write(i.arena, p.config) {
		return plugins.Fail(plugins.Init, "the policy's %s function returned a buffer that is too small for the policy's settings", abi.Alloc)
	}
	i.stack[0], i.stack[1] = uint64(i.arena), uint64(len(p.config))
	if err := i.session.call(i.ctx, i.module.ExportedFunction(abi.Configure), i.stack[:]); err != nil {
		return configureError{i.session.aborted(err)}
	}
	i.refundFuel()
	if status := abi.Status(int32(i.stack[0])); status != abi.OK {
		return configureError{plugins.Fail(plugins.Config, "%w%s", status, i.session.lines.lastLine())}
	}
	return nil
}

// ErrConfigure matches any failure within tlp_configure, whatever its class. Other settings may work.
var ErrConfigure = errors.New("the policy failed to read its settings")

type configureError struct{ error }

func (e configureError) Unwrap() error      { return e.error }
func (configureError) Is(target error) bool { return target == ErrConfigure }

// decides returns the exported function for a kind of policy.
func (i *instance) decides(kind plugins.Kind) api.Function {
	f, name := &i.retain, abi.Retention
	if kind == plugins.Compaction {
		f, name = &i.compact, abi.Compaction
	}
	if *f == nil {
		*f = i.module.ExportedFunction(name)
	}
	return *f
}

// refundFuel returns the fuel left in the gauge to the budget.
func (i *instance) refundFuel() {
	i.session.left += int64(i.gauge.Get())
	i.gauge.Set(0)
}

// input returns views of the input and output buffers in the module's memory.
func (i *instance) input(in, out int) (inputBuf, output []byte, ok bool) {
	from := (in + 15) &^ 15
	if from+out > int(i.size) {
		return nil, nil, false
	}
	all, ok := i.module.Memory().Read(i.arena, i.size)
	if !ok {
		return nil, nil, false
	}
	output = all[from : from+out]
	clear(output) // discard the previous output
	return all[:0:in], output, true
}

// call invokes the module and checks its status and output size.
func (i *instance) call(f api.Function, in int, output []byte, fuel int64, limit time.Duration) error {
	from := (in + 15) &^ 15
	i.stack = [4]uint64{uint64(i.arena), uint64(in), uint64(i.arena) + uint64(from), uint64(len(output))}
	i.calls++
	i.session.begin(fuel, limit)
	defer i.session.end()
	err := i.session.call(i.ctx, f, i.stack[:])
	i.refundFuel()
	if err != nil {
		return i.session.aborted(err)
	}
	switch n := int32(i.stack[0]); {
	case n < 0:
		return i.session.failed(abi.Status(n), output)
	case int(n) != len(output):
		return plugins.Fail(plugins.Output, "the policy returned an output size of %d bytes, expected %d", n, len(output))
	}
	return nil
}

// close frees the instance. Views of its memory must not be used any more.
func (i *instance) close() error {
	if i.module == nil { // the amount of dirty memory is unknown
		return i.region.free()
	}
	used := int(i.module.Memory().Size())
	return errors.Join(i.module.Close(i.ctx), i.regions.give(i.region, used))
}
