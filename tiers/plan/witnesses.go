package plan

// A rebuild chooses the history from every upload that is known to have finished, as opening a replica
// does. A segment whose objects are lost cannot be served, but it still shows what its leader discarded.
// Unfinished uploads and deleted segments show nothing: the former guaranteed no record, and a later
// leader may have deleted the latter from a history that it had itself discarded.

import (
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// chooseHistory returns the lineage, the start and the end of the log.
func (r *assessment) chooseHistory(f RebuildFacts, verdicts []Verdict) remoteindex.Truth {
	uploads := Uploads{LogStart: f.LogStart, Lineage: r.lineageOf, Rows: func(yield func(tiers.RemoteSegment) bool) {
		for i, s := range r.found {
			// A sealed partition has its lineage, and needs only the log start from its complete segments.
			if row, ok := r.witness(s, verdicts[i]); ok && (s.Complete || f.Recorded == nil) && !yield(row) {
				return
			}
		}
	}}
	history := uploads.history()
	for row := range uploads.Rows {
		r.uploader = max(r.uploader, row.CopierEpoch)
	}
	for i, s := range r.found {
		// Each metadata object has the log start at its upload, which may be later than the tail's.
		if verdicts[i] == Keep && s.Lineage[0].Start > history.Start && inHistory(s.Lineage, s.Segment.End, history) {
			history.Start = s.Lineage[0].Start
		}
	}
	return history
}

// history returns the log that ends with the tail.
func (u Uploads) history() remoteindex.Truth {
	tail, ok := u.Tail()
	if !ok {
		return remoteindex.Truth{Start: u.LogStart}
	}
	lineage := u.Lineage(tail)
	if len(lineage) == 0 {
		lineage = u.LineageBelow(tail)
	}
	return remoteindex.Truth{Lineage: lineage, Start: max(u.LogStart, lineage[0].Start), Bound: tail.End}
}

// witness returns the row of s, if s takes part in the choice of the history.
func (r *assessment) witness(s Found, v Verdict) (row tiers.RemoteSegment, ok bool) {
	row = s.Segment
	described := v == Incomplete && s.Described != nil // the metadata object is written last
	if described {
		row = *s.Described
	}
	row.State = tiers.CopyFinished
	lost := (v == Missing || described) && row.End > r.LogStart // otherwise it was deleted
	return row, v == Keep || lost && row.Valid() == nil
}

// lineageOf implements Uploads.Lineage.
func (r *assessment) lineageOf(row tiers.RemoteSegment) tiers.Lineage {
	s := Found{Segment: row, Lineage: r.byID[row.ID].Lineage}
	if len(s.Lineage) == 0 || s.Lineage.Valid() != nil || !fits(s) {
		return nil
	}
	return s.Lineage
}

// inHistory reports whether the history contains a log that has the epochs l and ends at end.
func inHistory(l tiers.Lineage, end tiers.Offset, history remoteindex.Truth) bool {
	if len(l) == 0 || end > history.Bound {
		return false
	}
	return remoteindex.Agree(l, history.Lineage, max(l[0].Start, history.Start), end) == end
}

// discarded reports whether a missing segment ends with records that are not in the history.
func (r *assessment) discarded(s tiers.RemoteSegment) bool {
	return s.Valid() == nil && !inHistory(s.Epochs, s.End, r.history)
}

// promoteDescribed treats the metadata objects beyond the complete segments as missing segments, since
// they prove that their offsets were assigned. Earlier ones may be what a deletion has left.
func (r *assessment) promoteDescribed(verdicts []Verdict) {
	var described []int
	for i, s := range r.found {
		if verdicts[i] == Incomplete && s.Described != nil {
			described = append(described, i)
		}
	}
	if len(described) == 0 {
		return
	}
	end := r.history.Start
	for i, s := range r.found {
		if from, safe := remoteindex.SafeRange(s.Segment, r.history); from < safe && verdicts[i] == Keep {
			end = max(end, safe)
		}
	}
	for _, i := range described {
		if s := &r.found[i]; s.Described.End > end && inHistory(s.Described.Epochs, s.Described.End, r.history) {
			s.Segment, s.Row, verdicts[i] = *s.Described, tiers.CopyFinished, Missing
		}
	}
}
