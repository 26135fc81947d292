package remote

import "github.com/strandline-io/strandline/tiers"

// ChunkSize is the number of bytes of a records object that each CRC-32C in its metadata covers.
// Ranged reads are aligned to it, because object stores provide no checksums for ranges.
const ChunkSize = 256 << 10

// SegmentMeta is the metadata object of a remote segment. It holds everything needed to read the
// segment and rebuild its partition. See docs/internals/format/segment-meta.md.
type SegmentMeta struct {
	Cluster   string // cluster id
	TopicName string // at upload time, for display; the topic ID is authoritative
	Segment   tiers.RemoteSegment

	ChunkCRC []uint32 // CRC-32C of each ChunkSize bytes of the records object
	// ChunkTimes holds each chunk's max timestamp. It is nil in format version 1.0.
	ChunkTimes []ChunkTime

	// The segment's index files, in Kafka's formats.
	OffsetIndex []byte
	TimeIndex   []byte
	TxnIndex    []byte // empty if no transaction was aborted in it
	// Producers is the producer snapshot at Segment.End, in Kafka's .snapshot
	// format.
	Producers []byte
	// Lineage is the leader epochs of the whole log below Segment.End, from the
	// log start on.
	Lineage tiers.Lineage
	// Validated is set if every batch header is known to have the max timestamp of its records.
	Validated bool
}

// ChunkTime lets a lookup by time skip a chunk without downloading it.
type ChunkTime struct {
	Begin  int32 // position of the first batch within the chunk; ChunkSize if none starts there
	Newest int64 // the largest timestamp of the batches that begin in it, -1 if there is none
}

// NewChunkTimes returns empty entries for a records object of the given size.
func NewChunkTimes(size int64) []ChunkTime {
	times := make([]ChunkTime, ChunkCount(size))
	for i := range times {
		times[i] = ChunkTime{ChunkSize, -1}
	}
	return times
}

// AddBatch records in times a batch that begins at pos and has the max timestamp newest.
func AddBatch(times []ChunkTime, pos, newest int64) {
	t := &times[pos/ChunkSize]
	t.Begin, t.Newest = min(t.Begin, int32(pos%ChunkSize)), max(t.Newest, newest)
}

// Skip returns the position, at or after pos, from which to scan for a timestamp of at least ts. It
// returns the segment's size if no chunk can hold one.
func (m *SegmentMeta) Skip(pos, ts int64) int64 {
	if m.ChunkTimes == nil {
		return pos
	}
	for i := pos / ChunkSize; i < int64(len(m.ChunkTimes)); i++ {
		if t := m.ChunkTimes[i]; t.Newest >= ts {
			return max(pos, i*ChunkSize+int64(t.Begin))
		}
	}
	return m.Segment.Size
}

// NewestBehind returns the largest timestamp of the batches that begin in chunks after the one
// containing pos. It returns -1 if there are none or the timestamps are unknown.
func (m *SegmentMeta) NewestBehind(pos int64) int64 {
	newest := int64(-1)
	for i := pos/ChunkSize + 1; i < int64(len(m.ChunkTimes)); i++ {
		newest = max(newest, m.ChunkTimes[i].Newest)
	}
	return newest
}
