package plan

// A replica that opens chooses the history from the rows alone, but the judge also knows segments that get no
// row. If one of those has decided, the rows must be arranged so that they lead to the same log (R19).

import (
	"iter"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// makeLasting changes the rulings step by step, until their rows lead to the judged log. It rarely takes any step.
func (j *Judgment) makeLasting() {
	if j.evidence.AcceptLoss && len(j.lostTail) > 0 {
		return // the empty segment that ends the log will have the latest uploader and the whole lineage
	}
	j.untilLasting(func() { j.dropDiscarded = true }, j.repeatLastSegment, j.joinLostTail)
}

// makeLastingInPlace is makeLasting where a disk may survive. That disk can have a later history than the bucket,
// so the discarded segments keep their rows, and no step claims a later uploader than the one that has decided.
// The lost tail gets rows only if a replica would otherwise serve discarded records.
func (j *Judgment) makeLastingInPlace() {
	a := j.segments
	sameRecords := func(rows iter.Seq[tiers.RemoteSegment]) bool {
		return j.servesAlike(j.opened(rows, a.history.Start))
	}
	if j.emptied || !slices.ContainsFunc(a.Judged, j.hasDiscardedRecords) || j.everyOpening(sameRecords) {
		return
	}
	j.LogStart, j.RepeatEpoch = a.LogStart, a.uploader
	j.extendOverLostTail()
	j.untilLasting(j.repeatLastSegment, j.joinLostTail)
	j.LogStart = j.evidence.LogStart
}

func (j *Judgment) hasDiscardedRecords(s Judged) bool {
	return j.segments.byID[s.Segment.ID].Complete && j.segments.discarded(s.Segment)
}

func (j *Judgment) untilLasting(steps ...func()) {
	for _, step := range steps {
		if j.everyOpening(j.opensAlike) {
			return
		}
		step()
	}
}

// repeatLastSegment chooses the upload that overrules a partly discarded segment, which must keep its row.
func (j *Judgment) repeatLastSegment() {
	for i, s := range j.Kept {
		if inHistory(s.Epochs, s.End, j.segments.history) && (j.Repeat == nil || s.End > j.Repeat.End) {
			j.Repeat = &j.Kept[i]
		}
	}
}

// joinLostTail replaces the rows of a lost tail, if there is one, by a single row that has the judged epochs and
// the latest uploader.
func (j *Judgment) joinLostTail() {
	for _, s := range j.segments.Judged {
		if row, ok := j.lostTail[s.Segment.ID]; ok && row.End == j.LogEnd {
			row = standIn(row, j.lostFrom, SegmentLineage(j.Lineage, j.lostFrom, row.End))
			row.CopierEpoch = j.RepeatEpoch
			j.lostTail = map[tiers.SegmentID]tiers.RemoteSegment{row.ID: row}
			return
		}
	}
}

// everyOpening reports whether the rows pass a check, also after the next leader has deleted the duplicates.
func (j *Judgment) everyOpening(check func(iter.Seq[tiers.RemoteSegment]) bool) bool {
	if !check(j.rows) {
		return false
	}
	if len(j.lostTail) == 0 && len(j.segments.Overlaps) == 0 {
		return true
	}
	rows := slices.Collect(j.rows)
	index, _ := remoteindex.New(j.evidence.Partition, j.Gen, rows) // a replica skips invalid rows too
	duplicate := map[tiers.SegmentID]bool{}
	for _, s := range index.Unreferenced() {
		duplicate[s.ID] = true
	}
	rows = slices.DeleteFunc(rows, func(s tiers.RemoteSegment) bool { return duplicate[s.ID] })
	return check(slices.Values(rows))
}

// rows yields the finished rows of the rulings. The repeated upload takes the place of its source.
func (j *Judgment) rows(yield func(tiers.RemoteSegment) bool) {
	for r := range j.Rulings() {
		if j.Repeat != nil && r.Row.ID == j.Repeat.ID {
			r.Row.CopierEpoch = j.RepeatEpoch
		}
		if r.Row.State == tiers.CopyFinished && !yield(r.Row) {
			return
		}
	}
}

// opened returns the log that a replica chooses from some rows.
func (j *Judgment) opened(rows iter.Seq[tiers.RemoteSegment], logStart tiers.Offset) remoteindex.Truth {
	return Uploads{Rows: rows, LogStart: logStart, Lineage: func(row tiers.RemoteSegment) tiers.Lineage {
		found := j.segments.byID[row.ID]
		if !found.Complete && (row.Base != found.Segment.Base || row.CopierEpoch != found.Segment.CopierEpoch) {
			return nil // it no longer names its objects
		}
		return j.segments.lineageOf(row)
	}}.history()
}

// opensAlike reports whether a replica chooses the judged log from some rows.
func (j *Judgment) opensAlike(rows iter.Seq[tiers.RemoteSegment]) bool {
	opened := j.opened(rows, j.LogStart)
	if end := max(opened.Bound, j.LogStart); end != j.LogEnd || end == j.LogStart {
		return end == j.LogEnd
	}
	// The epochs within a gap may be unknown, which is harmless unless another segment fits them.
	return slices.Equal(opened.Lineage.Slice(j.LogStart, j.LogEnd), j.Lineage) || j.servesAlike(opened)
}

// servesAlike reports whether every intact segment that keeps its row serves the same records in the opened log as in
// the judged one.
func (j *Judgment) servesAlike(opened remoteindex.Truth) bool {
	return !slices.ContainsFunc(j.segments.Judged, func(s Judged) bool {
		_, here := remoteindex.SafeRange(s.Segment, j.segments.history)
		_, there := remoteindex.SafeRange(s.Segment, opened)
		return here != there && j.segments.byID[s.Segment.ID].Complete && j.rule(s).Row.State == tiers.CopyFinished
	})
}
