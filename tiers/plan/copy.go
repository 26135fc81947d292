package plan

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// CopyFacts is the input of Copy.
type CopyFacts struct {
	Segments   []LocalSegment // in offset order
	Copied     tiers.Offset   // exclusive end of the uploads, from remoteindex.Index.Copied; 0 if there are none
	LogStart   tiers.Offset
	LastStable tiers.Offset
	Lineage    tiers.Lineage
}

// CopyNext is the next segment to upload.
type CopyNext struct {
	Segment LocalSegment
	Epochs  tiers.Lineage // the segment's leader epochs, starting at its base offset
	// Hole is the number of offsets between the end of the uploads and the segment that no local
	// segment holds. These offsets are missing from every tier, which the caller must report.
	Hole tiers.Offset
}

// Copy returns the next segment to upload (R1): the first closed segment that ends above both the
// uploaded end and the log start, once it is entirely below the last stable offset. Segments are
// uploaded one at a time and in order, so an unready segment blocks later ones. A segment that
// begins below the log start is uploaded whole.
func Copy(f CopyFacts) (CopyNext, bool) {
	at := max(f.Copied, f.LogStart)
	i := slices.IndexFunc(f.Segments, func(s LocalSegment) bool { return s.Next > at })
	if i < 0 {
		return CopyNext{}, false
	}
	s := f.Segments[i]
	if s.Active || s.Next > f.LastStable {
		return CopyNext{}, false
	}
	epochs := SegmentLineage(f.Lineage, s.Base, s.Next)
	if len(epochs) == 0 {
		return CopyNext{}, false // Without leader epochs, the uploaded segment could not be looked up.
	}
	return CopyNext{s, epochs, max(s.Base-at, 0)}, true
}

// NextClosedEnd returns the last stable offset at which the next closed segment can be uploaded, or
// none if there is no such segment.
func (f CopyFacts) NextClosedEnd(none tiers.Offset) tiers.Offset {
	for _, s := range f.Segments {
		if s.Next > max(f.Copied, f.LogStart) && !s.Active {
			return s.Next
		}
	}
	return none
}

// SplitAt returns the segments as if the closed one that spans o had been rolled there, so that Copy
// can choose its first part. Only the offsets of the two parts are meaningful.
func SplitAt(segs []LocalSegment, o tiers.Offset) []LocalSegment {
	i := slices.IndexFunc(segs, func(s LocalSegment) bool { return !s.Active && s.Base < o && o < s.Next })
	if i < 0 {
		return segs
	}
	segs = slices.Insert(slices.Clone(segs), i, segs[i])
	segs[i].Next, segs[i+1].Base = o, o
	return segs
}

// SegmentLineage returns the lineage of [base, next). Its first entry is at base even if the log
// starts later, because a valid segment needs an epoch for every offset.
func SegmentLineage(l tiers.Lineage, base, next tiers.Offset) tiers.Lineage {
	s := l.Slice(base, next)
	if len(s) == 0 || s[0].Start == base {
		return s
	}
	s = slices.Clone(s)
	s[0].Start = base
	return s
}
