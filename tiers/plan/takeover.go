package plan

import (
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// takenOver separates the segments of a history that a take-over has discarded from the others.
//
// Until the node that took over uploads again, they have the latest uploader, and would replace its
// records. An upload gets its row within its leader epoch, so one that the snapshot of a later epoch
// lacks was not being served.
func takenOver(f RebuildFacts, snapshotEpoch tiers.LeaderEpoch) (others, discarded []Found) {
	unlisted := func(s Found) bool {
		return s.Row == 0 && (s.Complete || s.Described != nil) && s.Segment.Gen == f.Gen &&
			s.Segment.CopierEpoch < snapshotEpoch
	}
	if !slices.ContainsFunc(f.Found, unlisted) {
		return f.Found, nil
	}
	rows := f
	rows.Found = slices.DeleteFunc(slices.Clone(f.Found), func(s Found) bool { return s.Row == 0 })
	listed := Rebuild(rows)
	i := slices.IndexFunc(f.Found, func(s Found) bool { return unlisted(s) && overrules(s, listed) })
	if i < 0 {
		return f.Found, nil
	}
	first := f.Found[i].claimed()
	for _, s := range f.Found {
		// After a trim, the later segments of that history no longer show where it diverged.
		later := s.Segment.CopierEpoch >= first.CopierEpoch && s.claimed().End > first.End
		if unlisted(s) && (later || overrules(s, listed)) {
			discarded = append(discarded, s)
		} else {
			others = append(others, s)
		}
	}
	return others, discarded
}

// overrules reports whether s is from a later leader than a segment of the log, and from another history.
func overrules(s Found, log Rebuilt) bool {
	if len(s.Lineage) == 0 {
		return false
	}
	from, end := max(log.LogStart, s.Lineage[0].Start), min(log.LogEnd, s.claimed().End)
	diverges := remoteindex.Agree(s.Lineage, log.Lineage, from, end)
	return diverges < end && slices.ContainsFunc(log.Rows, func(row tiers.RemoteSegment) bool {
		return row.Base <= diverges && diverges < row.End && row.CopierEpoch < s.Segment.CopierEpoch
	})
}

// claimed returns the fullest description of the segment.
func (s Found) claimed() tiers.RemoteSegment {
	if s.Described != nil {
		return *s.Described
	}
	return s.Segment
}
