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
