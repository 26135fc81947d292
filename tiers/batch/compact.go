package batch

import (
	"bytes"

	"github.com/strandline-io/strandline/tiers"
)

// Attribute bits that compaction changes.
const (
	attrCodec         = 7
	attrTransaction   = 16 | 32 // transactional and control
	attrDeleteHorizon = 64
)

// Rewriter encodes batches from which compaction removed records. It reuses its buffers and
// compressors, so it is not safe for concurrent use. The zero value is ready to use.
type Rewriter struct {
	plain, out []byte
	codecs     Decoder // caches the compressors
}

// WithDeleteHorizon returns h with the time at which its tombstones may be removed (KIP-534).
func (h Header) WithDeleteHorizon(ms int64) Header {
	h.Attributes |= attrDeleteHorizon
	h.FirstTimestamp = ms
	return h
}

// WithoutProducer returns h as the header of a batch that belongs to no producer or transaction.
func (h Header) WithoutProducer() Header {
	h.Attributes &^= attrTransaction
	h.ProducerID, h.ProducerEpoch, h.BaseSequence = -1, -1, -1
	return h
}

// Rewrite encodes recs, a possibly empty subset of a batch's records, under the batch's header. The
// offset range and producer sequences do not change. The result is valid until the next call.
func (w *Rewriter) Rewrite(h Header, recs []Record) ([]byte, error) {
	w.out = append(w.out[:0], make([]byte, HeaderSize)...)
	if len(recs) == 0 {
		h.Attributes &^= attrCodec | attrDeleteHorizon
		h.FirstTimestamp = -1
	} else {
		if !h.DeleteHorizon() {
			h.FirstTimestamp = recs[0].Timestamp
		}
		w.plain, h.MaxTimestamp = appendRecords(w.plain[:0], recs, h.BaseOffset, h.FirstTimestamp)
		if err := w.compress(h.Codec()); err != nil {
			return nil, err
		}
	}
	h.Count = int32(len(recs))
	h.put(w.out)
	return w.out, nil
}

func (w *Rewriter) compress(c Codec) error {
	if c > Zstd {
		return tiers.E(tiers.UnsupportedCompression, "rewrite batch", "", "unknown compression codec %d", int8(c))
	}
	z, err := w.codecs.compressor(c, Compression{})
	if err != nil {
		return err
	}
	buf := bytes.NewBuffer(w.out)
	z.Reset(buf)
	w.out, err = drain(buf, z, w.plain)
	return err
}

// HasRecordFrom reports whether batches hold a record or a transaction marker at or above an offset.
// It is false if compaction has removed them all, and true for batches that cannot be decoded.
func HasRecordFrom(batches []byte, from tiers.Offset) bool {
	for b, err := range Split(batches) {
		switch {
		case err != nil:
			return true
		case b.Count == 0 || b.Last() < from:
			continue
		case b.BaseOffset >= from || b.Count > b.LastOffsetDelta:
			return true
		}
		found := false
		if err := NewDecoder(0).Records(b.Bytes, func(r Record) bool { found = r.Offset >= from; return !found }); found || err != nil {
			return true
		}
	}
	return false
}
