// A policy in Go that decides as guest.c does. A test builds it, so it is also the
// proof that modules of Go's own compiler run.
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -ldflags='-s -w'
package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"unsafe"
)

const hour = 3_600_000

var (
	le    = binary.LittleEndian
	arena []byte
	days  = int64(7)
)

func main() {}

//go:wasmexport tlp_abi_1
func marker() {}

//go:wasmexport tlp_alloc
func alloc(size uint32) unsafe.Pointer {
	arena = make([]byte, size+8) // never freed, so its address stays valid
	return unsafe.Pointer((uintptr(unsafe.Pointer(&arena[0])) + 7) &^ 7)
}

//go:wasmexport tlp_configure
func configure(at unsafe.Pointer, size uint32) int32 {
	defer runtime.Gosched() // lets the garbage collector go on between two calls
	dec := json.NewDecoder(bytes.NewReader(unsafe.Slice((*byte)(at), size)))
	dec.DisallowUnknownFields()
	conf := struct{ Days int64 }{days}
	if err := dec.Decode(&conf); err != nil {
		fmt.Fprintln(os.Stderr, "settings:", err)
		return -2
	}
	days = conf.Days
	return 0
}

//go:wasmexport tlp_retention
func retention(at unsafe.Pointer, size uint32, to unsafe.Pointer, capacity uint32) int32 {
	defer runtime.Gosched()
	in, out := unsafe.Slice((*byte)(at), size), unsafe.Slice((*byte)(to), capacity)
	count, stride := le.Uint32(in[8:]), uint32(le.Uint16(in[6:]))
	copy(out, "TLD1")
	le.PutUint32(out[4:], count)
	now, protected := int64(le.Uint64(in[32:])), int64(le.Uint64(in[80:]))
	segments := in[le.Uint32(in[12:]):]
	for i := range count {
		s, d := segments[i*stride:], out[16+8*i:]
		end, newest, flags := int64(le.Uint64(s[8:])), int64(le.Uint64(s[24:])), le.Uint32(s[48:])
		switch {
		case flags&4 != 0:
		case newest < now-days*24*hour && end <= protected:
			d[0], d[2] = 3, 1
		case flags&2 == 0:
			d[0], d[2] = 1, 2
		case flags&1 != 0 && newest < now-hour:
			d[0], d[2] = 2, 3
		}
	}
	return int32(16 + 8*count)
}

//go:wasmexport tlp_compaction
func compaction(at unsafe.Pointer, size uint32, to unsafe.Pointer, capacity uint32) int32 {
	defer runtime.Gosched()
	in, out := unsafe.Slice((*byte)(at), size), unsafe.Slice((*byte)(to), capacity)
	count, stride, horizon := le.Uint32(in[8:]), uint32(le.Uint16(in[6:])), int64(le.Uint64(in[56:]))
	copy(out, "TLV1")
	le.PutUint32(out[4:], count)
	records := in[le.Uint32(in[12:]):]
	for i := range count {
		r := records[i*stride:]
		attrs, key := le.Uint32(r[4:]), in[le.Uint32(r[16:]):][:le.Uint32(r[20:])]
		if attrs&16 != 0 || attrs&1 != 0 && int64(le.Uint64(r[8:])) < horizon || bytes.HasPrefix(key, []byte("tmp.")) {
			out[16+i] = 1
		}
	}
	return int32(16 + count)
}
