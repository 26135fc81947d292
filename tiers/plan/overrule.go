package plan

import (
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Overrules returns the offset from which a leader that the local log has never seen has uploaded another history.
// After a rebuild, the uploads may be all that is left of that leader, so the log must be truncated there before it
// stands for election (R18). The offset is the log's end if the log only has to forget an epoch without records.
func (u Uploads) Overrules(local LocalLog) (at tiers.Offset, ok bool) {
	if len(local.Lineage) == 0 {
		return 0, false
	}
	seen := max(local.Epoch, local.Lineage.Last())
	unseen := func(row tiers.RemoteSegment) bool { return row.CopierEpoch > seen }
	if !u.has(unseen) {
		return 0, false
	}
	history := u.history()
	from := max(history.Start, local.Start, local.Lineage[0].Start)
	at = remoteindex.Agree(local.Lineage, history.Lineage, from, max(from, min(local.End, history.Bound)))
	follows := func(row tiers.RemoteSegment) bool { return row.End > at && inHistory(row.Epochs, row.End, history) }
	if !u.has(func(row tiers.RemoteSegment) bool { return unseen(row) && follows(row) }) {
		return 0, false
	}
	// Without the tail's metadata object, the epochs are certain only where a row has them.
	tail, _ := u.Tail()
	return at, at >= local.End || len(u.Lineage(tail)) > 0 ||
		u.has(func(row tiers.RemoteSegment) bool { return row.Base <= at && follows(row) })
}

// has reports whether a finished segment above the log start meets a condition.
func (u Uploads) has(meets func(tiers.RemoteSegment) bool) bool {
	for row := range u.Rows {
		if row.State == tiers.CopyFinished && row.End > u.LogStart && meets(row) {
			return true
		}
	}
	return false
}

// Discards reports whether the history of a partition's last upload, which ends at an offset, has discarded the record
// that another lineage has at o.
func Discards(last tiers.Lineage, end tiers.Offset, other tiers.Lineage, o tiers.Offset) bool {
	o = min(o, end-1) // two histories that differ at an offset also differ after it
	ours, theirs := last.EpochFor(o), other.EpochFor(o)
	return ours != theirs && ours != tiers.NoEpoch && theirs != tiers.NoEpoch
}
