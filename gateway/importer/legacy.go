package importer

// Message formats 0 and 1, which Kafka wrote before 0.11 and still serves. A message is one record,
// or wraps a compressed run of messages. Each becomes a batch of format 2.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const (
	lengthAt = 8
	// framing is the size of the offset and the length, which precede the bytes that the length counts.
	framing = 12
)

// legacySize returns the size of the message at the start of b, or 0 if it is not in an old format.
func legacySize(b []byte) int64 {
	if len(b) <= magicAt || b[magicAt] >= 2 || binary.BigEndian.Uint32(b[lengthAt:]) == 0 {
		return 0
	}
	// A damaged length still includes the magic byte, so that those bytes are reported as an old message.
	return max(framing+int64(binary.BigEndian.Uint32(b[lengthAt:])), magicAt+1)
}

type legacyMessage struct {
	batch.Record
	magic      int8
	codec      batch.Codec
	appendTime bool
}

// parseLegacy parses the message at the start of b, and returns the bytes that follow.
func parseLegacy(b []byte) (m legacyMessage, rest []byte, _ error) {
	size := legacySize(b)
	if size == 0 || size > int64(len(b)) {
		return m, nil, errMalformed
	}
	r := kbin.Reader{Src: b[:size]}
	m.Offset, _ = tiers.Offset(r.Int64()), r.Int32()
	if sum := r.Uint32(); sum != crc32.ChecksumIEEE(r.Src) {
		return m, nil, errors.New("the checksum does not match")
	}
	magic, attributes := r.Int8(), r.Int8()
	m.Timestamp, m.magic, m.codec = -1, magic, batch.Codec(attributes&7)
	if magic == 1 {
		m.Timestamp, m.appendTime = r.Int64(), attributes&8 != 0
	}
	m.Key, m.Value = r.NullableBytes(), r.NullableBytes()
	if !r.Ok() || len(r.Src) > 0 {
		return m, nil, errMalformed
	}
	return m, b[size:], nil
}

// upgrade returns the records of an old message as a batch with the same offsets and codec.
func upgrade(message []byte) (out batch.Batch, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("message format v%d: %w", message[magicAt], err)
		}
	}()
	outer, _, err := parseLegacy(message)
	if err != nil {
		return out, err
	}
	records := []batch.Record{outer.Record}
	if outer.codec != batch.None {
		if records, err = outer.unwrap(); err != nil {
			return out, err
		}
	}
	b := batch.Builder{ProducerID: -1, LeaderEpoch: tiers.NoEpoch, Codec: outer.codec, LogAppendTime: outer.appendTime}
	if out.Bytes, err = b.Build(records); err == nil {
		out.Header, err = batch.CheckStored(out.Bytes)
	}
	return out, err
}

// unwrap returns the records of a compressed message, whose own offset is that of the last one.
func (m legacyMessage) unwrap() (records []batch.Record, _ error) {
	rest, err := kgo.DefaultDecompressor().Decompress(m.Value, kgo.CompressionCodecType(m.codec))
	if err != nil {
		return nil, fmt.Errorf("decompress %s: %w", m.codec, err)
	}
	for len(rest) > 0 {
		var inner legacyMessage
		if inner, rest, err = parseLegacy(rest); err != nil {
			return nil, err
		}
		if inner.codec != batch.None || inner.Offset < 0 || m.magic == 1 && inner.Offset > math.MaxInt32 {
			return nil, errMalformed
		}
		if m.appendTime {
			inner.Timestamp = m.Timestamp
		}
		records = append(records, inner.Record)
	}
	if m.magic == 1 && len(records) > 0 { // the inner offsets are relative
		shift := m.Offset - records[len(records)-1].Offset
		for i := range records {
			records[i].Offset += shift
		}
	}
	return records, nil
}
