//go:build !wasm

package tlp

import (
	"os"
	"unsafe"
)

// These stubs let editors and go vet load the package on other platforms.

func hostLog(_ uint32, text unsafe.Pointer, size uint32) {
	_, _ = os.Stderr.Write(unsafe.Slice((*byte)(text), size))
}

func hostMetric(_, _, _ uint32) {}

func hostReplaceValue(uint32, unsafe.Pointer, uint32) {}

func hostReplaceHeaders(uint32, unsafe.Pointer, uint32) {}

func hostInDataSet(unsafe.Pointer, uint32) uint32 { return 0 }
