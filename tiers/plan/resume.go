package plan

import (
	"cmp"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Resume describes where an empty local log continues a log that is in the remote tier.
// Opening a partition, restarting a follower and rebuilding a node all use it.
type Resume struct {
	LogStart tiers.Offset
	At       tiers.Offset // the offset of the next record

	source tiers.Lineage // may extend beyond [LogStart, At)
}

// ResumeAt resumes after the records [logStart, end) of lineage.
func ResumeAt(lineage tiers.Lineage, logStart, end tiers.Offset) Resume {
	return Resume{LogStart: logStart, At: end, source: lineage}
}

// ResumeInEpoch resumes after the last record of epoch in seg, but no later than epochEnd,
// where that epoch ends in the authoritative log. The rest of seg may be a discarded tail (B4).
// The segment must contain the epoch, and lineage is the one in its metadata object.
func ResumeInEpoch(seg tiers.RemoteSegment, lineage tiers.Lineage, logStart tiers.Offset, epoch tiers.LeaderEpoch, epochEnd tiers.Offset) Resume {
	_, end, _ := seg.Epochs.EndFor(epoch, seg.End)
	return ResumeAt(lineage, logStart, min(end, epochEnd))
}

// Lineage returns the lineage that the local log starts with.
func (r Resume) Lineage() tiers.Lineage { return r.source.TruncateEnd(r.At).TruncateStart(r.LogStart) }

// Truth selects the records that the remote tier must hold for the log to have no gap.
func (r Resume) Truth() remoteindex.Truth {
	return remoteindex.Truth{Lineage: r.source, Start: r.LogStart, Bound: r.At}
}

// Shared returns the end of the records from an offset on that a local log shares with the resumed one. Any later
// ones that it has are discarded, or were never uploaded.
func (r Resume) Shared(local LocalLog, from tiers.Offset) tiers.Offset {
	return remoteindex.Agree(local.Lineage, r.source, from, max(from, min(local.End, r.At)))
}

// UsesProducersOf reports whether the producer snapshot of seg is valid for the resumed log.
// A snapshot describes the end of its segment only.
func (r Resume) UsesProducersOf(seg tiers.RemoteSegment) bool { return seg.End == r.At }

// LineageOf derives the lineage from start on from the rows of finished segments, for a log whose
// newest metadata object is lost. Where segments overlap, the later epoch wins.
//
// Deprecated: The later epoch can be the one that was discarded. Use Uploads.LineageBelow.
func LineageOf(rows []tiers.RemoteSegment, start tiers.Offset) (l tiers.Lineage) {
	var entries tiers.Lineage
	for _, row := range rows {
		if row.State == tiers.CopyFinished {
			entries = append(entries, row.Epochs...)
		}
	}
	slices.SortFunc(entries, func(a, b tiers.EpochStart) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(b.Epoch, a.Epoch))
	})
	for _, e := range entries {
		if e.Epoch > l.Last() {
			l = append(l, e)
		}
	}
	if len(l) > 0 {
		l[0].Start = min(l[0].Start, start)
	}
	return l
}
