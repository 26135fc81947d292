// Package importbatch turns the batches of a log into those that an import appends: committed batches without
// their producer fields, and empty batches for all other offsets.
package importbatch

import (
	"fmt"
	"math"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const (
	// ChunkBytes is the size of a fetch and of an append. A larger batch travels alone.
	ChunkBytes = 4 << 20
	// maxGap limits the offsets without records in a row. Each 2^31 of them need a segment.
	maxGap = 1 << 44
)

// InvalidError is a fault of the source's batches, which no retry resolves.
type InvalidError struct{ error }

func (e InvalidError) Unwrap() error { return e.error }

func invalid(format string, args ...any) error { return InvalidError{fmt.Errorf(format, args...)} }

// Chunk is a run of plain batches that cover every offset from base to next.
type Chunk struct {
	Batches    []byte
	Base, Next tiers.Offset
	Records    int64
}

// Chunker turns the source's batches into chunks.
type Chunker struct {
	// emit takes a chunk, and returns a buffer for the next one.
	emit func(Chunk) ([]byte, error)
	// Removed is called for offsets whose records the source has removed.
	Removed func()
	// Salvage, if set, replaces a batch that cannot be decoded.
	Salvage func(batch.Batch) batch.Batch

	Chunk
	Seen    tiers.Offset // the end of the source's last batch
	decoder *batch.Decoder
}

// NewChunker returns a Chunker for a log that ends at from.
func NewChunker(from tiers.Offset, emit func(Chunk) ([]byte, error)) *Chunker {
	return &Chunker{
		emit: emit, Removed: func() {}, Base: from, Next: from, Seen: from,
		decoder: batch.NewDecoder(math.MaxInt32),
	}
}

// Add takes the next batch. committed is false for markers and aborted records.
func (c *Chunker) Add(b batch.Batch, committed bool) (err error) {
	if b.BaseOffset > c.Seen || b.Count <= b.LastOffsetDelta {
		c.Removed()
	}
	c.Seen = b.Next()
	if !committed || b.Count == 0 {
		return nil
	}
	b = Correct(c.decoder, b, c.Salvage)
	if b.BaseOffset < c.Next { // the log starts within the batch
		if b, err = Cut(b, c.Next, b.Next()); err != nil {
			return err
		}
	}
	if err := c.skipTo(b.BaseOffset); err != nil {
		return err
	}
	if len(c.Batches)+len(b.Bytes) > ChunkBytes {
		if err := c.flush(); err != nil {
			return err
		}
	}
	c.Batches, c.Next, c.Records = batch.AppendWithoutProducer(c.Batches, b), b.Next(), c.Records+int64(b.Count)
	return nil
}

// skipTo covers the offsets below end with empty batches.
func (c *Chunker) skipTo(end tiers.Offset) error {
	if end-c.Next > maxGap {
		return invalid("offsets %d to %d have no records, and a gap of more than 2^44 is not supported", c.Next, end)
	}
	for c.Next < end {
		next := min(end, c.Next+math.MaxInt32)
		c.Batches, c.Next = append(c.Batches, batch.Gap(c.Next, next, 0)...), next
	}
	return nil
}

// Finish covers the remaining offsets below end, and emits the last chunk.
func (c *Chunker) Finish(end tiers.Offset) error {
	if c.Seen < end {
		c.Removed()
	}
	if err := c.skipTo(end); err != nil {
		return err
	}
	return c.flush()
}

func (c *Chunker) flush() error {
	if len(c.Batches) == 0 {
		return nil
	}
	buffer, err := c.emit(c.Chunk)
	c.Chunk = Chunk{Batches: buffer[:0], Base: c.Next, Next: c.Next}
	return err
}

// Cut returns b with only its offsets in [from, end).
func Cut(b batch.Batch, from, end tiers.Offset) (batch.Batch, error) {
	var kept []batch.Record
	err := batch.NewDecoder(math.MaxInt32).Records(b.Bytes, func(r batch.Record) bool {
		if r.Offset >= from && r.Offset < end {
			r.Headers = slices.Clone(r.Headers)
			kept = append(kept, r)
		}
		return true
	})
	h := b.Header
	h.BaseOffset, h.LastOffsetDelta = from, int32(end-1-from)
	var out batch.Batch
	if err == nil {
		out, err = Encode(h, kept)
	}
	if err != nil {
		return out, invalid("the batch at offset %d is invalid: %w", b.BaseOffset, err)
	}
	return out, nil
}
