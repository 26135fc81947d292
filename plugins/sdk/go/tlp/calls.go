package tlp

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"path"
	"runtime"
	"strings"
	"unsafe"
)

// The state of the exports. A module has one policy and one thread.
var (
	le        = binary.LittleEndian
	settings  Settings
	retainer  Retainer
	compactor Compactor
	arena     []uint64
)

const (
	internal     = -1
	badSettings  = -2
	badInput     = -3
	tooSmall     = -4
	unsupported  = -5
	outputHeader = 16
)

//go:wasmexport tlp_abi_1
func marker() {}

// sizesMarker makes the build choose an ABI version that has Pass.TopicBytes and Pass.FreeDiskBytes.
//
//go:wasmexport tlp_sizes
func sizesMarker() {}

//go:wasmexport tlp_alloc
func alloc(size uint32) unsafe.Pointer {
	arena = make([]uint64, (size+7)/8) // referenced, so that it is not collected
	return unsafe.Pointer(unsafe.SliceData(arena))
}

//go:wasmexport tlp_configure
func configure(at unsafe.Pointer, size uint32) (status int32) {
	defer runtime.Gosched() // lets the garbage collector run between calls
	defer func() {
		if e := recover(); e != nil {
			Log(Error, panicText(e))
			status = badSettings
		}
	}()
	if settings == nil {
		Log(Error, "no policy: call tlp.Retention or tlp.Compaction in an init function")
		return internal
	}
	dec := json.NewDecoder(bytes.NewReader(unsafe.Slice((*byte)(at), size)))
	dec.DisallowUnknownFields()
	err := dec.Decode(settings)
	if err == nil {
		err = settings.Valid()
	}
	if err != nil {
		Log(Error, err.Error())
		return badSettings
	}
	return 0
}

//go:wasmexport tlp_retention
func retention(in unsafe.Pointer, size uint32, to unsafe.Pointer, capacity uint32) (n int32) {
	defer runtime.Gosched()
	p, out := (*Pass)(in), unsafe.Slice((*byte)(to), capacity)
	switch {
	case size < uint32(unsafe.Sizeof(*p)) || p.magic != magic("TLR1") || !inBounds(size, p.total, p.segments, p.stride, p.count, unsafe.Sizeof(Segment{})):
		return badInput
	case retainer == nil:
		return unsupported
	case uint64(capacity) < outputHeader+8*uint64(p.count):
		return tooSmall
	}
	out = begin(out[:outputHeader+8*p.count], "TLD1", p.count)
	return respond(out, func() error {
		return retainer.Retain(p, unsafe.Slice((*Decision)(unsafe.Add(to, outputHeader)), p.count))
	})
}

//go:wasmexport tlp_compaction
func compaction(in unsafe.Pointer, size uint32, to unsafe.Pointer, capacity uint32) (n int32) {
	defer yieldAfter(size)
	b, out := (*Batch)(in), unsafe.Slice((*byte)(to), capacity)
	if size < uint32(unsafe.Sizeof(*b)) || b.magic != magic("TLC1") || !inBounds(size, b.total, b.records, b.stride, b.count, unsafe.Sizeof(Record{})) {
		return badInput
	}
	need, reasons := outputHeader+b.count, outputHeader+(b.count+1)&^1
	if b.Flags&Explain != 0 {
		need = reasons + 2*b.count
	}
	switch {
	case compactor == nil:
		return unsupported
	case capacity < need:
		return tooSmall
	}
	out = begin(out[:need], "TLV1", b.count)
	v := &Verdicts{drop: out[outputHeader:][:b.count]}
	if b.Flags&Explain != 0 {
		v.reasons = unsafe.Slice((*uint16)(unsafe.Add(to, reasons)), b.count)
	}
	return respond(out, func() error { return compactor.Compact(b, v) })
}

// unyielded counts the bytes of input since the garbage collector last had a turn.
var unyielded uint32

// yieldAfter lets the garbage collector run, but treats small calls as one. The host checks each replacement in a
// call of its own, which takes hardly longer than a turn of the scheduler.
func yieldAfter(input uint32) {
	unyielded += input
	if unyielded >= 16<<10 {
		unyielded = 0
		runtime.Gosched()
	}
}

func magic(s string) uint32 { return le.Uint32([]byte(s)) }

// inBounds reports whether the items that the header describes lie within the input.
func inBounds(size, total, first uint32, stride uint16, count uint32, item uintptr) bool {
	return total <= size && uintptr(stride) >= item && (first|uint32(stride))%8 == 0 && uint64(first)+uint64(count)*uint64(stride) <= uint64(total)
}

// begin initializes the output to keep everything.
func begin(out []byte, magic string, count uint32) []byte {
	clear(out)
	copy(out, magic)
	le.PutUint32(out[4:], count)
	return out
}

// respond runs the policy. After a failure, the output buffer holds as much of the error message as
// fits, and the host takes the rest from the log.
func respond(out []byte, decide func() error) (n int32) {
	defer func() {
		if e := recover(); e != nil {
			n = fail(out, panicText(e))
		}
	}()
	if err := decide(); err != nil {
		return fail(out, err.Error())
	}
	return int32(len(out))
}

// panicText describes a panic with the innermost line of the author's code. Call it from a deferred
// function, while the frames that panicked are still on the stack.
func panicText(value any) string {
	callers := make([]uintptr, 256)
	frames := runtime.CallersFrames(callers[:runtime.Callers(1, callers)])
	self, more := frames.Next()
	var stack []runtime.Frame // without the SDK and the runtime
	project := ""
	for more {
		var f runtime.Frame
		f, more = frames.Next()
		if strings.HasPrefix(f.Function, "main.") {
			project = path.Dir(f.File) + "/"
		}
		if path.Dir(f.File) != path.Dir(self.File) && !strings.HasPrefix(f.Function, "runtime.") {
			stack = append(stack, f)
		}
	}
	// If a library implements the whole policy, the project is not on the stack, and the innermost call counts.
	for _, f := range stack {
		if file, inProject := strings.CutPrefix(f.File, project); inProject {
			return fmt.Sprintf("panic at %s:%d: %v", file, f.Line, value)
		}
	}
	return fmt.Sprint("panic: ", value)
}

func fail(out []byte, why string) int32 {
	Log(Error, why)
	le.PutUint16(out, uint16(copy(out[2:], why[:min(len(why), 512)])))
	return internal
}

func part(head unsafe.Pointer, total, from, length uint32) []byte {
	return unsafe.Slice((*byte)(head), total)[from:][:length:length]
}
