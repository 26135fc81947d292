package batch

import (
	"hash/crc32"
	"math"

	"github.com/strandline-io/strandline/tiers"
)

// clientAttributes are the attribute bits that are not reserved: codec, timestamp type,
// transactional and control. Control batches are rejected separately.
const clientAttributes = 0x3f

// minRecord is the minimum size of a record: one byte each for the length, attributes, timestamp
// delta, offset delta, key length, value length and header count.
const minRecord = 7

// Check validates that b is exactly one batch. It checks, in Kafka's order: length (InvalidRecord
// for trailing bytes), magic (UnsupportedFormat), size (MessageTooLarge), CRC (CorruptMessage),
// count and last offset delta (InvalidRecord), and codec (UnsupportedCompression). A client's
// control batch, more records than the bytes can hold, and a producer id without epoch or sequence
// are InvalidRecord. Check neither allocates nor decompresses, so it does not compare a compressed
// batch's count with its size.
func Check(b []byte, l Limits) (Header, error) {
	h, err := checkFrame(b, "check batch")
	if err != nil && h.Magic == 2 && h.Size() < int64(len(b)) {
		return h, tiers.E(tiers.InvalidRecord, "check batch", "", "%d bytes follow the batch: send one batch for each partition", int64(len(b))-h.Size())
	}
	if err != nil {
		return h, err
	}
	if l.MaxBytes > 0 && h.Size() > l.MaxBytes {
		return h, tiers.E(tiers.MessageTooLarge, "check batch", "", "the batch has %d bytes, which exceeds max.message.bytes (%d)", h.Size(), l.MaxBytes)
	}
	if err := checkCRC(b, h, "check batch"); err != nil {
		return h, err
	}
	switch {
	case h.Count <= 0:
		return h, tiers.E(tiers.InvalidRecord, "check batch", "", "the batch declares %d records but must have at least one", h.Count)
	case h.LastOffsetDelta != h.Count-1:
		return h, tiers.E(tiers.InvalidRecord, "check batch", "", "last offset delta %d must be one less than the record count %d", h.LastOffsetDelta, h.Count)
	case h.Codec() > Zstd:
		return h, tiers.E(tiers.UnsupportedCompression, "check batch", "", "unknown compression codec %d: use none, gzip, snappy, lz4 or zstd", int8(h.Codec()))
	case h.Control():
		return h, tiers.E(tiers.InvalidRecord, "check batch", "", "clients may not produce control batches")
	case h.Attributes&^clientAttributes != 0:
		return h, tiers.E(tiers.InvalidRecord, "check batch", "", "the batch attributes %#x have reserved bits set", uint16(h.Attributes))
	case h.Codec() == None && int64(h.Count) > (h.Size()-HeaderSize)/minRecord:
		return h, tiers.E(tiers.InvalidRecord, "check batch", "", "the batch declares %d records in only %d bytes, but each record needs at least %d bytes", h.Count, h.Size()-HeaderSize, minRecord)
	case h.ProducerID >= 0 && (h.BaseSequence < 0 || h.ProducerEpoch < 0):
		return h, tiers.E(tiers.InvalidRecord, "check batch", "", "producer %d sent producer epoch %d and base sequence %d, but neither may be negative", h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	}
	return h, nil
}

// CheckStored validates the length, magic, CRC and offsets of b, which must be exactly one stored
// batch. It allows control batches and compacted or empty batches. Every failure except an
// unsupported magic is CorruptMessage.
func CheckStored(b []byte) (Header, error) {
	h, err := checkFrame(b, "check stored batch")
	if err != nil {
		return h, err
	}
	if err := checkCRC(b, h, "check stored batch"); err != nil {
		return h, err
	}
	if h.BaseOffset < 0 || h.LastOffsetDelta < 0 || h.BaseOffset > math.MaxInt64-1-tiers.Offset(h.LastOffsetDelta) {
		return h, tiers.E(tiers.CorruptMessage, "check stored batch", "", "base offset %d and last offset delta %d give a negative or overflowing offset range", h.BaseOffset, h.LastOffsetDelta)
	}
	if h.Count < 0 || int64(h.Count) > int64(h.LastOffsetDelta)+1 {
		return h, tiers.E(tiers.CorruptMessage, "check stored batch", "", "record count %d must be from 0 to %d, the number of offsets that the batch spans", h.Count, int64(h.LastOffsetDelta)+1)
	}
	return h, nil
}

// checkFrame checks the magic of b and that its length matches its header. The magic is checked
// first: it has the same position in all formats, and a message of format 0 or 1 may be shorter
// than a header of format 2.
func checkFrame(b []byte, op string) (Header, error) {
	if len(b) > atMagic && b[atMagic] != 2 {
		return Header{Magic: int8(b[atMagic])}, tiers.E(tiers.UnsupportedFormat, op, "", "message format (magic) %d is not supported: only record batches of version 2 are", int8(b[atMagic]))
	}
	h, err := Parse(b)
	if err != nil {
		return h, err
	}
	if h.Size() != int64(len(b)) {
		return h, tiers.E(tiers.CorruptMessage, op, "", "the batch header declares %d bytes, but the batch has %d", h.Size(), len(b))
	}
	return h, nil
}

func checkCRC(b []byte, h Header, op string) error {
	if sum := checksum(b[atAttributes:]); sum != h.CRC {
		return tiers.E(tiers.CorruptMessage, op, "", "the computed CRC %08x does not match the CRC %08x in the batch header", sum, h.CRC)
	}
	return nil
}

// VerifyCRC reports whether the batch's CRC-32C matches. Trailing bytes are ignored; a truncated
// batch fails.
func VerifyCRC(b []byte) bool {
	h, err := Parse(b)
	if err != nil || h.Size() > int64(len(b)) {
		return false
	}
	return checksum(b[atAttributes:h.Size()]) == h.CRC
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
