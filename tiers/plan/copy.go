package plan

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// CopyFacts is the input of Copy.
type CopyFacts struct {
	Segments   []LocalSegment // by offset
	Copied     tiers.Offset   // exclusive: remoteindex.Copied; 0 if nothing was copied
	LogStart   tiers.Offset
	LastStable tiers.Offset
	Lineage    tiers.Lineage
}

// CopyNext is a segment to copy.
type CopyNext struct {
	Segment LocalSegment
	Epochs  tiers.Lineage // the segment's leader epochs, starting at its base offset
	// Hole is the number of offsets between the copied end and the segment which
	// no local segment holds. If it is not 0 they are in no tier: raise an alarm.
	Hole tiers.Offset
}

// Copy returns the next segment to copy (R1): the first closed one that holds
// something at or above the copied end and the log start, once all of it is
// committed and decided. Segments are copied in order, one at a time, so if the
// first is not ready none is. A segment that begins below the log start is
// copied whole.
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
		return CopyNext{}, false // No lineage names its records: it could never be found again.
	}
	return CopyNext{s, epochs, max(s.Base-at, 0)}, true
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
