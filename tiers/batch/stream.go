package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

const (
	// streamWindow is how many decompressed bytes a stream buffers.
	streamWindow = 64 << 10
	// maxZstdWindow is the largest window that libzstd, and so most consumers, accept by default.
	maxZstdWindow = 128 << 20
	// maxPrefix covers a record's length, attributes, both deltas and key length.
	maxPrefix = 1 + 3*binary.MaxVarintLen32 + binary.MaxVarintLen64
)

// stream reads the records of one batch without holding all of them in memory. Errors are
// sticky: after the first, bad is set and reads return zero.
type stream struct {
	cursor           // the buffered bytes
	source io.Reader // nil once everything is buffered
	window []byte
	read   int64 // bytes buffered so far
	limit  int64
	err    error // of the decompressor, or errTooLarge
}

func (s *stream) position() int64 { return s.read - int64(len(s.b)) }

// need buffers at least n bytes, unless the stream ends first.
func (s *stream) need(n int) {
	if len(s.b) < n && s.source != nil {
		s.refill(n)
	}
}

func (s *stream) refill(n int) {
	for len(s.b) < n && s.source != nil && !s.bad {
		kept := copy(s.window, s.b)
		k, err := s.source.Read(s.window[kept:])
		s.b, s.read = s.window[:kept+k], s.read+int64(k)
		if err == io.EOF { // a wrapped EOF means truncated input
			s.source = nil
		} else if err != nil {
			s.abort(err)
		}
	}
}

func (s *stream) abort(err error) {
	s.err = err
	s.fail()
}

// take returns between 1 and n of the next bytes.
func (s *stream) take(n int64) []byte {
	s.need(1)
	return s.bytes(int32(max(1, min(n, int64(len(s.b))))))
}

// recordPrefix is the fields of a record that precede its key.
type recordPrefix struct {
	end            int64 // stream position after the record
	timestampDelta int64
	offsetDelta    int32
}

func (s *stream) prefix() (p recordPrefix) {
	s.need(maxPrefix)
	length := s.varint()
	if p.end = s.position() + int64(length); p.end > s.limit && !s.bad {
		s.abort(errTooLarge)
	}
	s.bytes(1) // attributes, unused in version 2
	p.timestampDelta, p.offsetDelta = s.varlong(), s.varint()
	return p
}

// skipField skips a length-prefixed field that must not extend past end, and reports
// whether the field is not null.
func (s *stream) skipField(end int64) bool {
	s.need(binary.MaxVarintLen32)
	n := int64(s.varint())
	if n < -1 || s.position()+max(n, 0) > end {
		s.fail()
	}
	left := n
	for left > int64(len(s.b)) && !s.bad {
		left -= int64(len(s.take(left)))
	}
	if left > 0 && !s.bad {
		s.b = s.b[left:]
	}
	return n >= 0
}

// skipBody checks the structure of a record's key, value and headers.
func (s *stream) skipBody(end int64) (hasKey bool) {
	hasKey = s.skipField(end)
	s.skipField(end)
	s.need(binary.MaxVarintLen32)
	headers := s.varint()
	for ; headers > 0 && !s.bad; headers-- {
		if !s.skipField(end) { // a header key cannot be null
			s.fail()
		}
		s.skipField(end)
	}
	if headers < 0 || s.position() != end {
		s.fail()
	}
	return hasKey
}

// open returns a stream of the records in payload, which may decompress to limit bytes.
func (d *Decoder) open(c Codec, payload []byte, limit int64) stream {
	if c == None {
		return stream{b: payload, read: int64(len(payload)), limit: noLimit}
	}
	if d.window == nil {
		d.window = make([]byte, streamWindow)
	}
	source, err := d.decompressor(c, payload, limit)
	return stream{bad: err != nil, source: source, window: d.window, limit: limit, err: err}
}

func (d *Decoder) decompressor(c Codec, payload []byte, limit int64) (_ io.Reader, err error) {
	switch c {
	case Gzip:
		if d.gzip == nil {
			d.gzip = new(gzip.Reader)
		}
		return d.gzip, d.gzip.Reset(bytes.NewReader(payload))
	case Snappy:
		r := &snappyReader{decoder: d, rest: payload, limit: limit}
		if r.framed = len(payload) >= xerialHeader && bytes.HasPrefix(payload, []byte(xerialMagic)); r.framed {
			r.rest = payload[xerialHeader:]
		}
		return r, nil
	case LZ4:
		if d.lz4 == nil {
			d.lz4 = lz4.NewReader(nil)
		}
		d.lz4.Reset(bytes.NewReader(payload))
		return d.lz4, checkLZ4Frame(payload)
	case Zstd:
		if d.zstdStream == nil {
			d.zstdStream, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxZstdWindow))
			if err != nil {
				return nil, err
			}
		}
		return d.zstdStream, d.zstdStream.Reset(bytes.NewReader(payload))
	default:
		return nil, errors.New("unknown codec")
	}
}

// snappyReader decompresses one block at a time. Unframed snappy is a single block.
type snappyReader struct {
	decoder     *Decoder
	rest, block []byte
	framed      bool
	limit       int64
}

func (r *snappyReader) Read(p []byte) (n int, err error) {
	if len(r.block) == 0 {
		if len(r.rest) == 0 {
			return 0, io.EOF
		}
		next := r.rest
		if r.rest = nil; r.framed {
			if next, r.rest, err = cutXerialBlock(next); err != nil {
				return 0, err
			}
		}
		r.decoder.buf = r.decoder.buf[:0]
		r.block, err = r.decoder.snappyBlock(next, r.limit)
	}
	n = copy(p, r.block)
	r.block = r.block[n:]
	return n, err
}

// checkLZ4Frame requires exactly one complete frame of independent blocks. The Go library
// also reads legacy, linked, concatenated and unterminated frames, but Java consumers cannot.
func checkLZ4Frame(b []byte) error {
	const (
		magic                                                    = "\x04\x22\x4d\x18"
		independent, blockChecksum, contentSize, contentChecksum = 0x20, 0x10, 0x08, 0x04
		minHeader                                                = 7
	)
	if len(b) < minHeader || string(b[:4]) != magic || b[4]&independent == 0 {
		return errors.New("the data is not an lz4 frame of independent blocks, which Java consumers require")
	}
	optional := func(flag byte, size int64) int64 {
		if b[4]&flag == 0 {
			return 0
		}
		return size
	}
	for at := minHeader + optional(contentSize, 8); at+4 <= int64(len(b)); {
		size := int64(binary.LittleEndian.Uint32(b[at:]) &^ (1 << 31))
		if size == 0 {
			if at+4+optional(contentChecksum, 4) == int64(len(b)) {
				return nil
			}
			break
		}
		at += 4 + size + optional(blockChecksum, 4)
	}
	return errors.New("the lz4 frame does not end where the batch ends")
}
