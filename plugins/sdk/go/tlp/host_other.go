//go:build !wasm

package tlp

// The host of a unit test.

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"unsafe"
)

// testHost holds the state of a TestBatch.Compact call. Parallel tests take turns, as a module has one thread.
var testHost struct {
	sync.Mutex
	verdicts []TestVerdict
	dataSet  []string
}

func hostLog(_ uint32, text unsafe.Pointer, size uint32) {
	fmt.Fprintln(os.Stderr, unsafe.String((*byte)(text), size))
}

func hostMetric(_, _, _ uint32) {}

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
	if slices.Contains(testHost.dataSet, unsafe.String((*byte)(key), size)) {
		return 1
	}
	return 0
}
