//go:build !wasm

package tlp

// The host of a unit test.

import (
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"unsafe"
)

// testHost holds the state of a call of the policy. Parallel tests take turns, as a module has one thread.
var testHost struct {
	sync.Mutex
	verdicts []TestVerdict
	dataSet  []string
	values   map[string]string
}

func hostLog(_ uint32, text unsafe.Pointer, size uint32) {
	fmt.Fprintln(os.Stderr, unsafe.String((*byte)(text), size))
}

func hostMetric(_, _, _ uint32) {}

func hostValidUntil(_, _ uint32) {}

func hostReplaceValue(record uint32, value unsafe.Pointer, size uint32) {
	v := &testHost.verdicts[record]
	v.Replaced, v.Value = true, string(unsafe.Slice((*byte)(value), size))
}

func hostReplaceHeaders(record uint32, headers unsafe.Pointer, size uint32) {
	v := &testHost.verdicts[record]
	v.Replaced, v.Headers = true, nil
	for key, value := range decodeHeaders(slices.Clone(unsafe.Slice((*byte)(headers), size))) {
		v.Headers = append(v.Headers, Header{key, value})
	}
}

func hostInDataSet(key unsafe.Pointer, size uint32) uint32 {
	if text := unsafe.String((*byte)(key), size); testHost.values[text] != "" || slices.Contains(testHost.dataSet, text) {
		return 1
	}
	return 0
}

func hostLookup(key unsafe.Pointer, size uint32, to unsafe.Pointer, capacity uint32) int32 {
	value, ok := testHost.values[unsafe.String((*byte)(key), size)]
	if !ok {
		return -1
	}
	return int32(copy(unsafe.Slice((*byte)(to), capacity), value))
}

func hostEditField(record, field, operation uint32, at unsafe.Pointer, size uint32) {
	content := slices.Clone(unsafe.Slice((*byte)(at), size))
	bits := le.Uint64(append(slices.Clip(content), make([]byte, 8)...))
	v := &testHost.verdicts[record]
	if v.Edits == nil {
		v.Edits = map[int]any{}
	}
	v.Replaced, v.Edits[int(field)] = true, map[FieldKind]any{
		opRedact: Redacted, opRemove: Removed, FieldNull: nil, FieldBool: bits != 0, FieldInt: int64(bits), FieldUint: bits,
		FieldFloat: math.Float64frombits(bits), FieldString: string(content), FieldBytes: content,
	}[FieldKind(operation)]
}
