package remote

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// TestSegmentsAheadWaitForTheirMetadata: if the metadata of a reader's next segment was evicted,
// nothing more of that segment is requested until the reader arrives.
func TestSegmentsAheadWaitForTheirMetadata(t *testing.T) {
	all := newStreams()
	m := &SegmentMeta{Segment: tiers.RemoteSegment{ID: tiers.SegmentID{1}, Size: 3 * ChunkSize}, ChunkCRC: make([]uint32, 3)}
	s := newStream(m, time.Now())
	s.to, s.frontier = ChunkSize, 1
	all.add(s)
	r := all.reaching()[m.Segment.ID]
	if len(r) != 1 || r[0].skip != -ChunkSize {
		t.Fatalf("%+v", r)
	}
	if x := (&Cache{}).extendTail(s, nil, 10*ChunkSize, ChunkSize); x != nil || s.frontier != 1 {
		t.Fatalf("%+v, frontier %d", x, s.frontier)
	}
}
