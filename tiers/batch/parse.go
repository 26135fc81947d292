package batch

import (
	"encoding/binary"
	"iter"

	"github.com/strandline-io/strandline/tiers"
)

// Positions of the header fields (KIP-98). The CRC covers all bytes from the attributes on.
const (
	atLength          = 8
	atLeaderEpoch     = 12
	atMagic           = 16
	atCRC             = 17
	atAttributes      = 21
	atLastOffsetDelta = 23
	atFirstTimestamp  = 27
	atMaxTimestamp    = 35
	atProducerID      = 43
	atProducerEpoch   = 51
	atBaseSequence    = 53
	atCount           = 57

	lengthEnd = atLeaderEpoch          // bytes that Header.Length does not count
	minLength = HeaderSize - lengthEnd // Header.Length of a batch without records
)

// Parse reads the header of the batch at the start of b. It checks only that the header is complete
// and that the length is at least that of an empty batch. Errors are of kind CorruptMessage.
func Parse(b []byte) (Header, error) {
	if len(b) < HeaderSize {
		return Header{}, tiers.E(tiers.CorruptMessage, "parse batch", "", "truncated batch header: %d of %d bytes", len(b), HeaderSize)
	}
	h := header(b)
	if h.Length < minLength {
		return Header{}, tiers.E(tiers.CorruptMessage, "parse batch", "", "the batch length %d is below the minimum of %d bytes", h.Length, minLength)
	}
	return h, nil
}

func header(b []byte) Header {
	_ = b[HeaderSize-1]
	be := binary.BigEndian
	return Header{
		BaseOffset:      tiers.Offset(be.Uint64(b)),
		Length:          int32(be.Uint32(b[atLength:])),
		LeaderEpoch:     tiers.LeaderEpoch(be.Uint32(b[atLeaderEpoch:])),
		Magic:           int8(b[atMagic]),
		CRC:             be.Uint32(b[atCRC:]),
		Attributes:      int16(be.Uint16(b[atAttributes:])),
		LastOffsetDelta: int32(be.Uint32(b[atLastOffsetDelta:])),
		FirstTimestamp:  int64(be.Uint64(b[atFirstTimestamp:])),
		MaxTimestamp:    int64(be.Uint64(b[atMaxTimestamp:])),
		ProducerID:      int64(be.Uint64(b[atProducerID:])),
		ProducerEpoch:   int16(be.Uint16(b[atProducerEpoch:])),
		BaseSequence:    int32(be.Uint32(b[atBaseSequence:])),
		Count:           int32(be.Uint32(b[atCount:])),
	}
}

// Batch is a batch's header together with all of its bytes.
type Batch struct {
	Header
	Bytes []byte
}

// Split iterates over the concatenated batches in b, with the same checks as Parse. If b ends with
// a partial batch, the last step yields a CorruptMessage error and a Batch with the remaining
// bytes.
func Split(b []byte) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		for len(b) > 0 {
			h, err := Parse(b)
			if err == nil && h.Size() > int64(len(b)) {
				err = tiers.E(tiers.CorruptMessage, "split batches", "", "the batch at offset %d is truncated: it declares %d bytes, but only %d remain", h.BaseOffset, h.Size(), len(b))
			}
			if err != nil {
				yield(Batch{Header: h, Bytes: b}, err)
				return
			}
			if !yield(Batch{Header: h, Bytes: b[:h.Size():h.Size()]}, nil) {
				return
			}
			b = b[h.Size():]
		}
	}
}
