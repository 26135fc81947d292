package plan

import (
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// judgeLostUploads returns the log of a classic partition whose lost uploads have discarded records of a backup, or
// nil if they only continue it. The lost uploads then keep their rows, because a replica that found only the backup's
// segments at those offsets would adopt their lineage (R18).
func judgeLostUploads(e Evidence, facts RebuildFacts) *Judgment {
	found := make(map[tiers.SegmentID]bool, len(facts.Found))
	for _, f := range facts.Found {
		found[f.Segment.ID] = true
	}
	facts.Found = slices.Clone(facts.Found)
	for _, row := range e.LostUploads {
		if !found[row.ID] {
			facts.Found = append(facts.Found, Found{Segment: row, Row: tiers.CopyFinished})
		}
	}
	segments, givenUp := withoutGivenUp(facts, e.Losses)
	j := newJudgment(e, segments)
	j.givenUp = givenUp
	discardedInGap := func(s Judged) bool {
		_, safe := remoteindex.SafeRange(s.Segment, j.segments.history)
		complete := s.Verdict == Keep || s.Verdict == Redundant || s.Verdict == Discarded
		return complete && safe < s.Segment.End && j.lacks(safe, s.Segment.End)
	}
	if !slices.ContainsFunc(j.segments.Judged, discardedInGap) {
		return nil
	}
	j.extendOverLostTail()
	j.LogStart = e.LogStart
	return j
}
