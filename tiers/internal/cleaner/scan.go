package cleaner

import (
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// scanWindow is the size and alignment of reads: a multiple of a remote segment's checksum chunk.
const scanWindow = 4 << 20

// Scanner reads the batches of segments sequentially, reusing one buffer.
type Scanner struct{ buf []byte }

// Scan validates and visits the batches of a segment with the given size and offsets [base, end).
// fill must read len(dst) bytes at pos.
func (s *Scanner) Scan(fill func(dst []byte, pos int64) error, size int64, base, end tiers.Offset, visit func(batch.Batch) error) error {
	var rest []byte
	for pos := int64(0); pos < size; {
		n := int(min(scanWindow, size-pos))
		s.buf = slices.Grow(append(s.buf[:0], rest...), n)[:len(rest)+n]
		if err := fill(s.buf[len(rest):], pos); err != nil {
			return err
		}
		pos += int64(n)
		for rest = s.buf; len(rest) >= batch.HeaderSize; {
			h, err := batch.Parse(rest)
			if err != nil {
				return err
			}
			switch {
			case h.BaseOffset < base || h.Next() > end:
				return tiers.E(tiers.CorruptMessage, "scan segment", "", "a batch has offsets [%d,%d), outside the expected range [%d,%d)", h.BaseOffset, h.Next(), base, end)
			case h.Size() > int64(len(rest))+size-pos:
				return tiers.E(tiers.CorruptMessage, "scan segment", "", "the batch at offset %d is truncated: it declares %d bytes, but only %d remain in the segment", h.BaseOffset, h.Size(), int64(len(rest))+size-pos)
			}
			if h.Size() > int64(len(rest)) {
				break
			}
			if _, err := batch.CheckStored(rest[:h.Size()]); err != nil {
				return fmt.Errorf("validate the batch at offset %d: %w", h.BaseOffset, err)
			}
			if err := visit(batch.Batch{Header: h, Bytes: rest[:h.Size()]}); err != nil {
				return err
			}
			base, rest = h.Next(), rest[h.Size():]
		}
	}
	if len(rest) > 0 {
		return tiers.E(tiers.CorruptMessage, "scan segment", "", "incomplete batch at offset %d", base)
	}
	return nil
}
