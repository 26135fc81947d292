package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/strandline-io/strandline/tiers"
)

// errTooLarge means that a batch would decompress to more than the limit.
var errTooLarge = errors.New("decompressed size exceeds the limit")

// decompress returns the records of a batch, which alias src or d.buf. It stops at the limit, so a
// decompression bomb occupies at most the limit plus the codec's memory for one block.
func (d *Decoder) decompress(c Codec, src []byte) ([]byte, error) {
	out, err := src, error(nil)
	switch c {
	case None:
	case Gzip:
		out, err = d.gunzip(src)
	case Snappy:
		out, err = d.unsnappy(src)
	case LZ4:
		out, err = d.unlz4(src)
	case Zstd:
		out, err = d.unzstd(src)
	default:
		return nil, tiers.E(tiers.UnsupportedCompression, "decompress batch", "", "unknown compression codec %d", int8(c))
	}
	switch {
	case errors.Is(err, errTooLarge):
		return nil, tiers.E(tiers.MessageTooLarge, "decompress batch", "", "%d bytes of %s data decompress to more than the limit of %d bytes", len(src), c, d.max)
	case err != nil:
		return nil, tiers.E(tiers.CorruptMessage, "decompress batch", "", "cannot decompress %d bytes of %s data: %w", len(src), c, err)
	}
	return out, nil
}

func (d *Decoder) gunzip(src []byte) ([]byte, error) {
	if d.gzip == nil {
		d.gzip = new(gzip.Reader)
	}
	if err := d.gzip.Reset(bytes.NewReader(src)); err != nil {
		return nil, err
	}
	return d.readAll(d.gzip, len(src))
}

func (d *Decoder) unlz4(src []byte) ([]byte, error) {
	if d.lz4 == nil {
		d.lz4 = lz4.NewReader(nil)
		if err := d.lz4.Apply(lz4.ConcurrencyOption(1)); err != nil {
			return nil, err
		}
	}
	d.lz4.Reset(bytes.NewReader(src))
	return d.readAll(d.lz4, len(src))
}

// readAll reads r to its end into d.buf.
func (d *Decoder) readAll(r io.Reader, n int) ([]byte, error) {
	buf := d.buf[:0]
	for {
		if len(buf) == cap(buf) {
			if int64(cap(buf)) > d.max {
				return nil, errTooLarge
			}
			buf = append(make([]byte, 0, d.grow(cap(buf), n)+1), buf...)
		}
		k, err := r.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+k]
		d.buf = buf
		switch {
		case int64(len(buf)) > d.max:
			return nil, errTooLarge
		case errors.Is(err, io.EOF):
			return buf, nil
		case err != nil:
			return nil, err
		}
	}
}

// grow returns the next size of a buffer of size have for n compressed bytes. It never exceeds the
// limit.
func (d *Decoder) grow(have, n int) int {
	return int(min(max(int64(have)*2, int64(n)*4, 4096), d.max))
}

// zstdBlock is the maximum decoded size of a zstd block, plus the slack that the decoder needs
// after it.
const zstdBlock = 128<<10 + 16

// unzstd decodes into a bounded buffer and retries with a larger one if needed. The decoder's own
// memory limit would reject any frame whose window exceeds the cap, even with little content.
//
// A full buffer stops decoding within one block of its end; an earlier stop means corruption. The
// last buffer is one block larger than the cap, so that exceeding the cap is detectable.
func (d *Decoder) unzstd(src []byte) ([]byte, error) {
	if d.zstd == nil {
		z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return nil, err
		}
		d.zstd = z
	}
	most := int(d.max) + zstdBlock
	size := min(max(cap(d.buf), d.grow(0, len(src))+zstdBlock), most)
	for {
		if cap(d.buf) < size {
			d.buf = make([]byte, 0, size)
		}
		out, err := d.zstd.DecodeAll(src, d.buf[:0:size])
		full := len(out) > size-zstdBlock || errors.Is(err, zstd.ErrDecoderSizeExceeded)
		switch {
		case int64(len(out)) > d.max || err != nil && full && size == most:
			return nil, errTooLarge
		case err == nil || !full:
			return out, err
		}
		size = min(size*4, most)
	}
}

// xerialMagic starts the snappy-java framing that Java clients write. Two 4-byte versions follow,
// then length-prefixed blocks of raw snappy. Other clients write one raw block.
const (
	xerialMagic  = "\x82SNAPPY\x00"
	xerialHeader = len(xerialMagic) + 8
)

func (d *Decoder) unsnappy(src []byte) ([]byte, error) {
	if !bytes.HasPrefix(src, []byte(xerialMagic)) {
		d.buf = d.buf[:0]
		return d.snappyBlock(src, d.max)
	}
	if len(src) < xerialHeader {
		return nil, io.ErrUnexpectedEOF
	}
	src, d.buf = src[xerialHeader:], d.buf[:0]
	for len(src) > 0 {
		block, rest, err := cutXerialBlock(src)
		if err != nil {
			return nil, err
		}
		if _, err := d.snappyBlock(block, d.max); err != nil {
			return nil, err
		}
		src = rest
	}
	return d.buf, nil
}

func cutXerialBlock(src []byte) (block, rest []byte, err error) {
	if len(src) < 4 || int64(binary.BigEndian.Uint32(src)) > int64(len(src)-4) {
		return nil, nil, io.ErrUnexpectedEOF
	}
	end := 4 + int(binary.BigEndian.Uint32(src))
	return src[4:end], src[end:], nil
}

// snappyBlock appends the decoded snappy block src to d.buf. Before allocating, it checks the
// declared length against snappy's maximum expansion of 64 bytes per 2.
func (d *Decoder) snappyBlock(src []byte, limit int64) ([]byte, error) {
	n, err := snappy.DecodedLen(src)
	if err != nil {
		return nil, err
	}
	have := len(d.buf)
	if int64(have)+int64(n) > limit {
		return nil, errTooLarge
	}
	if int64(n) > int64(len(src))*32 {
		return nil, snappy.ErrCorrupt
	}
	if cap(d.buf)-have < n {
		size := max(have+n, int(min(int64(have)*2, limit)))
		d.buf = append(make([]byte, 0, size), d.buf...)
	}
	out, err := snappy.DecodeStrict(d.buf[have:have:have+n], src)
	if err != nil {
		return nil, err
	}
	d.buf = d.buf[:have+len(out)]
	return d.buf, nil
}
