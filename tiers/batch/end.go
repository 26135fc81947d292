package batch

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// StandIn returns batches that replace b for a consumer if the last offset of b has no record. shortened has the
// other offsets of b, in pieces that share its records, and is empty if there are none. marker is a control batch at
// the last offset. Both are nil if that offset has a record.
//
// The marker has the form of a commit marker, which is the type that every client can parse. It has no producer and is
// not transactional, so it ends no transaction.
func StandIn(b Batch) (shortened [][]byte, marker []byte) {
	if HasRecordFrom(b.Bytes, b.Last()) {
		return nil, nil
	}
	if b.LastOffsetDelta > 0 {
		head, records := slices.Clone(b.Bytes[:HeaderSize]), b.Bytes[HeaderSize:]
		binary.BigEndian.PutUint32(head[atLastOffsetDelta:], uint32(b.LastOffsetDelta-1))
		crc := crc32.Update(checksum(head[atAttributes:]), crc32.MakeTable(crc32.Castagnoli), records)
		binary.BigEndian.PutUint32(head[atCRC:], crc)
		shortened = [][]byte{head, records}
	}
	// The key is a version and the type, and the value is a version and a coordinator epoch.
	commit := []Record{{Offset: b.Last(), Timestamp: b.MaxTimestamp, Key: []byte{0, 0, 0, 1}, Value: make([]byte, 6)}}
	marker, _ = appendRecords(make([]byte, HeaderSize), commit, b.Last(), b.MaxTimestamp)
	Builder{ProducerID: -1, LeaderEpoch: b.LeaderEpoch, Control: true}.header(marker, commit, b.MaxTimestamp)
	return shortened, marker
}
