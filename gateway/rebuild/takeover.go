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
// gets its row within its leader epoch, so one that the snapshot of a later epoch lacks was not being served.
func (r *run) withoutTakenOver(f plan.RebuildFacts) []plan.Found {
	if r.opts.InPlace { // this may be the discarded directory, to which the operator is returning
		return f.Found
	}
	listed := sync.OnceValue(func() plan.Rebuilt {
		rows := f
		rows.Found = slices.DeleteFunc(slices.Clone(f.Found), func(s plan.Found) bool { return s.Row == 0 })
		return plan.Rebuild(rows)
	})
	unlisted := func(s plan.Found) bool {
		return s.Row == 0 && s.Complete && s.Segment.Gen == f.Gen &&
			s.Segment.CopierEpoch < r.journal.SnapshotEpochs[f.Partition]
	}
	i := slices.IndexFunc(f.Found, func(s plan.Found) bool { return unlisted(s) && overrules(s, listed()) })
	if i < 0 {
		return f.Found
	}
	kept := make([]plan.Found, 0, len(f.Found))
	for _, s := range f.Found {
		// After a trim, the later segments of that history no longer show where it diverged.
		later := s.Segment.CopierEpoch >= f.Found[i].Segment.CopierEpoch && s.Segment.End > f.Found[i].Segment.End
		if unlisted(s) && (later || overrules(s, listed())) {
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
