package plan

import "github.com/strandline-io/strandline/tiers"

// Preceding returns the segment whose metadata object has the epochs below a local log that has lost its leader
// epoch checkpoint. That log begins at offset first with a record of the given epoch, which is NoEpoch if it is
// empty. The caller must cut the segment's lineage at that offset, and after that epoch.
func (u Uploads) Preceding(first tiers.Offset, epoch tiers.LeaderEpoch) (source tiers.RemoteSegment, ok bool) {
	// All logs that have an epoch are equal up to its records (B4), whichever leader came later. The segment
	// nearest to first is taken, since the lineage of a later one begins at a later log start.
	for row := range u.Rows {
		_, end, known := row.Epochs.EndFor(epoch, row.End)
		shares := known && row.Epochs.EpochFor(end-1) == epoch && end > u.LogStart
		if shares && row.State == tiers.CopyFinished && (!ok || distance(row, first) < distance(source, first)) {
			source, ok = row, true
		}
	}
	if ok {
		return source, true
	}
	// Otherwise the uploaded history is the best evidence, as for an empty disk, where the local log can follow it.
	earlier := u.only(func(row tiers.RemoteSegment) bool {
		return epoch == tiers.NoEpoch || row.Base < first && row.Epochs.EpochFor(first-1) < epoch
	})
	source, ok = earlier.Tail()
	if source.End >= first {
		return source, ok
	}
	// Only uploaded records are evicted, so a history that ends sooner is not this log's.
	if longer, found := earlier.only(func(row tiers.RemoteSegment) bool { return row.End >= first }).Tail(); found {
		return longer, true
	}
	return source, ok
}

func distance(row tiers.RemoteSegment, o tiers.Offset) tiers.Offset { return max(row.End-o, o-row.End) }

// only returns the evidence without the rows that keep rejects.
func (u Uploads) only(keep func(tiers.RemoteSegment) bool) Uploads {
	all := u.Rows
	u.Rows = func(yield func(tiers.RemoteSegment) bool) {
		for row := range all {
			if keep(row) && !yield(row) {
				return
			}
		}
	}
	return u
}
