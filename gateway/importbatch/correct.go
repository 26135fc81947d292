package importbatch

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/strandline-io/strandline/tiers/batch"
)

// Positions in a batch's header.
const (
	crcAt          = 17
	attributesAt   = 21 // the checksum covers everything from here on
	maxTimestampAt = 35
)

// Correct returns b with the max timestamp of its records. A batch that cannot be decoded goes to salvage, which
// may be nil.
func Correct(d *batch.Decoder, b batch.Batch, salvage func(batch.Batch) batch.Batch) batch.Batch {
	newest := int64(-1)
	err := d.Records(b.Bytes, func(r batch.Record) bool {
		newest = max(newest, r.Timestamp)
		return true
	})
	switch {
	case err != nil && salvage != nil:
		return salvage(b)
	case err == nil && b.Count > 0 && newest != b.MaxTimestamp:
		b.Bytes, b.MaxTimestamp = slices.Clone(b.Bytes), newest
		binary.BigEndian.PutUint64(b.Bytes[maxTimestampAt:], uint64(newest))
		b.CRC = crc32.Checksum(b.Bytes[attributesAt:], crc32.MakeTable(crc32.Castagnoli))
		binary.BigEndian.PutUint32(b.Bytes[crcAt:], b.CRC)
	}
	return b
}

// Encode returns a batch with the header h and the given records.
func Encode(h batch.Header, records []batch.Record) (out batch.Batch, err error) {
	if out.Bytes, err = new(batch.Rewriter).Rewrite(h, records); err == nil {
		out.Header, err = batch.Parse(out.Bytes)
	}
	return out, err
}
