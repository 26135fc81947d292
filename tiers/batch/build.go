package batch

import (
	"bytes"
	"encoding/binary"
	"io"
	"math"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/strandline-io/strandline/tiers"
)

// Builder encodes records as a batch.
type Builder struct {
	Codec         Codec
	LeaderEpoch   tiers.LeaderEpoch
	ProducerID    int64 // -1 for none, in which case the epoch and sequence are ignored
	ProducerEpoch int16
	BaseSequence  int32
	Transactional bool
	Control       bool
	LogAppendTime bool
}

// Build encodes recs, whose offsets must increase, as one batch. The base offset is that of the
// first record.
func (b Builder) Build(recs []Record) ([]byte, error) {
	if err := buildable(recs); err != nil {
		return nil, err
	}
	out := make([]byte, HeaderSize, HeaderSize+64*len(recs))
	plain, newest := encode(recs)
	out, err := compress(out, b.Codec, plain)
	if err != nil {
		return nil, err
	}
	if len(out)-lengthEnd > math.MaxInt32 {
		return nil, tiers.E(tiers.MessageTooLarge, "build batch", "", "the encoded size of %d bytes exceeds the batch limit of 2 GiB", len(out))
	}
	b.header(out, recs, newest)
	return out, nil
}

// Gap returns an empty batch covering [base, next), like one left by compaction. Consumers skip
// past it.
func Gap(base, next tiers.Offset, epoch tiers.LeaderEpoch) []byte {
	out := make([]byte, HeaderSize)
	Builder{ProducerID: -1, LeaderEpoch: epoch}.header(out, []Record{{Offset: base, Timestamp: -1}, {Offset: next - 1}}, -1)
	binary.BigEndian.PutUint32(out[atCount:], 0)
	binary.BigEndian.PutUint32(out[atCRC:], checksum(out[atAttributes:]))
	return out
}

// IsGap reports whether h is that of a batch from Gap.
func (h Header) IsGap() bool { return h.Count == 0 && h.MaxTimestamp < 0 }

func buildable(recs []Record) error {
	if len(recs) == 0 {
		return tiers.E(tiers.InvalidRecord, "build batch", "", "a batch needs at least one record")
	}
	for i := 1; i < len(recs); i++ {
		if recs[i].Offset <= recs[i-1].Offset {
			return tiers.E(tiers.InvalidRecord, "build batch", "", "record offsets must increase, but offset %d follows offset %d", recs[i].Offset, recs[i-1].Offset)
		}
	}
	if d := recs[len(recs)-1].Offset - recs[0].Offset; d > math.MaxInt32 {
		return tiers.E(tiers.InvalidRecord, "build batch", "", "offset delta %d exceeds the batch limit of 2^31-1", d)
	}
	return nil
}

func (b Builder) header(out []byte, recs []Record, newest int64) {
	if b.ProducerID < 0 {
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = -1, -1, -1
	}
	Header{
		BaseOffset: recs[0].Offset, LastOffsetDelta: int32(recs[len(recs)-1].Offset - recs[0].Offset), Count: int32(len(recs)),
		LeaderEpoch: b.LeaderEpoch, Attributes: int16(b.attributes()), FirstTimestamp: recs[0].Timestamp, MaxTimestamp: newest,
		ProducerID: b.ProducerID, ProducerEpoch: b.ProducerEpoch, BaseSequence: b.BaseSequence,
	}.put(out)
}

// put writes h at the start of the batch out. It computes the length and the CRC from out.
func (h Header) put(out []byte) {
	be := binary.BigEndian
	be.PutUint64(out, uint64(h.BaseOffset))
	be.PutUint32(out[atLength:], uint32(len(out)-lengthEnd))
	be.PutUint32(out[atLeaderEpoch:], uint32(h.LeaderEpoch))
	out[atMagic] = 2
	be.PutUint16(out[atAttributes:], uint16(h.Attributes))
	be.PutUint32(out[atLastOffsetDelta:], uint32(h.LastOffsetDelta))
	be.PutUint64(out[atFirstTimestamp:], uint64(h.FirstTimestamp))
	be.PutUint64(out[atMaxTimestamp:], uint64(h.MaxTimestamp))
	be.PutUint64(out[atProducerID:], uint64(h.ProducerID))
	be.PutUint16(out[atProducerEpoch:], uint16(h.ProducerEpoch))
	be.PutUint32(out[atBaseSequence:], uint32(h.BaseSequence))
	be.PutUint32(out[atCount:], uint32(h.Count))
	be.PutUint32(out[atCRC:], checksum(out[atAttributes:]))
}

func (b Builder) attributes() uint16 {
	a := uint16(b.Codec) & 7
	if b.LogAppendTime {
		a |= 8
	}
	if b.Transactional {
		a |= 16
	}
	if b.Control {
		a |= 32
	}
	return a
}

// encode returns the uncompressed records and their largest timestamp.
func encode(recs []Record) (dst []byte, newest int64) {
	return appendRecords(nil, recs, recs[0].Offset, recs[0].Timestamp)
}

// appendRecords encodes recs relative to a batch's base offset and base timestamp.
func appendRecords(dst []byte, recs []Record, base tiers.Offset, baseTime int64) (_ []byte, newest int64) {
	newest = recs[0].Timestamp
	var body []byte
	for _, r := range recs {
		newest = max(newest, r.Timestamp)
		body = append(body[:0], 0)
		body = binary.AppendVarint(body, r.Timestamp-baseTime)
		body = binary.AppendVarint(body, int64(r.Offset-base))
		body = appendNullable(body, r.Key)
		body = appendNullable(body, r.Value)
		body = binary.AppendVarint(body, int64(len(r.Headers)))
		for _, h := range r.Headers {
			body = binary.AppendVarint(body, int64(len(h.Key)))
			body = append(body, h.Key...)
			body = appendNullable(body, h.Value)
		}
		dst = binary.AppendVarint(dst, int64(len(body)))
		dst = append(dst, body...)
	}
	return dst, newest
}

func appendNullable(dst, v []byte) []byte {
	if v == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(v))), v...)
}

// compress appends the compressed src to dst. Snappy uses one raw block. Lz4 uses a frame of
// independent 64 KiB blocks, which Java clients require (KIP-57).
func compress(dst []byte, c Codec, src []byte) ([]byte, error) {
	w := bytes.NewBuffer(dst)
	switch c {
	case None:
		return append(dst, src...), nil
	case Snappy:
		return append(dst, snappy.Encode(nil, src)...), nil
	case Gzip:
		return drain(w, gzip.NewWriter(w), src)
	case LZ4:
		z := lz4.NewWriter(w)
		if err := z.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ConcurrencyOption(1)); err != nil {
			return nil, err
		}
		return drain(w, z, src)
	case Zstd:
		z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return z.EncodeAll(src, dst), z.Close()
	}
	return nil, tiers.E(tiers.UnsupportedCompression, "build batch", "", "unknown compression codec %d", int8(c))
}

func drain(w *bytes.Buffer, z io.WriteCloser, src []byte) ([]byte, error) {
	if _, err := z.Write(src); err != nil {
		return nil, err
	}
	if err := z.Close(); err != nil {
		return nil, err
	}
	return w.Bytes(), nil
}
