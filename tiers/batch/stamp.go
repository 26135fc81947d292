package batch

import (
	"encoding/binary"

	"github.com/strandline-io/strandline/tiers"
)

// Stamp sets the base offset and leader epoch of a batch in place. b must hold at least a header.
func Stamp(b []byte, base tiers.Offset, e tiers.LeaderEpoch) {
	binary.BigEndian.PutUint64(b, uint64(base))
	binary.BigEndian.PutUint32(b[atLeaderEpoch:], uint32(e))
}

// StampAppendTime sets the batch's timestamp type to LogAppendTime and its timestamp to ts, in Unix
// milliseconds, and updates the CRC. b must be one whole batch. The records' own timestamps are
// unchanged, but consumers ignore them.
func StampAppendTime(b []byte, ts int64) {
	be := binary.BigEndian
	be.PutUint16(b[atAttributes:], be.Uint16(b[atAttributes:])|8)
	be.PutUint64(b[atMaxTimestamp:], uint64(ts))
	be.PutUint32(b[atCRC:], checksum(b[atAttributes:header(b).Size()]))
}
