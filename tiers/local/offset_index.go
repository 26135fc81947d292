package local

import (
	"encoding/binary"
	"fmt"
	"sort"
)

// offsetEntrySize is the size of an entry of an .index file.
const offsetEntrySize = 8

// offsetEntry records that the batch that ends with offset base+rel begins at pos. As in Kafka, it
// holds the last offset of the batch, so a lookup never starts after the offset that it searches
// for.
type offsetEntry struct{ rel, pos uint32 }

func (e offsetEntry) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, e.rel)
	return binary.BigEndian.AppendUint32(b, e.pos)
}

func readOffsetEntry(b []byte) offsetEntry {
	return offsetEntry{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
}

func encodeOffsetIndex(entries []offsetEntry) []byte {
	b := make([]byte, 0, len(entries)*offsetEntrySize)
	for _, e := range entries {
		b = e.append(b)
	}
	return b
}

// decodeOffsetIndex parses the .index file of a segment with logSize bytes. It is strict, because
// an index can be rebuilt from the log.
func decodeOffsetIndex(b []byte, logSize int64) ([]offsetEntry, error) {
	if len(b)%offsetEntrySize != 0 {
		return nil, fmt.Errorf("the offset index size of %d bytes is not a multiple of the entry size %d", len(b), offsetEntrySize)
	}
	entries := make([]offsetEntry, 0, len(b)/offsetEntrySize)
	for i := 0; i < len(b); i += offsetEntrySize {
		e := readOffsetEntry(b[i:])
		n := len(entries)
		switch {
		case n > 0 && (e.rel <= entries[n-1].rel || e.pos <= entries[n-1].pos):
			return nil, fmt.Errorf("offset index entry %d (relative offset %d, position %d) is out of order", n, e.rel, e.pos)
		case e.rel > maxRelative:
			return nil, fmt.Errorf("offset index entry %d has relative offset %d, above the limit of 2^31-1", n, e.rel)
		case int64(e.pos) >= logSize:
			return nil, fmt.Errorf("offset index entry %d points to position %d, beyond the segment's %d bytes", n, e.pos, logSize)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// floorOffset returns the last entry with rel <= rel, -1 if there is none.
func floorOffset(entries []offsetEntry, rel int64) int {
	return sort.Search(len(entries), func(i int) bool { return int64(entries[i].rel) > rel }) - 1
}
