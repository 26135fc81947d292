package wasm

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/tiers"
)

// Default sizes of the input and output buffer. The batches of a compaction share an instance. A
// retention pass is a single call, after which the memory is cleared, so its buffer is smaller.
const (
	passArena  = 32 << 10
	batchArena = 2 << 20
)

// maxCalls limits the calls per instance, which bounds the effect of memory leaks.
const maxCalls = 256

// Run is one task of a policy: a retention pass or a compaction pass. It belongs to one goroutine
// and has at most one instance, which is never reused by another task.
type Run struct {
	policy    *Policy
	ctx       context.Context // its end aborts waits and calls
	inst      *instance
	minBuffer int    // minimum buffer size for input and output
	size      uint32 // current buffer size
	memory    int64  // bytes taken from the host's budget
	spareFuel int64  // left over from earlier batches
	used      Usage
	parts     parts
	dataSet   plugins.DataSet

	codec      plugins.FieldCodec
	withFields []plugins.Record // the buffer of decide
	replaced   []plugins.Record // the buffer of checkFixedPoint
	until      int64            // see ValidUntil
	call       *partCall        // nil before the first batch
	clock      *clockReading    // nil outside of checkIndependence
}

// Usage is the resource usage of a run.
type Usage struct {
	Calls      int
	Fuel       int64
	Instances  int
	Pages      uint32  // peak memory of an instance
	Suppressed int     // dropped log lines
	Metrics    []int64 // increments of the manifest's counters
	FuelLimit  int64   // sum of the calls' budgets
}

var (
	_ plugins.Retainer  = (*Run)(nil)
	_ plugins.Compactor = (*Run)(nil)
)

// Begin starts a task. The instance is created on the first call.
func (p *Policy) Begin(ctx context.Context) (*Run, error) {
	if !p.enter() {
		return nil, tiers.E(tiers.Closed, "run policy", p.String(), "the module was unloaded")
	}
	return &Run{policy: p, ctx: ctx, minBuffer: passArena, used: Usage{Metrics: make([]int64, len(p.Manifest.Metrics))}}, nil
}

// Manifest returns the policy's manifest.
func (r *Run) Manifest() plugins.Manifest { return r.policy.Manifest }

// Retain implements plugins.Retainer.
func (r *Run) Retain(pass *plugins.Pass) ([]plugins.Decision, error) {
	pass = pass.ForABI(r.policy.Manifest.ABIMinor)
	var ds []plugins.Decision
	q := request{
		kind: plugins.Retention, about: tiers.TopicPartition{Topic: pass.Topic, Partition: pass.Partition}, now: pass.Now, seed: uint64(pass.Now), items: len(pass.Segments),
		in: abi.PassSize(pass), out: abi.DecisionsSize(len(pass.Segments)),
		write: func(dst []byte) error {
			_, err := abi.AppendPass(dst, pass)
			return err
		},
		read: func(out []byte) (err error) {
			var decided int
			if ds, decided, err = abi.ReadDecisions(out, len(pass.Segments)); err == nil {
				err = r.policy.Manifest.CheckDecisions(pass, ds[:decided])
			}
			return err
		},
	}
	if err := r.invoke(q); err != nil {
		return nil, err
	}
	return ds, nil
}

// Put invokes the module with encoded input (see package abi) and an output buffer of the given
// size, and returns the raw output. It is meant for test tools and validates neither. Each byte of
// the output buffer adds the fuel of one item, and a batch's input counts as record bytes.
func (r *Run) Put(kind plugins.Kind, input []byte, outputSize int) (output []byte, err error) {
	const nowAt = 32 // in both headers; the Go runtime cannot start at time 0
	at := int64(1)
	if len(input) >= nowAt+8 {
		at = max(at, int64(binary.LittleEndian.Uint64(input[nowAt:])))
	}
	err = r.invoke(request{
		kind: kind, about: tiers.TopicPartition{Topic: "test-input"}, now: at, seed: uint64(at), items: outputSize, in: len(input), out: outputSize,
		payload: len(input), batch: &batchCall{},
		write: func(dst []byte) error {
			copy(dst[:len(input)], input)
			return nil
		},
		read: func(out []byte) error {
			output = bytes.Clone(out)
			return nil
		},
	})
	return output, err
}

// request is one call of a module.
type request struct {
	kind    plugins.Kind
	about   tiers.TopicPartition
	now     int64
	seed    uint64
	items   int
	in, out int        // bytes
	payload int        // bytes of keys, values and headers in a batch
	batch   *batchCall // nil for a retention pass
	write   func(dst []byte) error
	read    func(out []byte) error
}

// repeats reports whether the policy has already seen the input.
func (q request) repeats() bool { return q.batch != nil && q.batch.recheck }

// budget returns the fuel and CPU time for a request.
func (q request) budget(l plugins.Limits) (fuel int64, limit time.Duration) {
	if q.kind == plugins.Retention {
		return l.FuelFor(q.items), l.RetentionTime
	}
	shares := max(1, (q.payload+callBytes-1)/callBytes)
	return l.FuelFor(q.items) + int64(q.payload)*l.FuelPerByte, time.Duration(shares) * l.CompactionTime
}

// errOutOfMemory accompanies the failure of an instance that was refused memory. Each language
// fails in its own way then, and few of them name the cause.
var errOutOfMemory = errors.New("the policy ran out of memory")

// invoke runs a request. A failure discards the instance.
func (r *Run) invoke(q request) error {
	if err := r.try(q); err != nil {
		return tiers.E(tiers.Other, "run policy", r.policy.String()+" for "+q.about.String(), "%w", errors.Join(err, r.drop()))
	}
	return nil
}

func (r *Run) try(q request) error {
	p := r.policy
	if !p.Manifest.Decides(q.kind) {
		return plugins.Fail(plugins.ABI, "the module is not a %s policy: its manifest does not declare that kind", q.kind)
	}
	// Acquire memory first, so that the holder of an execution slot never waits.
	if err := r.reserveMemory(q); err != nil {
		return err
	}
	if err := p.host.running.Acquire(r.ctx, 1); err != nil {
		return plugins.Fail(plugins.Busy, "timed out waiting for other policies to finish: %w", err)
	}
	defer p.host.running.Release(1)
	return r.put(q)
}

func (r *Run) put(q request) error {
	p := r.policy
	if r.inst == nil {
		if err := r.start(q); err != nil {
			return err
		}
	}
	i := r.inst
	i.session.now, i.session.batch, i.session.lines.muted = q.now, nil, q.repeats()
	i.session.mayLookUp = q.kind == plugins.Compaction || p.Manifest.ABIMinor >= plugins.FieldsMinor
	i.session.dataSet, i.session.timer.shared = r.dataSet, r.clock
	if q.kind == plugins.Compaction {
		i.session.batch = q.batch
	}
	input, output, ok := i.input(q.in, q.out)
	if !ok {
		return plugins.Fail(plugins.Init, "the policy's buffer is too small for %d bytes of input", q.in)
	}
	if err := q.write(input); err != nil {
		return fmt.Errorf("cannot encode the policy's input: %w", err)
	}
	fuel, limit := q.budget(p.limits)
	available := fuel + r.spareFuel
	err := i.call(i.decides(q.kind), q.in, output, available, limit)
	left := max(0, i.session.left)
	r.used.Calls++
	r.used.Fuel += available - left
	r.used.FuelLimit += fuel
	if q.kind == plugins.Compaction {
		// A garbage collector may clean up after a large batch during a small one. The cap keeps an
		// endless loop from spending the savings of a whole task.
		r.spareFuel = min(left, max(fuel, r.spareFuel))
	}
	if err != nil && i.region.full {
		return fmt.Errorf("%w (%w: it is limited to %d KiB by policies.memory_bytes or needs.memory_pages)",
			err, errOutOfMemory, len(i.region.all)>>10)
	}
	if err != nil {
		return err
	}
	return q.read(output)
}

// reserveMemory ensures that the instance's buffer fits the request, or reserves memory for a new
// one.
func (r *Run) reserveMemory(q request) error {
	p := r.policy
	need := q.in + 15 + q.out
	if r.inst != nil && (r.inst.calls >= maxCalls || need > int(r.size)) {
		if err := r.drop(); err != nil {
			return err
		}
	}
	if r.memory > 0 {
		return nil
	}
	minBuffer := r.minBuffer
	if q.kind == plugins.Compaction {
		minBuffer = batchArena
	}
	size := max(minBuffer, int(p.Manifest.Needs.ArenaBytes), (need+7)&^7, len(p.config))
	bytes := int64(p.limits.MemoryPages) * plugins.PageSize
	if int64(size) >= bytes {
		return plugins.Fail(plugins.Init, "%d bytes of input and output exceed the policy's memory of %d bytes; raise needs.memory_pages or policies.memory_bytes", need, bytes)
	}
	if err := p.host.memory.Acquire(r.ctx, bytes); err != nil {
		return plugins.Fail(plugins.Busy, "timed out waiting for other policies to release memory: %w", err)
	}
	r.size, r.memory = uint32(size), bytes
	return nil
}

func (r *Run) start(q request) (err error) {
	p := r.policy
	log := p.host.conf.Log.Named("policy."+p.Manifest.Name).With("policy", p.String(), "partition", q.about.String())
	s := newSession(q.now, q.seed, len(p.Manifest.Metrics), lines{log: log, muted: q.repeats()})
	s.lines.observe, _ = r.ctx.Value(observerKey{}).(func(hclog.Level, string))
	r.inst, err = p.start(r.ctx, s, r.size)
	r.used.Instances++
	return err
}

// drop closes the instance, if there is one, and releases its memory.
func (r *Run) drop() error {
	defer r.policy.host.memory.Release(r.memory)
	i := r.inst
	r.inst, r.memory = nil, 0
	if i == nil {
		return nil
	}
	r.used.Suppressed += i.session.lines.suppressed
	if i.module != nil {
		r.used.Pages = max(r.used.Pages, i.module.Memory().Size()/plugins.PageSize)
	}
	for m, n := range i.session.metrics {
		r.used.Metrics[m] += n
	}
	return i.close()
}

// Close ends the task and returns its resource usage. The run must not be used afterwards.
func (r *Run) Close() Usage {
	if err := r.drop(); err != nil {
		r.policy.host.conf.Log.Error("failed to close a policy instance", "policy", r.policy.String(), "err", err)
	}
	r.policy.mu.Lock()
	defer r.policy.mu.Unlock()
	r.policy.leave()
	return r.used
}
