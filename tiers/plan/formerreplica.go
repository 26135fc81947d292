package plan

import (
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// FormerReplica is the log of a replica that has moved away.
type FormerReplica struct {
	Offsets   Range
	Committed tiers.Offset
	Lineage   tiers.Lineage
}

// SharedWith returns the offsets that the leader must be able to serve before the log is deleted. The others have
// expired, or are a tail that a follower would truncate. ok is false if the log may have the only copy of a committed
// record. lost has the offsets that the leader knows it cannot read.
func (f FormerReplica) SharedWith(leader remoteindex.Truth, lost []Range) (shared Range, ok bool) {
	from := max(f.Offsets.From, leader.Start)
	end := remoteindex.Agree(f.Lineage, leader.Lineage, from, max(from, min(f.Offsets.End, leader.Bound)))
	overlaps := func(r Range) bool { return max(from, r.From) < min(end, r.End) }
	return Range{From: from, End: end}, end >= f.Committed && !slices.ContainsFunc(lost, overlaps)
}
