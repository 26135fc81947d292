package wasm

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/strandline-io/strandline/plugins"
)

// slice is the fuel that a module gets at a time, during which it cannot be interrupted. It lasts
// 5 to 20 microseconds, or 2 milliseconds if every instruction misses the cache.
const slice = 1 << 14

// session is the host's state for an instance. It belongs to the instance's goroutine.
type session struct {
	// State of the current call.
	left   int64 // fuel that is not in the module's gauge
	timer  cpuTimer
	stack  reflect.Value // the engine's stack for the running function
	called api.Function  // the owner of stack, which is slow to look up
	lines  lines
	batch  *batchCall // nil unless the call is tlp_compaction

	mayLookUp bool            // the call is one that can have a data set
	dataSet   plugins.DataSet // may be nil

	// State of the instance.
	task    context.Context // its end aborts a call
	region  *region
	now     int64  // Unix milliseconds, from the input
	slept   uint64 // nanoseconds
	random  *rand.ChaCha8
	metrics []int64
}

// bulk is the fuel of an instruction that touches 4 MB. From this size on, the host faults the
// pages in first, because the instruction could otherwise run uninterrupted for 200 ms.
const bulk = 1 << 18

type sessionKey struct{}

func sessionOf(ctx context.Context) *session { return ctx.Value(sessionKey{}).(*session) }

func newSession(now int64, seed uint64, metrics int, log lines) *session {
	var s [32]byte
	binary.LittleEndian.PutUint64(s[:], seed)
	return &session{task: context.Background(), now: now, random: rand.NewChaCha8(s), metrics: make([]int64, metrics), lines: log}
}

// begin sets the budget of the next calls. The gauge starts empty, so the module refills it at
// once.
func (s *session) begin(fuel int64, limit time.Duration) {
	s.left = fuel
	s.timer.start(limit)
}

// end must follow each begin, on the same goroutine.
func (s *session) end() {
	s.timer.stop()
	s.lines.end()
}

// maxStack limits a module's stack in bytes. Calls are charged for their frames, so the stack grows
// by at most a few megabytes between checks.
const maxStack = 8 << 20

// call runs a function. The engine lets a stack grow to 100 MB outside the memory limit and has no
// API for its size, so the session reads it by reflection. Counting calls instead would be slow.
// TestStackKeepsToItsLimit detects an incompatible wazero upgrade.
func (s *session) call(ctx context.Context, f api.Function, stack []uint64) error {
	if engine := reflect.Indirect(reflect.ValueOf(f)); f != s.called && engine.Kind() == reflect.Struct {
		s.called, s.stack = f, engine.FieldByName("stack")
	}
	return f.CallWithStack(ctx, stack)
}

// refill takes the gauge's value and returns its new value. It aborts the call if fuel or time has
// run out.
func (s *session) refill(shows int64) int64 {
	s.left += shows
	s.check(0)
	if shows < -bulk {
		s.region.touch(func() { s.check(0) })
	}
	give := min(s.left, slice)
	s.left -= give
	return give
}

// pay charges fuel for work in the host. The gauge, which holds at most one slice, may still cover
// it.
func (s *session) pay(fuel int64) {
	s.left -= fuel
	s.check(slice)
}

// inParts calls work for successive chunks of b, charging fuel and checking the deadline for each.
func (s *session) inParts(b []byte, work func([]byte)) {
	for part := range slices.Chunk(b, 64<<10) {
		s.pay(int64(len(part)))
		work(part)
	}
}

func (s *session) check(covered int64) {
	if s.left+covered < 0 {
		panic(plugins.Fail(plugins.Fuel, "the policy ran out of fuel (its instruction budget); "+
			"optimize it, or raise policies.fuel, policies.fuel_per_segment or policies.fuel_per_byte"))
	}
	if s.timer.expired() {
		panic(plugins.Fail(plugins.Deadline, "the policy exceeded its time limit; optimize it, or raise policies.timeout"))
	}
	if s.task.Err() != nil {
		panic(plugins.Fail(plugins.Busy, "the policy was interrupted: %w", context.Cause(s.task)))
	}
	if s.stack.Kind() == reflect.Slice && s.stack.Len()*int(s.stack.Type().Elem().Size()) > maxStack {
		panic(plugins.Fail(plugins.Trap, "stack overflow: the policy used more than %d MiB of stack", maxStack>>20))
	}
}
