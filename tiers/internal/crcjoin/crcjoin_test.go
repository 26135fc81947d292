package crcjoin

import (
	"bytes"
	"hash/crc32"
	"testing"

	"pgregory.net/rapid"
)

func sum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func TestJoin(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := rapid.SliceOfN(rapid.Byte(), 0, 300).Draw(t, "a")
		b := rapid.SliceOfN(rapid.Byte(), 0, 300).Draw(t, "b")
		got := Join(sum(a), sum(b), int64(len(b)))
		if want := sum(append(append([]byte(nil), a...), b...)); got != want {
			t.Fatalf("%08x, want %08x", got, want)
		}
	})
	big := bytes.Repeat([]byte("strandline"), 1<<20)
	if got := Join(sum(big[:3]), sum(big[3:]), int64(len(big)-3)); got != sum(big) {
		t.Errorf("%08x, want %08x", got, sum(big))
	}
}
