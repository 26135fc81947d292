package trash

import (
	"bufio"
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers/batch"
)

// An erase request deletes a damaged object, so an interrupted download must not count as damage.
func FuzzScanBatches(f *testing.F) {
	whole := slices.Concat(batch.Gap(0, 1, 0), batch.Gap(1, 2, 0))
	f.Add(whole, uint(70))
	f.Add(whole[:100], uint(0))
	f.Fuzz(func(t *testing.T, raw []byte, cut uint) {
		var seen []byte
		scan := func(body []byte) error {
			return scanBatches(bufio.NewReader(bytes.NewReader(body)), int64(len(raw)), func(b batch.Batch) error {
				seen = append(seen, b.Bytes...)
				return nil
			})
		}
		err := scan(raw)
		if bytes.Equal(seen, raw) == errors.Is(err, ErrDamaged) {
			t.Fatalf("%d of %d bytes were visited: %v", len(seen), len(raw), err)
		}
		if err != nil || cut >= uint(len(raw)) {
			return
		}
		if err := scan(raw[:cut]); err == nil || errors.Is(err, ErrDamaged) {
			t.Errorf("an interrupted download: %v", err)
		}
	})
}
