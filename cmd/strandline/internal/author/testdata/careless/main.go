// A policy without the SDK that keeps everything, and does one thing wrong: what its
// settings say.
package main

import (
	"bytes"
	"encoding/binary"
	"unsafe"
)

var (
	le    = binary.LittleEndian
	arena []uint64
	wrong string
)

func main() {}

//go:wasmexport tlp_abi_1
func marker() {}

//go:wasmexport tlp_alloc
func alloc(size uint32) unsafe.Pointer {
	arena = make([]uint64, size/8+1)
	return unsafe.Pointer(&arena[0])
}

//go:wasmexport tlp_configure
func configure(at unsafe.Pointer, size uint32) int32 {
	_, value, _ := bytes.Cut(unsafe.Slice((*byte)(at), size), []byte(":")) // {"do":"..."}
	wrong = string(bytes.Trim(value, `"}`))
	return 0
}

//go:wasmexport tlp_retention
func retention(in unsafe.Pointer, size uint32, to unsafe.Pointer, capacity uint32) int32 {
	facts := unsafe.Slice((*byte)(in), size)
	n := le.Uint32(facts[8:])
	need := 16 + 8*n
	if capacity < need && wrong != "room" {
		return -4
	}
	out := unsafe.Slice((*byte)(to), capacity)
	clear(out)
	copy(out, "TLD1")
	le.PutUint32(out[4:], n)
	switch {
	case wrong == "end" && size != le.Uint32(facts[24:]):
		out[16] = 4
	case wrong == "fuel":
		for i := range 120_000 {
			arena[len(arena)-1] += uint64(i)
		}
	case wrong == "flag" && le.Uint32(facts[28:]) == 0 && n == 0: // the self-test has a flag
		return -1
	}
	return int32(need)
}
