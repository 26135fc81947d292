package local

import (
	"sort"
	"sync/atomic"

	"github.com/strandline-io/strandline/tiers"
)

// Snapshot is a set of segments that stay readable until Release, even if they are deleted. A
// truncation also affects existing snapshots, which then end at the truncation point.
type Snapshot struct {
	logDir
	segs     []*segment // by base, never empty
	interval int64      // index.interval.bytes
	refs     atomic.Int32
}

func newSnapshot(f logDir, interval int64, segs []*segment) *Snapshot {
	for _, s := range segs {
		s.retain()
	}
	out := &Snapshot{logDir: f, segs: segs, interval: interval}
	out.refs.Store(1)
	return out
}

// Retain adds a reference. The caller must already hold one.
func (s *Snapshot) Retain() {
	if s.refs.Add(1) <= 1 {
		panic("local: Retain of a released snapshot")
	}
}

// Release drops a reference. The last one closes and deletes the files of segments that were
// dropped meanwhile.
func (s *Snapshot) Release() {
	switch n := s.refs.Add(-1); {
	case n > 0:
		return
	case n < 0:
		panic("local: snapshot released twice")
	}
	for _, seg := range s.segs {
		seg.release()
	}
}

// Start returns the base offset of the first segment.
func (s *Snapshot) Start() tiers.Offset { return s.segs[0].base }

// Bytes returns the size of the segments, excluding indexes.
func (s *Snapshot) Bytes() int64 {
	var sum int64
	for _, seg := range s.segs {
		size, _ := seg.extent()
		sum += size
	}
	return sum
}

// floor returns the index of the segment that holds o, or 0 if o is below all segments.
func (s *Snapshot) floor(o tiers.Offset) int {
	return max(0, sort.Search(len(s.segs), func(i int) bool { return s.segs[i].base > o })-1)
}

// next returns the base offset of the segment after segment i, or the end offset of the last
// segment.
func (s *Snapshot) next(i int) tiers.Offset {
	if i+1 < len(s.segs) {
		return s.segs[i+1].base
	}
	_, next := s.segs[i].extent()
	return next
}

// Segments describes the segments in offset order. The last one is the active segment.
func (s *Snapshot) Segments() []Segment {
	out := make([]Segment, len(s.segs))
	for i, seg := range s.segs {
		out[i] = seg.facts(s.next(i))
	}
	return out
}
