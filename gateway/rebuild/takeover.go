package rebuild

import (
	"slices"
	"sync"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// withoutTakenOver returns f.Found without the segments of a history that a take-over has discarded. It reports
// them as orphans, so they stay in the bucket.
//
// Until the node that took over uploads again, they have the latest leader, and would replace its records. An upload
// gets its row within its leader epoch, so the snapshot of a later epoch knows every upload of its own history.
func (r *run) withoutTakenOver(f plan.RebuildFacts) []plan.Found {
	listed := sync.OnceValue(func() plan.Rebuilt {
		rows := f
		rows.Found = slices.DeleteFunc(slices.Clone(f.Found), func(s plan.Found) bool { return s.Row == 0 })
		return plan.Rebuild(rows)
	})
	kept := make([]plan.Found, 0, len(f.Found))
	for _, s := range f.Found {
		unlisted := s.Row == 0 && s.Segment.CopierEpoch < r.journal.SnapshotEpochs[f.Partition]
		if unlisted && s.Complete && s.Segment.Gen == f.Gen && overrules(s, listed()) {
			const why = "contradicts the log in the metadata, as after a take-over"
			r.report.orphan(remote.SegmentKey(s.Segment), s.Segment.Size, why)
			continue
		}
		kept = append(kept, s)
	}
	return kept
}

// overrules reports whether s is from a later leader than a segment of the log, and from another history.
func overrules(s plan.Found, log plan.Rebuilt) bool {
	if len(s.Lineage) == 0 {
		return false
	}
	from, end := max(log.LogStart, s.Lineage[0].Start), min(log.LogEnd, s.Segment.End)
	diverges := remoteindex.Agree(s.Lineage, log.Lineage, from, end)
	return diverges < end && slices.ContainsFunc(log.Rows, func(row tiers.RemoteSegment) bool {
		return row.Base <= diverges && diverges < row.End && row.CopierEpoch < s.Segment.CopierEpoch
	})
}
