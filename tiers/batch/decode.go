package batch

import (
	"bufio"
	"math"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/strandline-io/strandline/tiers"
)

// Record is one record of a batch. Key and Value alias the decompressed bytes, and nil represents
// null.
type Record struct {
	Offset    tiers.Offset
	Timestamp int64
	Key       []byte
	Value     []byte
	Headers   []RecordHeader
}

// RecordHeader is a header of a record.
type RecordHeader struct {
	Key   string
	Value []byte
}

// DefaultMaxDecompressed is the default decompression limit: 128 MiB, the largest window that zstd
// clients use.
const DefaultMaxDecompressed = 128 << 20

// Decoder iterates over the records of batches. It reuses buffers and is not safe for concurrent
// use. A batch that decompresses to more than maxBytes fails with MessageTooLarge.
type Decoder struct {
	max     int64
	buf     []byte         // decompressed records of the last call
	headers []RecordHeader // of all records of the last call

	// Decompressors are created on first use.
	gzip *gzip.Reader
	lz4  *lz4.Reader
	zstd *zstd.Decoder

	// State of streaming and rewriting, also created on first use.
	window      []byte
	zstdStream  *zstd.Decoder
	writer      *bufio.Writer
	compressors [Zstd + 1]cachedCompressor
}

// NewDecoder returns a decoder that decompresses at most maxBytes per batch. A limit that is not
// positive selects DefaultMaxDecompressed. The limit is capped at 2^31-1, the most that a client
// can read.
func NewDecoder(maxBytes int64) *Decoder {
	if maxBytes <= 0 {
		maxBytes = DefaultMaxDecompressed
	}
	return &Decoder{max: min(maxBytes, math.MaxInt32)}
}

// restBytes is the largest buffer that an idle decoder keeps.
const restBytes = 4 << 20

// Rest releases the memory used by the last call of Records, except for a buffer of ordinary
// size.
func (d *Decoder) Rest() {
	d.headers = nil
	if cap(d.buf) > restBytes {
		d.buf = nil
	}
}

// Records calls f for each record of the batch b until f returns false. Fields
// passed to f are valid until the next call of Records.
//
// Records ignores bytes after the batch and does not check the CRC. It fails with CorruptMessage if
// the records are out of order, lie outside the batch's offsets or do not end with the batch. f may
// already have been called for earlier records.
func (d *Decoder) Records(b []byte, f func(Record) bool) error {
	h, err := Parse(b)
	if err != nil {
		return err
	}
	if h.Size() > int64(len(b)) {
		return tiers.E(tiers.CorruptMessage, "decode batch", "", "the batch header declares %d bytes, but the batch has %d", h.Size(), len(b))
	}
	if h.Magic != 2 {
		return tiers.E(tiers.UnsupportedFormat, "decode batch", "", "message format (magic) %d is not supported: only record batches of version 2 are", h.Magic)
	}
	if h.Count == 0 && h.Size() == HeaderSize { // Compaction removed all records.
		return nil
	}
	src, err := d.decompress(h.Codec(), b[HeaderSize:h.Size()])
	if err != nil {
		return err
	}
	return d.walk(h, src, f)
}

func (d *Decoder) walk(h Header, src []byte, f func(Record) bool) error {
	c := cursor{b: src}
	d.headers = d.headers[:0]
	last := int32(-1)
	for i := range h.Count {
		body := cursor{b: c.bytes(c.varint())}
		body.bad = c.bad
		r, delta := d.record(&body, h)
		switch {
		case body.bad || len(body.b) > 0:
			return tiers.E(tiers.CorruptMessage, "decode batch", "", "record %d of %d in the batch at offset %d is malformed", i, h.Count, h.BaseOffset)
		case delta <= last || delta > h.LastOffsetDelta:
			return tiers.E(tiers.CorruptMessage, "decode batch", "", "record %d in the batch at offset %d has offset delta %d, expected more than %d and at most %d", i, h.BaseOffset, delta, last, h.LastOffsetDelta)
		}
		last = delta
		if !f(r) {
			return nil
		}
	}
	if len(c.b) > 0 || h.Count < 0 {
		return tiers.E(tiers.CorruptMessage, "decode batch", "", "%d trailing bytes after the %d records of the batch at offset %d", len(c.b), h.Count, h.BaseOffset)
	}
	return nil
}

// record reads the body of a record, which follows its length.
func (d *Decoder) record(c *cursor, h Header) (Record, int32) {
	c.bytes(1) // attributes, unused in version 2
	ts, delta := h.FirstTimestamp+c.varlong(), c.varint()
	if h.LogAppendTime() {
		ts = h.MaxTimestamp
	}
	r := Record{Offset: h.BaseOffset + tiers.Offset(delta), Timestamp: ts, Key: c.nullable(), Value: c.nullable()}
	n, first := c.varint(), len(d.headers)
	if n < 0 || int(n) > len(c.b)/2 { // A header has at least two bytes.
		c.fail()
		return r, delta
	}
	for range n {
		k := c.bytes(c.varint())
		d.headers = append(d.headers, RecordHeader{Key: string(k), Value: c.nullable()})
	}
	if n > 0 {
		r.Headers = d.headers[first:len(d.headers):len(d.headers)]
	}
	return r, delta
}
