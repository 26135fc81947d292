package plan

import (
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// withoutGivenUp leaves out the segments that have no row and overlap an accepted loss, as far as the log is the same
// without them. An operator has put their objects back too late. A read that began before the loss would continue
// through such a segment, and one that began within it would not.
func withoutGivenUp(f RebuildFacts, losses []tiers.RemoteSegment) (_ *assessment, givenUp []Found) {
	a := assess(f)
	if len(losses) == 0 {
		return a, nil
	}
	for _, s := range a.Rows {
		from, end := remoteindex.SafeRange(s, a.history)
		overlaps := func(loss tiers.RemoteSegment) bool {
			lossFrom, lossEnd := remoteindex.SafeRange(loss, a.history)
			return loss.ID != s.ID && max(from, lossFrom) < min(end, lossEnd)
		}
		if !slices.ContainsFunc(losses, overlaps) {
			continue
		}
		i := slices.IndexFunc(f.Found, func(found Found) bool { return found.Segment.ID == s.ID })
		if f.Found[i].Row != 0 {
			continue
		}
		fewer := f
		fewer.Found = slices.Delete(slices.Clone(f.Found), i, i+1)
		without := assess(fewer)
		if without.sameLog(a) {
			without.MinEpoch = a.MinEpoch
			givenUp = append(givenUp, f.Found[i])
			f, a = fewer, without
		}
	}
	return a, givenUp
}

func (r *assessment) sameLog(other *assessment) bool {
	return r.LogStart == other.LogStart && r.LogEnd == other.LogEnd && slices.Equal(r.Gaps, other.Gaps) &&
		slices.Equal(r.Lineage, other.Lineage)
}
