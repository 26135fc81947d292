package abi

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/strandline-io/strandline/plugins"
)

// Show selects the parts of records that the input includes in addition to their keys.
type Show struct {
	ValuePrefix uint32 // bytes of each value
	Headers     bool
	Newer       bool
	Fields      int `json:",omitempty"` // the number of paths in the manifest
}

// ShowFor returns the parts of records that a policy with the given needs sees.
func ShowFor(n plugins.Needs) Show {
	return Show{ValuePrefix: n.ValuePrefix, Headers: n.Headers, Newer: n.Newer}
}

// ShowOf is ShowFor with the fields of a manifest.
func ShowOf(m plugins.Manifest) Show {
	show := ShowFor(m.Needs)
	show.Fields = len(m.Fields)
	return show
}

func (s Show) stride() int {
	if s.Newer || s.Fields > 0 {
		return recordStride + newerSize + fieldSize*s.Fields
	}
	return recordStride
}

func (s Show) value(v []byte) []byte { return v[:min(len(v), int(s.ValuePrefix))] }

func (s Show) headersSize(hs []plugins.Header) int {
	if !s.Headers {
		return 0
	}
	n := 0
	for _, h := range hs {
		n += 2 + len(headerKey(h)) + 4 + len(h.Value)
	}
	return n
}

// BatchSize returns the size of the encoded input for b.
func BatchSize(b *plugins.Batch, show Show) int {
	n := batchHeader + show.stride()*len(b.Records) + len(b.Topic)
	for i := range b.Records {
		r := &b.Records[i]
		n += len(r.Key) + len(show.value(r.Value)) + show.headersSize(r.Headers) + fieldsSize(show.fieldsOf(r))
	}
	return n
}

// AppendBatch appends the input of tlp_compaction.
func AppendBatch(dst []byte, b *plugins.Batch, show Show) ([]byte, error) {
	size := BatchSize(b, show)
	if size > math.MaxInt32 {
		return dst, errors.New("the encoded input of the compaction policy exceeds 2 GiB")
	}
	start := len(dst)
	dst = append(dst, make([]byte, size)...)
	stride := show.stride()
	w := blob{in: dst[start:], at: batchHeader + stride*len(b.Records)}
	putBatchHeader(w.in, b, show, w.at)
	w.put(b.Topic)
	for i := range b.Records {
		r := &b.Records[i]
		delta := r.Offset - b.BaseOffset
		if delta < 0 || delta > math.MaxUint32 {
			return dst[:start], fmt.Errorf("offset %d cannot be encoded as a 32-bit delta from the batch's base offset %d", r.Offset, b.BaseOffset)
		}
		w.record(w.in[batchHeader+i*stride:][:stride], r, uint32(delta), show)
	}
	return dst, nil
}

func putBatchHeader(in []byte, b *plugins.Batch, show Show, blobOff int) {
	le := binary.LittleEndian
	_ = in[batchHeader-1]
	le.PutUint32(in, magicBatch)
	le.PutUint16(in[4:], batchHeader)
	le.PutUint16(in[6:], uint16(show.stride()))
	le.PutUint32(in[8:], uint32(len(b.Records)))
	le.PutUint32(in[12:], batchHeader)
	le.PutUint32(in[16:], uint32(blobOff))
	le.PutUint32(in[20:], uint32(len(in)))
	le.PutUint32(in[24:], uint32(b.Flags))
	le.PutUint32(in[28:], show.ValuePrefix)
	le.PutUint64(in[32:], uint64(b.Now))
	le.PutUint64(in[40:], uint64(b.BaseOffset))
	le.PutUint64(in[48:], uint64(b.CleanBefore))
	le.PutUint64(in[56:], uint64(b.TombstoneHorizon))
	le.PutUint64(in[64:], uint64(b.LogStart))
	le.PutUint64(in[72:], b.Seed)
	le.PutUint32(in[80:], uint32(b.Partition))
	le.PutUint32(in[84:], b.Seq)
	le.PutUint32(in[88:], uint32(blobOff))
	le.PutUint32(in[92:], uint32(len(b.Topic)))
}

// blob writes variable-length data after the records.
type blob struct {
	in []byte
	at int
}

func (w *blob) put(s string) { w.at += copy(w.in[w.at:], s) }

// bytes writes b and returns its position.
func (w *blob) bytes(b []byte) uint32 {
	at := w.at
	w.at += copy(w.in[at:], b)
	return uint32(at)
}

func (w *blob) record(at []byte, r *plugins.Record, delta uint32, show Show) {
	le := binary.LittleEndian
	_ = at[recordStride-1]
	le.PutUint32(at, delta)
	le.PutUint32(at[4:], attrs(r, show))
	le.PutUint64(at[8:], uint64(r.Timestamp))
	le.PutUint32(at[16:], w.bytes(r.Key))
	le.PutUint32(at[20:], uint32(len(r.Key)))
	if v := show.value(r.Value); len(v) > 0 {
		le.PutUint32(at[24:], w.bytes(v))
	}
	le.PutUint32(at[28:], uint32(len(r.Value)))
	if n := show.headersSize(r.Headers); n > 0 {
		le.PutUint32(at[32:], uint32(w.at))
		le.PutUint32(at[36:], uint32(n))
		w.headers(r.Headers)
	}
	if r.Key != nil {
		le.PutUint64(at[40:], xxhash.Sum64(r.Key))
	}
	if show.Newer {
		le.PutUint32(at[recordStride:], r.Newer)
	}
	if show.Fields > 0 {
		le.PutUint16(at[recordStride+4:], uint16(show.Fields))
		if !show.Newer {
			le.PutUint16(at[recordStride+6:], noNewer)
		}
		w.fields(at[recordStride+newerSize:], show.fieldsOf(r))
	}
}

func (w *blob) headers(hs []plugins.Header) {
	le := binary.LittleEndian
	for _, h := range hs {
		key := headerKey(h)
		le.PutUint16(w.in[w.at:], uint16(len(key)))
		w.at += 2
		w.put(key)
		le.PutUint32(w.in[w.at:], uint32(len(h.Value)))
		w.at += 4
		w.bytes(h.Value)
	}
}

// headerKey truncates a header key to fit its length field. Kafka allows longer keys.
func headerKey(h plugins.Header) string { return h.Key[:min(len(h.Key), math.MaxUint16)] }

func attrs(r *plugins.Record, show Show) uint32 {
	var a uint32
	if r.Value == nil {
		a |= attrTombstone
	}
	if r.Key == nil {
		a |= attrNullKey
	}
	if r.InTxn {
		a |= attrInTxn
	}
	if r.NotLast {
		a |= attrNotLast
	}
	if r.Superseded {
		a |= attrSuperseded
	}
	if len(show.value(r.Value)) < len(r.Value) {
		a |= attrValueCut
	}
	return a
}

// VerdictsSize returns the output size for a number of records. With explain, it includes reasons.
func VerdictsSize(records int, explain bool) int {
	if !explain {
		return outHeader + records
	}
	return reasonsAt(records) + 2*records
}

// reasonsAt returns the position of the reasons: after the verdicts, aligned to 2 bytes.
func reasonsAt(records int) int { return outHeader + (records+1)&^1 }

// ReadVerdicts decodes the output of tlp_compaction.
func ReadVerdicts(out []byte, records int, explain bool) ([]plugins.Verdict, error) {
	if err := readOutHeader(out, magicVerdicts, records, VerdictsSize(records, explain)); err != nil {
		return nil, err
	}
	vs := make([]plugins.Verdict, records)
	for i := range vs {
		v := out[outHeader+i]
		if v > 1 {
			return nil, plugins.Fail(plugins.Output, "the policy returned the invalid verdict %d for record %d; expected 0 (keep) or 1 (drop)", v, i)
		}
		vs[i].Drop = v == 1
	}
	if explain {
		for i := range vs {
			vs[i].Reason = binary.LittleEndian.Uint16(out[reasonsAt(records)+2*i:])
		}
	}
	return vs, nil
}
