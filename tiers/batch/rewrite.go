package batch

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/strandline-io/strandline/tiers"
)

// Compression is a topic's compression.type and levels. The zero value keeps the producer's codec.
type Compression struct {
	Forced bool // store every batch with Codec
	Codec  Codec

	GzipLevel, LZ4Level, ZstdLevel int // on Kafka's scales; 0: the default
}

// Target returns the codec with which a produced batch is stored.
func (c Compression) Target(produced Codec) Codec {
	if c.Forced {
		return c.Codec
	}
	return produced
}

// rewrite streams the validated records of b into a new batch with the target codec and
// sequential offset deltas. The caller sets the CRC.
func (d *Decoder) rewrite(h Header, b []byte, v Validation) ([]byte, error) {
	codec := v.Compression.Target(h.Codec())
	if codec < None || codec > Zstd {
		return nil, tiers.E(tiers.UnsupportedCompression, "rewrite batch", "", "unknown compression codec %d", int8(codec))
	}
	out := &boundedBuffer{b: slices.Clone(b[:HeaderSize]), limit: cmp.Or(v.MaxBytes, math.MaxInt32)}
	defer func() { out.b = nil }() // the cached compressor still refers to out
	z, err := d.compressor(codec, v.Compression)
	if err == nil {
		z.Reset(out)
		s := d.open(h.Codec(), b[HeaderSize:], noLimit)
		err = cmp.Or(d.copyRecords(z, &s, h.Count), z.Close())
	}
	if err != nil {
		d.compressors[codec] = cachedCompressor{}
		if errors.Is(err, errTooLarge) {
			return nil, tiers.E(tiers.MessageTooLarge, "rewrite batch", "", "with the topic's compression (%s) the batch exceeds max.message.bytes (%d)", codec, out.limit)
		}
		return nil, tiers.E(tiers.Other, "rewrite batch", "", "compress with %s: %w", codec, err)
	}
	binary.BigEndian.PutUint32(out.b[atLength:], uint32(len(out.b)-lengthEnd))
	binary.BigEndian.PutUint16(out.b[atAttributes:], uint16(h.Attributes)&^7|uint16(codec))
	return out.b, nil
}

func (d *Decoder) copyRecords(to io.Writer, s *stream, count int32) error {
	if d.writer == nil {
		d.writer = bufio.NewWriterSize(nil, xerialBlock)
	}
	w := d.writer
	w.Reset(to)
	var scratch [maxPrefix]byte
	for i := range count {
		p := s.prefix()
		fields := binary.AppendVarint(binary.AppendVarint(scratch[:1], p.timestampDelta), int64(i))
		length := int64(len(fields)) + p.end - s.position()
		_, err := w.Write(append(binary.AppendVarint(w.AvailableBuffer(), length), fields...))
		for err == nil && !s.bad && s.position() < p.end {
			_, err = w.Write(s.take(p.end - s.position()))
		}
		if err != nil || s.bad {
			return cmp.Or(err, s.err, io.ErrUnexpectedEOF)
		}
	}
	return w.Flush()
}

type boundedBuffer struct {
	b     []byte
	limit int64
}

func (w *boundedBuffer) Write(p []byte) (int, error) {
	if int64(len(w.b)+len(p)) > w.limit {
		return 0, errTooLarge
	}
	w.b = append(w.b, p...)
	return len(p), nil
}

type compressor interface {
	io.WriteCloser
	Reset(w io.Writer)
}

type cachedCompressor struct {
	compressor
	settings Compression
}

func (d *Decoder) compressor(codec Codec, c Compression) (z compressor, err error) {
	if cached := d.compressors[codec]; cached.compressor != nil && cached.settings == c {
		return cached.compressor, nil
	}
	switch codec {
	case None:
		z = &plainWriter{}
	case Snappy:
		z = &xerialWriter{}
	case Gzip:
		z, err = gzip.NewWriterLevel(nil, cmp.Or(c.GzipLevel, gzip.DefaultCompression))
	case LZ4:
		level := lz4.Fast // which is also what Kafka uses for its default level, 9
		if c.LZ4Level > 0 && c.LZ4Level != 9 {
			level = lz4.Level1 << (min(c.LZ4Level, 9) - 1)
		}
		w := lz4.NewWriter(nil)
		z, err = w, w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.CompressionLevelOption(level))
	case Zstd:
		level := zstd.EncoderLevelFromZstd(cmp.Or(c.ZstdLevel, 3))
		z, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(level), zstd.WithWindowSize(1<<20))
	}
	d.compressors[codec] = cachedCompressor{z, c}
	return z, err
}

type plainWriter struct{ io.Writer }

func (p *plainWriter) Reset(w io.Writer) { p.Writer = w }
func (*plainWriter) Close() error        { return nil }

// xerialBlock is the block size of snappy-java.
const xerialBlock = 32 << 10

// xerialWriter writes snappy in the framing of snappy-java, as a Kafka broker does.
type xerialWriter struct {
	plainWriter
	header, block []byte // header precedes the next block
}

func (x *xerialWriter) Reset(w io.Writer) {
	x.Writer, x.header = w, append(x.header[:0], xerialMagic+"\x00\x00\x00\x01\x00\x00\x00\x01"...)
}

func (x *xerialWriter) Write(p []byte) (int, error) {
	for chunk := range slices.Chunk(p, xerialBlock) {
		x.block = snappy.Encode(x.block[:cap(x.block)], chunk)
		framed := append(binary.BigEndian.AppendUint32(x.header, uint32(len(x.block))), x.block...)
		if _, err := x.Writer.Write(framed); err != nil {
			return 0, err
		}
		x.header = framed[:0]
	}
	return len(p), nil
}
