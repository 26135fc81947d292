package local

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// Whatever overwrites a part of a segment, Salvage reports ordered ranges within the segment and
// returns the batches before that part.
func FuzzSalvage(f *testing.F) {
	f.Add(uint8(90), []byte{1, 2})
	f.Add(uint8(130), make([]byte, 80))
	f.Fuzz(func(t *testing.T, at uint8, junk []byte) {
		b := slices.Concat(batch.Gap(0, 5, 0), batch.Gap(5, 10, 0), batch.Gap(10, 15, 0))
		pos := int(at) % len(b)
		copy(b[pos:], junk)
		next, valid := tiers.Offset(0), 0
		see := func(r Range) error {
			if r.From < next || r.To < r.From || r.To > 15 {
				return fmt.Errorf("%v follows offset %d", r, next)
			}
			next = r.To
			return nil
		}
		err := Salvage(bytes.NewReader(b), int64(len(b)), Range{0, 15}, func(h batch.Header, _ []byte) error {
			valid++
			return see(Range{h.BaseOffset, h.Next()})
		}, see)
		if err != nil || valid < pos/batch.HeaderSize {
			t.Fatalf("%d batches, %v", valid, err)
		}
	})
}
