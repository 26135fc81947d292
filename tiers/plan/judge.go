package plan

// The judge decides what survived of a partition. Its callers gather the evidence and apply the rulings.

import (
	"iter"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Evidence is all that a recovery knows about the segments of one partition.
type Evidence struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen // history in the metadata; 0 selects the highest found
	LogStart  tiers.Offset     // log start in the metadata
	Found     []Found
	Recorded  tiers.Lineage // the lineage of a sealed partition, and nil for a classic one
	// Losses has the complete segments of Found that stand for an accepted loss.
	Losses []tiers.RemoteSegment

	// SnapshotEpoch is the partition's leader epoch in the snapshot that supplied the rows.
	SnapshotEpoch tiers.LeaderEpoch
	// Unlisted means that the metadata lacks the topic, so that a missing row says nothing about an upload.
	Unlisted bool
	// IgnoredWrites means that a replaced node has kept writing, possibly segments that no leader knew.
	IgnoredWrites bool
	// InPlace means that the local log survives. It may have what the bucket lacks, or another history.
	InPlace bool
	// RemoteDisabled means that remote storage is off, so that the segments may have been deleted on request.
	RemoteDisabled bool
	// AcceptLoss means that the caller fills the gaps with empty segments, unless InPlace is set.
	AcceptLoss bool
	// KeptDatabase means that the database has outlasted the bucket, so that no disk can have a later history than its
	// rows. LostUploads has its finished rows, unless Found has them.
	KeptDatabase bool
	LostUploads  []tiers.RemoteSegment
}

// Judgment is the log that survived. Its gaps are lost, and Rulings names the source of all other offsets.
// For a sealed partition, it is complete only after SetWAL.
type Judgment struct {
	Gen              tiers.HistoryGen
	LogStart, LogEnd tiers.Offset
	Lineage          tiers.Lineage
	Gaps             []Range
	MinEpoch         tiers.LeaderEpoch     // the lowest allowed next leader epoch
	Kept             []tiers.RemoteSegment // the segments that serve the log
	// Repeat is nil unless the history was decided by a segment that is lost or redundant, and so keeps no row.
	// The caller must then upload this one of Kept again, in RepeatEpoch, so that the copy decides instead.
	Repeat      *tiers.RemoteSegment
	RepeatEpoch tiers.LeaderEpoch

	evidence  Evidence
	segments  *assessment
	takenOver []Found
	givenUp   []Found
	emptied   bool         // the remote segments were deleted on request
	walStart  tiers.Offset // or NoOffset
	released  []Range      // see AddReleased
	// lostTail has the rows that preserve the end of the log, although their objects are missing.
	lostTail map[tiers.SegmentID]tiers.RemoteSegment
	lostFrom tiers.Offset // where that tail begins
	// dropDiscarded means that the discarded segments lose their rows, with which a replica would choose them.
	dropDiscarded bool
}

// Ruling is the judge's decision about a segment.
type Ruling struct {
	Judged
	// Row is the row to store. If its state is 0, there is none, and any objects stay until the sweep.
	Row tiers.RemoteSegment
	// Loss means that the segment had, or may have had, records of the log that cannot be served.
	Loss bool
}

// Judge decides what survived of a partition. A replica that opens with an empty disk and the rows of
// the rulings chooses the same log (R19).
func Judge(e Evidence) *Judgment {
	facts := RebuildFacts{
		Partition: e.Partition, Gen: e.Gen, LogStart: e.LogStart, Found: e.Found, Prefer: AllRuns, Recorded: e.Recorded,
	}
	if e.KeptDatabase && e.Recorded == nil {
		if j := judgeLostUploads(e, facts); j != nil {
			return j
		}
	}
	var discarded []Found
	if e.Recorded == nil && !e.InPlace { // the disk may be the discarded one, to which the operator is returning
		facts.Found, discarded = takenOver(facts, e.SnapshotEpoch)
	}
	segments, givenUp := withoutGivenUp(facts, e.Losses)
	j := newJudgment(e, segments)
	j.takenOver, j.givenUp = discarded, givenUp
	switch {
	case e.Recorded != nil: // the seal decides when a replica opens
	case e.InPlace:
		j.makeLastingInPlace()
	default:
		j.makeLasting()
	}
	return j
}

func newJudgment(e Evidence, a *assessment) *Judgment {
	j := &Judgment{
		Gen: max(a.Gen, 1), LogStart: a.LogStart, LogEnd: a.LogEnd, Lineage: a.Lineage, Gaps: a.Gaps,
		MinEpoch: a.MinEpoch, RepeatEpoch: a.MinEpoch, Kept: a.Rows,
		evidence: e, segments: a, emptied: len(a.Rows) == 0 && e.RemoteDisabled, walStart: tiers.NoOffset,
	}
	switch {
	case e.InPlace:
		j.LogStart = e.LogStart
	case e.Recorded == nil && !j.emptied:
		j.extendOverLostTail()
	}
	return j
}

// extendOverLostTail extends a classic log over the missing segments at its end, so that their offsets
// are not assigned again.
func (j *Judgment) extendOverLostTail() {
	a, start, end := j.segments, j.LogStart, j.LogEnd
	if len(j.Kept) == 0 {
		start, end = a.history.Start, a.history.Start
	}
	if a.history.Bound <= end || a.history.Bound < j.LogEnd {
		return
	}
	j.lostTail, j.lostFrom = map[tiers.SegmentID]tiers.RemoteSegment{}, end
	for _, s := range a.Judged {
		row := s.Segment
		row.State = tiers.CopyFinished
		if s.Verdict != Missing || row.End <= end || row.Valid() != nil || !inHistory(row.Epochs, row.End, a.history) {
			continue
		}
		// A lookup prefers the segment that begins last, and one that another contains is deleted as a duplicate.
		hides := func(k tiers.RemoteSegment) bool {
			_, next := remoteindex.SafeRange(k, a.history)
			return k.Base >= row.Base || row.Base <= next && next < end
		}
		if row.Base < end && slices.ContainsFunc(j.Kept, hides) {
			row = standIn(row, end, row.Epochs.Slice(end, row.End))
		}
		j.lostTail[row.ID] = row
	}
	j.LogStart, j.LogEnd = start, a.history.Bound
	j.Lineage = a.history.Lineage.Slice(j.LogStart, j.LogEnd)
}

// standIn returns a lost segment's row with another start. It names no objects, so only another rebuild can take
// them back.
func standIn(row tiers.RemoteSegment, base tiers.Offset, epochs tiers.Lineage) tiers.RemoteSegment {
	row.Base, row.Epochs, row.Size = base, epochs, tiers.StandInSize
	return row
}

// SetWAL completes the judgment of a sealed partition with the offsets that its write-ahead log holds, and
// the gaps that remain in both tiers. Package seal derives those from Kept.
func (j *Judgment) SetWAL(wal Range, gaps []Range) {
	j.walStart, j.LogEnd, j.Lineage, j.Gaps = wal.From, wal.End, j.evidence.Recorded, gaps
}

// AddReleased adds offsets of a sealed partition that no segment has, and that the caller restores from released
// objects of the write-ahead log.
func (j *Judgment) AddReleased(offsets Range) { j.released = append(j.released, offsets) }

// Rulings yields the decision about each segment. Those that belong to the partition's history come in
// the order of their base offsets.
func (j *Judgment) Rulings() iter.Seq[Ruling] {
	return func(yield func(Ruling) bool) {
		for _, s := range j.takenOver {
			if !yield(Ruling{Judged: Judged{s.Segment, TakenOver}}) {
				return
			}
		}
		for _, s := range j.givenUp {
			if !yield(Ruling{Judged: Judged{s.Segment, GivenUp}}) {
				return
			}
		}
		for _, s := range j.segments.Judged {
			if !yield(j.rule(s)) {
				return
			}
		}
	}
}

func (j *Judgment) rule(s Judged) Ruling {
	f, e := j.segments.byID[s.Segment.ID], j.evidence
	r := Ruling{Judged: Judged{s.Segment, j.refine(s, f)}, Row: s.Segment}
	r.Row.State = 0
	listed := f.Row != 0
	switch r.Verdict {
	case Keep:
		r.Row.State = tiers.CopyFinished
	case Redundant:
		if listed {
			r.Row.State = tiers.CopyFinished
		}
	case Discarded:
		if listed && !j.dropDiscarded {
			r.Row.State = tiers.CopyFinished
		}
		r.Loss = !listed && e.IgnoredWrites // only a leader that knew the segment can have meant to discard it
	case Deleting, Stale:
		// The partition's owner deletes them, or keeps complete ones for a policy's grace period.
		r.Row.State = tiers.DeleteStarted
		if r.Verdict == Stale && f.Complete {
			r.Row.State = tiers.CopyFinished
		}
	case Purged, Incomplete:
		if listed {
			r.Row.State = tiers.DeleteStarted
		}
		// An unfinished upload guaranteed nothing. One without a row may have finished after the snapshot
		// if both of its objects exist, or the metadata object, which is written last.
		finished := !listed && (f.Corrupt || s.Segment.Base >= j.LogEnd && (!f.HasRecords || e.Unlisted))
		r.Loss = r.Verdict == Incomplete && finished && !j.isReplaced(f)
	case Missing, Elsewhere, Invalid, Stranded:
		if row, ok := j.lostTail[s.Segment.ID]; ok && (!e.AcceptLoss || e.InPlace) {
			r.Row = row
		}
		r.Loss = true
	case TakenOver, GivenUp, FillsGap, BeyondEnd, InWALGap, MissingDuplicate, MissingDiscarded:
	}
	if j.inWAL(s.Segment) || j.isRestored(s.Segment) {
		r.Loss = false
	}
	return r
}

// refine returns the verdicts that depend on the gaps and the end of the whole log.
func (j *Judgment) refine(judged Judged, f *Found) Verdict {
	s, v := judged.Segment, judged.Verdict
	mayBeNeeded := f.HasRecords && !j.emptied
	switch {
	case s.Gen < j.Gen:
		return Purged
	case v == Deleting && mayBeNeeded && j.lacks(s.Base, s.End):
		return FillsGap // it may be the source of a rewrite that the bucket lacks
	case f.Abandoned && mayBeNeeded && !j.evidence.InPlace && s.End > j.LogEnd:
		return BeyondEnd // the upload was to be repeated from a disk that is now lost
	case v == Keep && j.inWAL(s) && j.lacks(s.Base, s.End):
		return InWALGap // the WAL gets empty batches for the gap, whose upload would make it a duplicate
	case v != Missing:
		return v
	}
	from, end := remoteindex.SafeRange(s, j.segments.history)
	// The sources of a rewrite do not replace it, because they have the records that it removed.
	replaced := s.Generation == 0 && !j.lacks(from, end)
	switch {
	case j.segments.discarded(s) && (from == end || replaced):
		return MissingDiscarded
	case replaced && slices.ContainsFunc(j.Kept, func(k tiers.RemoteSegment) bool { return k.Base < end && from < k.End }):
		return MissingDuplicate
	}
	return Missing
}

// isReplaced reports whether other segments have all offsets of an incomplete one.
func (j *Judgment) isReplaced(f *Found) bool {
	if s := f.Described; s != nil {
		return s.End <= j.LogEnd && !j.lacks(s.Base, s.End)
	}
	// Its end is unknown. Two uploads of one log with the same base and size have the same batches, and if the logs
	// differ, the later leader has discarded the other.
	s := f.Segment
	return slices.ContainsFunc(j.Kept, func(k tiers.RemoteSegment) bool {
		return k.Base == s.Base && k.Size == s.Size && k.CopierEpoch > s.CopierEpoch
	})
}

func (j *Judgment) inWAL(s tiers.RemoteSegment) bool {
	return j.walStart != tiers.NoOffset && s.Base >= j.walStart
}

// isRestored reports whether released objects make up for a lost segment.
func (j *Judgment) isRestored(s tiers.RemoteSegment) bool {
	overlaps := func(r Range) bool { return r.From < max(s.End, s.Base+1) && s.Base < r.End } // its end can be unknown
	return slices.ContainsFunc(j.released, overlaps) && !j.lacks(s.Base, s.End)
}

// lacks reports whether [from, end) overlaps a gap.
func (j *Judgment) lacks(from, end tiers.Offset) bool {
	return slices.ContainsFunc(j.Gaps, func(g Range) bool { return g.From < end && from < g.End })
}
