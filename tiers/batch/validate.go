package batch

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"

	"github.com/strandline-io/strandline/tiers"
)

// DefaultMaxValidated is the default of Validation.MaxDecompressed.
const DefaultMaxValidated = 512 << 20

const noLimit = math.MaxInt64

// Validation holds a topic's requirements for produced batches.
type Validation struct {
	Rules           Rules
	Compression     Compression
	MaxBytes        int64 // size limit of a rewritten batch; 0: no limit
	MaxDecompressed int64 // decompressed size limit; 0: DefaultMaxValidated
}

// Validate checks every record of b, which has passed Check, and returns the batch to store.
// Like Kafka's LogValidator, it corrects the max timestamp in the header, in place, and
// returns a rewritten batch if the codec must change or the offset deltas are not 0, 1, 2...
// It streams the records, so the decoder's own limit does not apply.
//
// Malformed records and compressed data are InvalidRecord: the CRC matched, so a retry
// cannot succeed. An exceeded limit is MessageTooLarge. Violations of the rules are reported
// as by CheckRecords.
func (d *Decoder) Validate(b []byte, v Validation) ([]byte, error) {
	h, err := checkFrame(b, "validate batch")
	if err != nil {
		return nil, err
	}
	var invalid violations
	newest, sequential := int64(-1), true
	err = d.scan(h, b, cmp.Or(v.MaxDecompressed, DefaultMaxValidated), func(i int32, p recordPrefix, hasKey bool) bool {
		timestamp := h.FirstTimestamp + p.timestampDelta
		newest, sequential = max(newest, timestamp), sequential && p.offsetDelta == i
		invalid.check(v.Rules, i, timestamp, hasKey)
		return true
	})
	if err := cmp.Or(err, invalid.err()); err != nil {
		return nil, err
	}
	if v.Compression.Target(h.Codec()) != h.Codec() || !sequential {
		if b, err = d.rewrite(h, b, v); err != nil {
			return nil, err
		}
	} else if newest == h.MaxTimestamp {
		return b, nil
	}
	binary.BigEndian.PutUint64(b[atMaxTimestamp:], uint64(newest))
	binary.BigEndian.PutUint32(b[atCRC:], checksum(b[atAttributes:]))
	return b, nil
}

// Timestamps streams the stored batch b and calls f for each record until f returns false.
// Use it where the header's max timestamp cannot be trusted.
func (d *Decoder) Timestamps(b []byte, f func(offset tiers.Offset, timestamp int64) bool) error {
	h, err := CheckStored(b)
	if err != nil || h.Count == 0 {
		return err
	}
	return d.scan(h, b, math.MaxInt32, func(_ int32, p recordPrefix, _ bool) bool {
		timestamp := h.FirstTimestamp + p.timestampDelta
		if h.LogAppendTime() {
			timestamp = h.MaxTimestamp
		}
		return f(h.BaseOffset+tiers.Offset(min(max(p.offsetDelta, 0), h.LastOffsetDelta)), timestamp)
	})
}

// scan checks the structure of the records of b and calls f for each until f returns false.
func (d *Decoder) scan(h Header, b []byte, limit int64, f func(i int32, p recordPrefix, hasKey bool) bool) error {
	const op = "read records"
	s, i := d.open(h.Codec(), b[HeaderSize:], limit), int32(0)
	for ; i < h.Count; i++ {
		p := s.prefix()
		hasKey := s.skipBody(p.end)
		if s.bad {
			break
		}
		if !f(i, p, hasKey) {
			return nil
		}
	}
	s.need(1) // reaches the codec's trailer and checksum
	if s.read > 4*restBytes {
		d.zstdStream = nil // releases a large window
	}
	switch {
	case errors.Is(s.err, errTooLarge):
		return tiers.E(tiers.MessageTooLarge, op, "", "the batch decompresses to more than %d bytes: send smaller batches or raise strandline.max.decompressed.batch.bytes", limit)
	case s.err != nil:
		return tiers.E(tiers.InvalidRecord, op, "", "invalid %s data: %w", h.Codec(), s.err)
	case s.bad:
		return tiers.E(tiers.InvalidRecord, op, "", "record %d of %d is malformed or missing", i, h.Count)
	case len(s.b) > 0:
		return tiers.E(tiers.InvalidRecord, op, "", "the batch has trailing bytes after its last record (record count %d)", h.Count)
	}
	return nil
}
