package cleaner

import (
	"bytes"
	"os"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

func TestCheckpointFormat(t *testing.T) {
	want := Checkpoint{FirstDirty: 7, Due: Never, Rules: 0x0102030405060708}
	golden, err := os.ReadFile("testdata/cleaner-checkpoint")
	if got, ok := DecodeCheckpoint(golden); err != nil || !ok || got != want {
		t.Fatalf("decoded %+v, %t, %v", got, ok, err)
	}
	for i := range golden {
		corrupt := bytes.Clone(golden)
		corrupt[i] ^= 1
		if _, ok := DecodeCheckpoint(corrupt); ok {
			t.Errorf("corruption of byte %d was not detected", i)
		}
	}
}

func FuzzCheckpoint(f *testing.F) {
	f.Add(Checkpoint{FirstDirty: 7}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, ok := DecodeCheckpoint(b); ok && !bytes.Equal(c.Encode(), b) {
			t.Fatalf("%x decodes to %+v", b, c)
		}
	})
}

func scanAll(segment []byte) (visited []byte, err error) {
	fill := func(dst []byte, pos int64) error {
		copy(dst, segment[pos:][:len(dst)])
		return nil
	}
	err = new(Scanner).Scan(fill, int64(len(segment)), 0, 100, func(b batch.Batch) error {
		visited = append(visited, b.Bytes...)
		return nil
	})
	return visited, err
}

func TestScanAcrossWindows(t *testing.T) {
	var segment []byte
	for i, size := range []int{scanWindow - 100, 10, 2*scanWindow + 5, 10} { // splits a header, then a body
		b, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Offset: tiers.Offset(i), Value: make([]byte, size)}})
		if err != nil {
			t.Fatal(err)
		}
		segment = append(segment, b...)
	}
	if got, err := scanAll(segment); err != nil || !bytes.Equal(got, segment) {
		t.Fatalf("visited %d of %d bytes: %v", len(got), len(segment), err)
	}
	segment[2*scanWindow] ^= 1
	if _, err := scanAll(segment); tiers.KindOf(err) != tiers.CorruptMessage {
		t.Fatalf("a corrupt batch: %v", err)
	}
}

func FuzzScan(f *testing.F) {
	two := append(batch.Gap(0, 5, 1), batch.Gap(9, 10, 1)...)
	f.Add(two)
	f.Add(two[:100])
	f.Fuzz(func(t *testing.T, segment []byte) {
		if got, err := scanAll(segment); !bytes.HasPrefix(segment, got) || (err == nil) != (len(got) == len(segment)) {
			t.Fatalf("visited %d of %d bytes: %v", len(got), len(segment), err)
		}
	})
}
