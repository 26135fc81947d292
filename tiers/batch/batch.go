// Package batch parses, validates and builds Kafka record batches of version 2. It performs no
// I/O.
//
// The base offset, length and leader epoch are outside the CRC, so Stamp does not recompute it
// (B6). A Decoder is not safe for concurrent use.
//
// A batch that passes Check declares Count consecutive offsets, has no trailing bytes and, if
// uncompressed, is large enough for that many records. Only a Decoder reads records. Allocations
// are bounded by the input size and the Decoder's limit, never by a declared length, except for a
// zstd window of up to 128 MiB.
package batch

import (
	"fmt"

	"github.com/strandline-io/strandline/tiers"
)

// HeaderSize is the size in bytes of a batch header, which is also the minimum size of a batch.
const HeaderSize = 61

// Header is the fixed part of a record batch.
type Header struct {
	BaseOffset      tiers.Offset
	Length          int32 // bytes after the length field
	LeaderEpoch     tiers.LeaderEpoch
	Magic           int8
	CRC             uint32
	Attributes      int16
	LastOffsetDelta int32
	FirstTimestamp  int64
	MaxTimestamp    int64
	ProducerID      int64
	ProducerEpoch   int16
	BaseSequence    int32
	Count           int32
}

// Size returns the size of the batch in bytes, including the header.
func (h Header) Size() int64 { return int64(h.Length) + 12 }

// Last returns the offset of the last record, even if compaction has removed it.
func (h Header) Last() tiers.Offset { return h.BaseOffset + tiers.Offset(h.LastOffsetDelta) }

// Next returns the offset after the last record.
func (h Header) Next() tiers.Offset { return h.Last() + 1 }

// Codec returns the compression codec of the records.
func (h Header) Codec() Codec { return Codec(h.Attributes & 7) }

// LogAppendTime reports whether the broker sets the timestamps.
func (h Header) LogAppendTime() bool { return h.Attributes&8 != 0 }

// Transactional reports whether the batch is part of a transaction.
func (h Header) Transactional() bool { return h.Attributes&16 != 0 }

// DeleteHorizon reports whether the first timestamp holds the time after which tombstones and
// markers may be removed (KIP-534).
func (h Header) DeleteHorizon() bool { return h.Attributes&64 != 0 }

// Control reports whether the batch is a marker rather than records.
func (h Header) Control() bool { return h.Attributes&32 != 0 }

// LastSequence returns the sequence number of the last record. Sequence numbers wrap at 2^31.
func (h Header) LastSequence() int32 {
	return int32((int64(h.BaseSequence) + int64(h.LastOffsetDelta)) & 0x7fffffff)
}

// Codec is a compression codec.
type Codec int8

// The codecs of record batches.
const (
	None Codec = iota
	Gzip
	Snappy
	LZ4
	Zstd
)

// Limits constrain a batch.
type Limits struct {
	MaxBytes int64 // max.message.bytes; 0: no limit
}

// String returns the codec's name as used in Kafka's settings.
func (c Codec) String() string {
	switch c {
	case None:
		return "none"
	case Gzip:
		return "gzip"
	case Snappy:
		return "snappy"
	case LZ4:
		return "lz4"
	case Zstd:
		return "zstd"
	}
	return fmt.Sprintf("codec(%d)", int8(c))
}
