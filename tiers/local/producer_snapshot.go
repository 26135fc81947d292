package local

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/strandline-io/strandline/tiers"
)

// The layout of a .snapshot file (version 1).
const (
	snapshotVersion   = 1
	snapshotHead      = 2 + 4 + 4 // version, CRC-32C of what follows it, number of entries
	snapshotEntrySize = 8 + 2 + 4 + 8 + 4 + 8 + 4 + 8
)

// snapshotEntry is an entry of a .snapshot file: a producer and one batch. A producer can have
// several entries for its last batches, oldest first. Kafka keeps only the last entry of each
// producer, so it can still read the file.
type snapshotEntry struct {
	id               int64
	epoch            int16
	lastSequence     int32        // -1: no batch
	lastOffset       tiers.Offset // -1: no batch; or purged, -n if n purges ago
	offsetDelta      int32
	timestamp        int64
	coordinatorEpoch int32
	txnFirst         tiers.Offset // -1: no open transaction; set in the last entry of a producer only
}

func encodeSnapshot(entries []snapshotEntry) []byte {
	be := binary.BigEndian
	b := make([]byte, 6, snapshotHead+len(entries)*snapshotEntrySize)
	be.PutUint16(b, snapshotVersion)
	b = be.AppendUint32(b, uint32(len(entries)))
	for _, e := range entries {
		b = be.AppendUint64(b, uint64(e.id))
		b = be.AppendUint16(b, uint16(e.epoch))
		b = be.AppendUint32(b, uint32(e.lastSequence))
		b = be.AppendUint64(b, uint64(e.lastOffset))
		b = be.AppendUint32(b, uint32(e.offsetDelta))
		b = be.AppendUint64(b, uint64(e.timestamp))
		b = be.AppendUint32(b, uint32(e.coordinatorEpoch))
		b = be.AppendUint64(b, uint64(e.txnFirst))
	}
	be.PutUint32(b[2:], snapshotCRC(b))
	return b
}

func snapshotCRC(b []byte) uint32 {
	return crc32.Checksum(b[6:], crc32.MakeTable(crc32.Castagnoli))
}

// decodeSnapshot reads a .snapshot file.
func decodeSnapshot(b []byte) ([]snapshotEntry, error) {
	be := binary.BigEndian
	if len(b) < snapshotHead {
		return nil, fmt.Errorf("truncated producer snapshot header: %d of %d bytes", len(b), snapshotHead)
	}
	if v := be.Uint16(b); v != snapshotVersion {
		return nil, fmt.Errorf("unsupported producer snapshot version %d, expected %d", v, snapshotVersion)
	}
	if sum, want := snapshotCRC(b), be.Uint32(b[2:]); sum != want {
		return nil, fmt.Errorf("the computed CRC %08x does not match the CRC %08x in the producer snapshot", sum, want)
	}
	n := int32(be.Uint32(b[6:]))
	body := b[snapshotHead:]
	if n < 0 || int64(len(body)) != int64(n)*snapshotEntrySize {
		return nil, fmt.Errorf("the producer snapshot has %d bytes of entries, which does not match its entry count %d", len(body), n)
	}
	entries := make([]snapshotEntry, n)
	for i := range entries {
		e := body[i*snapshotEntrySize:]
		entries[i] = snapshotEntry{
			id:               int64(be.Uint64(e)),
			epoch:            int16(be.Uint16(e[8:])),
			lastSequence:     int32(be.Uint32(e[10:])),
			lastOffset:       tiers.Offset(be.Uint64(e[14:])),
			offsetDelta:      int32(be.Uint32(e[22:])),
			timestamp:        int64(be.Uint64(e[26:])),
			coordinatorEpoch: int32(be.Uint32(e[34:])),
			txnFirst:         tiers.Offset(be.Uint64(e[38:])),
		}
	}
	return entries, nil
}
