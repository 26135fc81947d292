package importer

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const (
	// chunkBytes is the size of a fetch and of a request to the node. A larger batch travels alone.
	chunkBytes = 4 << 20
	// maxGap limits the offsets without records in a row. Each 2^31 of them need a segment.
	maxGap = 1 << 44

	magicAt = 16 // the position of the format version in every message format
)

// errIncomplete means that the input ends within a batch.
var errIncomplete = errors.New("the batch is incomplete")

// parseHeader parses the start of a batch of format 2.
func parseHeader(b []byte) (batch.Header, error) {
	if len(b) < batch.HeaderSize {
		return batch.Header{}, errIncomplete
	}
	h, err := batch.Parse(b)
	switch {
	case err != nil:
	case h.Magic != 2:
		err = fmt.Errorf("unknown message format %d", h.Magic)
	case h.Size() > client.MaxImportBytes:
		err = fmt.Errorf("the batch has %d bytes, and the limit is %d", h.Size(), client.MaxImportBytes)
	}
	return h, err
}

// The types of transaction markers. Other control records do not end a transaction.
const (
	abortMarker = iota
	commitMarker
	noMarker
)

func markerOf(b batch.Batch) (marker int, err error) {
	marker = noMarker
	if !b.Control() || b.Count == 0 {
		return marker, nil
	}
	err = batch.NewDecoder(0).Records(b.Bytes, func(r batch.Record) bool {
		if len(r.Key) >= 4 && r.Key[2] == 0 && r.Key[3] < noMarker {
			marker = int(r.Key[3])
		}
		return false
	})
	return marker, err
}

// chunk is a run of plain batches that cover every offset from base to next.
type chunk struct {
	batches    []byte
	base, next tiers.Offset
	records    int64
}

// chunker turns the source's batches into chunks.
type chunker struct {
	// emit takes a chunk, and returns a buffer for the next one.
	emit func(chunk) ([]byte, error)
	// removed is called for offsets whose records the source has removed.
	removed func()

	chunk
	seen    tiers.Offset // the end of the source's last batch
	decoder *batch.Decoder
}

func newChunker(from tiers.Offset, emit func(chunk) ([]byte, error)) *chunker {
	return &chunker{
		emit: emit, removed: func() {}, chunk: chunk{base: from, next: from}, seen: from,
		decoder: batch.NewDecoder(math.MaxInt32),
	}
}

// add is a visitor.
func (c *chunker) add(b batch.Batch, committed bool) (err error) {
	if b.BaseOffset > c.seen || b.Count <= b.LastOffsetDelta {
		c.removed()
	}
	if c.seen = b.Next(); !committed || b.Count == 0 {
		return nil
	}
	b = correct(c.decoder, b)
	if b.BaseOffset < c.next { // the log starts within the batch
		if b, err = cut(b, c.next, b.Next()); err != nil {
			return err
		}
	}
	if err := c.skipTo(b.BaseOffset); err != nil {
		return err
	}
	if len(c.batches)+len(b.Bytes) > chunkBytes {
		if err := c.flush(); err != nil {
			return err
		}
	}
	c.batches, c.next, c.records = batch.AppendWithoutProducer(c.batches, b), b.Next(), c.records+int64(b.Count)
	return nil
}

// skipTo covers the offsets below end with empty batches.
func (c *chunker) skipTo(end tiers.Offset) error {
	if end-c.next > maxGap {
		return permanent("offsets %d to %d have no records, and a gap of more than 2^44 is not supported", c.next, end)
	}
	for c.next < end {
		next := min(end, c.next+math.MaxInt32)
		c.batches, c.next = append(c.batches, batch.Gap(c.next, next, 0)...), next
	}
	return nil
}

// finish covers the remaining offsets below end, and emits the last chunk.
func (c *chunker) finish(end tiers.Offset) error {
	if c.seen < end {
		c.removed()
	}
	if err := c.skipTo(end); err != nil {
		return err
	}
	return c.flush()
}

func (c *chunker) flush() error {
	if len(c.batches) == 0 {
		return nil
	}
	buffer, err := c.emit(c.chunk)
	c.chunk = chunk{batches: buffer[:0], base: c.next, next: c.next}
	return err
}

// cut returns b with only its offsets in [from, end).
func cut(b batch.Batch, from, end tiers.Offset) (batch.Batch, error) {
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
		out, err = encode(h, kept)
	}
	if err != nil {
		return out, permanent("the batch at offset %d is invalid: %w", b.BaseOffset, err)
	}
	return out, nil
}
