package importer

// Brokers have stored batches that Produce now corrects. They get the same correction here, because
// retention, lookups by time and compaction rely on it.

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/importbatch"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// correct returns b with the max timestamp of its records, and with increasing offsets within its range.
func correct(d *batch.Decoder, b batch.Batch) batch.Batch { return importbatch.Correct(d, b, salvage) }

func newChunker(from tiers.Offset, emit func(importbatch.Chunk) ([]byte, error)) *importbatch.Chunker {
	c := importbatch.NewChunker(from, emit)
	c.Salvage = salvage
	return c
}

// salvage renumbers the records of b. If that fails it returns b, and the node explains what is wrong.
func salvage(b batch.Batch) batch.Batch {
	records, err := looseRecords(b)
	if err != nil {
		return b
	}
	renumber(b.Header, records)
	if out, err := importbatch.Encode(b.Header, records); err == nil {
		return out
	}
	return b
}

// looseRecords decodes the records of b whatever their offsets are.
func looseRecords(b batch.Batch) (out []batch.Record, _ error) {
	rest, err := kgo.DefaultDecompressor().Decompress(b.Bytes[batch.HeaderSize:], kgo.CompressionCodecType(b.Codec()))
	if err != nil {
		return nil, err
	}
	for len(rest) > 0 {
		var raw kmsg.Record
		length, n := binary.Varint(rest)
		if n <= 0 || length < 0 || length > int64(len(rest)-n) || raw.ReadFrom(rest[:n+int(length)]) != nil {
			return nil, errMalformed
		}
		r := batch.Record{
			Offset: b.BaseOffset + tiers.Offset(raw.OffsetDelta), Timestamp: b.FirstTimestamp + raw.TimestampDelta64,
			Key: raw.Key, Value: raw.Value,
		}
		if b.LogAppendTime() {
			r.Timestamp = b.MaxTimestamp
		}
		for _, h := range raw.Headers {
			r.Headers = append(r.Headers, batch.RecordHeader{Key: h.Key, Value: h.Value})
		}
		out, rest = append(out, r), rest[n+int(length):]
	}
	if len(out) != int(b.Count) {
		return nil, errMalformed
	}
	return out, nil
}

// renumber gives each record an offset of its own within the batch, and sorts the records.
//
// A Java consumer skips a record unless its offset exceeds the previous one. The records that it sees
// keep their offsets, and the others take the unused ones in order. If an offset is outside the batch,
// it also names a record of another batch, so all records are numbered in order, as Produce does.
func renumber(h batch.Header, records []batch.Record) {
	inRange := !slices.ContainsFunc(records,
		func(r batch.Record) bool { return r.Offset < h.BaseOffset || r.Offset > h.Last() })
	taken, last := map[tiers.Offset]bool{}, tiers.NoOffset
	for i, r := range records {
		if inRange && r.Offset > last {
			taken[r.Offset], last = true, r.Offset
		} else {
			records[i].Offset = tiers.NoOffset
		}
	}
	free := h.BaseOffset
	for i, r := range records {
		if r.Offset != tiers.NoOffset {
			continue
		}
		for taken[free] {
			free++
		}
		records[i].Offset, taken[free] = free, true
	}
	slices.SortFunc(records, func(a, b batch.Record) int { return cmp.Compare(a.Offset, b.Offset) })
}
