package control

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// The binary form of segments in a snapshot's parts; docs/internals/format/control-objects.md has the layout.
// Consecutive rows are similar, so each number is stored as the difference from the previous row's.
// A row takes about 45 bytes, a seventh of its JSON.

const (
	rowHasTopic   = 1 // the topic ID differs from the previous row's, and follows
	rowHasAborted = 2

	idSize     = 16
	rowNumbers = 14
	// minRowSize is the size of a row without a topic ID or epochs, with one byte per number.
	minRowSize = 1 + idSize + rowNumbers
)

var errMalformedRow = errors.New("a segment in the snapshot is truncated or malformed")

// rowCodec holds the previous row of one part. The zero value is ready for a part's first row.
type rowCodec struct {
	topic   tiers.TopicID
	numbers [rowNumbers]int64
}

// append appends the encoding of s to b.
func (c *rowCodec) append(b []byte, s tiers.RemoteSegment) []byte {
	var flags byte
	if s.HasAborted {
		flags = rowHasAborted
	}
	if s.Partition.Topic == c.topic {
		b = append(b, flags)
	} else {
		c.topic = s.Partition.Topic
		b = append(append(b, flags|rowHasTopic), c.topic[:]...)
	}
	b = append(b, s.ID[:]...)
	numbers := [rowNumbers]int64{
		int64(s.Partition.Index), int64(s.Gen), int64(s.Base), int64(s.End - s.Base), int64(s.State),
		s.MaxTimestamp, s.Size, s.MetaSize, int64(s.CRC32C), s.Generation,
		int64(s.CopierEpoch), int64(s.Copier), s.CreatedAt.UnixMilli(), int64(len(s.Epochs)),
	}
	for i, n := range numbers {
		b = binary.AppendVarint(b, n-c.numbers[i])
	}
	c.numbers = numbers
	for _, e := range s.Epochs {
		b = binary.AppendVarint(binary.AppendVarint(b, int64(e.Epoch)), int64(e.Start-s.Base))
	}
	return b
}

// next decodes the row at the start of r.
func (c *rowCodec) next(r *rowReader) (s tiers.RemoteSegment, err error) {
	var flags [1]byte
	if r.read(flags[:]); flags[0]&rowHasTopic != 0 {
		r.read(c.topic[:])
	}
	r.read(s.ID[:])
	n := &c.numbers
	for i := range n {
		n[i] += r.varint()
	}
	epochs := n[13]
	if flags[0]&^(rowHasTopic|rowHasAborted) != 0 || epochs < 0 || epochs > int64(len(r.rest)/2) {
		return s, errMalformedRow
	}
	s.Partition = tiers.PartitionID{Topic: c.topic, Index: narrow[int32](r, n[0])}
	s.Gen = narrow[tiers.HistoryGen](r, n[1])
	s.Base, s.End, s.State = tiers.Offset(n[2]), tiers.Offset(n[2]+n[3]), narrow[tiers.SegmentState](r, n[4])
	s.MaxTimestamp, s.Size, s.MetaSize, s.CRC32C, s.Generation = n[5], n[6], n[7], narrow[uint32](r, n[8]), n[9]
	s.CopierEpoch, s.Copier = narrow[tiers.LeaderEpoch](r, n[10]), narrow[tiers.NodeID](r, n[11])
	s.CreatedAt, s.HasAborted = time.UnixMilli(n[12]).UTC(), flags[0]&rowHasAborted != 0
	s.Epochs = make(tiers.Lineage, epochs)
	for i := range s.Epochs {
		s.Epochs[i].Epoch = narrow[tiers.LeaderEpoch](r, r.varint())
		s.Epochs[i].Start = s.Base + tiers.Offset(r.varint())
	}
	if r.malformed {
		return s, errMalformedRow
	}
	return s, nil
}

// decodeRows iterates over the rows in the bodies of parts.
func decodeRows(parts [][]byte) segmentRows {
	return func(yield func(tiers.RemoteSegment, error) bool) {
		for _, part := range parts {
			var codec rowCodec
			for r := (rowReader{rest: part}); len(r.rest) > 0; {
				if s, err := codec.next(&r); !yield(s, err) || err != nil {
					return
				}
			}
		}
	}
}

// rowReader consumes the body of a part. A failed read sets malformed.
type rowReader struct {
	rest      []byte
	malformed bool
}

func (r *rowReader) read(dst []byte) {
	n := copy(dst, r.rest)
	r.rest, r.malformed = r.rest[n:], r.malformed || n < len(dst)
}

func (r *rowReader) varint() int64 {
	v, n := binary.Varint(r.rest)
	if n <= 0 {
		r.malformed = true
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// narrow converts v to T, which must be able to hold it.
func narrow[T ~uint8 | ~int32 | ~uint32](r *rowReader, v int64) T {
	r.malformed = r.malformed || int64(T(v)) != v
	return T(v)
}
