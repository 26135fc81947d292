package remoteindex

import (
	"github.com/strandline-io/strandline/tiers"
)

// SafeRange returns the readable range [start, end) of s, regardless of its state (R14). The range
// starts at the latest of the segment's, log's and lineage's starts. It ends at the first offset
// whose epoch differs from the lineage, or at t.Bound. It may be empty.
//
// Epochs are compared per offset, because a segment's first entry starts at its base even if the
// epoch began earlier.
func SafeRange(s tiers.RemoteSegment, t Truth) (start, end tiers.Offset) {
	start = max(s.Base, t.Start)
	if len(t.Lineage) == 0 {
		return start, start
	}
	start = max(start, t.Lineage[0].Start)
	return start, max(start, Agree(s.Epochs, t.Lineage, start, min(s.End, t.Bound)))
}

// Agree returns the first offset in [o, end) at which a and b have different epochs, or end if
// there is none.
func Agree(a, b tiers.Lineage, o, end tiers.Offset) tiers.Offset {
	for o < end {
		if a.EpochFor(o) != b.EpochFor(o) {
			return o
		}
		o = min(after(a, o, end), after(b, o, end))
	}
	return end
}

// after returns the first epoch start in l above o, or end if there is none below end.
func after(l tiers.Lineage, o, end tiers.Offset) tiers.Offset {
	for _, e := range l {
		if e.Start > o {
			return min(e.Start, end)
		}
	}
	return end
}

// Class describes how a segment relates to the log (SEAL-L6).
type Class uint8

// The classes of a segment.
const (
	InLineage Class = iota // safe from the log start to the segment's end
	Undecided              // extends beyond a possibly stale bound, or precedes the lineage
	Partial                // diverges from the lineage partway
	Foreign                // diverges from its first offset
	Below                  // ends at or below the log start
)

// String returns the name of the class in logs and tables.
func (c Class) String() string {
	return [...]string{"in-lineage", "undecided", "partial", "foreign", "below-start"}[c]
}

// Classify returns the class of a segment.
func Classify(s tiers.RemoteSegment, t Truth) Class {
	start, end := SafeRange(s, t)
	limit := min(s.End, t.Bound)
	switch {
	case s.End <= t.Start:
		return Below
	case len(t.Lineage) == 0 || start >= limit:
		return Undecided
	case end == s.End:
		return InLineage
	case end == limit:
		return Undecided
	case end > start:
		return Partial
	}
	return Foreign
}

// Within reports whether retention counts the segment (R12): it has offsets in the log, matches the
// lineage at each of them, and ends at or below logEnd. Its first epoch may have started earlier,
// and its last epoch may end later.
func Within(s tiers.RemoteSegment, l tiers.Lineage, start, logEnd tiers.Offset) bool {
	return Classify(s, Truth{Lineage: l, Start: start, Bound: logEnd}) == InLineage
}
