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
	// AcceptLoss means that the caller fills the gaps with empty segments.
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

	evidence  Evidence
	segments  *assessment
	takenOver []Found
	emptied   bool         // the remote segments were deleted on request
	walStart  tiers.Offset // or NoOffset
	// lostTail has the rows that preserve the end of the log, although their objects are missing.
	lostTail map[tiers.SegmentID]tiers.RemoteSegment
	idleRows idleRows
}

// idleRows selects the rows that are stored for complete segments which serve nothing. They matter because
// a replica that opens chooses the history from the rows.
type idleRows uint8

const (
	listedRows    idleRows = iota // those that had a row keep it
	allRows                       // all get one, since a segment without a row has decided
	redundantRows                 // only the redundant ones, since a missing segment has overruled the others
)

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
	muted := map[tiers.SegmentID]bool{}
	for {
		j := newJudgment(e, assess(facts, muted))
		j.takenOver = discarded
		if e.Recorded != nil || e.InPlace {
			return j // the seal or the disk decides when a replica opens
		}
		for _, j.idleRows = range []idleRows{listedRows, allRows, redundantRows} {
			if j.opensAlike() {
				return j
			}
		}
		// No rows express the choice, because a partly discarded segment must keep its own. The missing
		// segments that overruled it then count only as a loss, so that the report stays true.
		if !j.muteMissing(muted) {
			return j
		}
	}
}

func newJudgment(e Evidence, a *assessment) *Judgment {
	j := &Judgment{
		Gen: max(a.Gen, 1), LogStart: a.LogStart, LogEnd: a.LogEnd, Lineage: a.Lineage, Gaps: a.Gaps,
		MinEpoch: a.MinEpoch, Kept: a.Rows,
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
	j.lostTail = map[tiers.SegmentID]tiers.RemoteSegment{}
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
			// The shortened row names no objects, so only another rebuild can take them back.
			row.Base, row.Epochs = end, row.Epochs.Slice(end, row.End)
		}
		j.lostTail[row.ID] = row
	}
	j.LogStart, j.LogEnd = start, a.history.Bound
	j.Lineage = a.history.Lineage.Slice(j.LogStart, j.LogEnd)
}

// opensAlike reports whether the rows of the rulings lead to the same log as all the evidence.
func (j *Judgment) opensAlike() bool {
	if j.evidence.AcceptLoss && len(j.lostTail) > 0 {
		return true // the empty segment that ends the log will have the latest uploader and the whole lineage
	}
	opened := Uploads{
		LogStart: j.LogStart,
		Rows: func(yield func(tiers.RemoteSegment) bool) {
			for r := range j.Rulings() {
				if !yield(r.Row) {
					return
				}
			}
		},
		Lineage: func(row tiers.RemoteSegment) tiers.Lineage {
			if row.Base != j.segments.byID[row.ID].Segment.Base { // it no longer names its objects
				return nil
			}
			return j.segments.lineageOf(row)
		},
	}.history()
	if end := max(opened.Bound, j.LogStart); end != j.LogEnd || end == j.LogStart {
		return end == j.LogEnd
	}
	// The epochs within a gap may be unknown, which is harmless unless another segment fits them.
	return slices.Equal(opened.Lineage.Slice(j.LogStart, j.LogEnd), j.Lineage) ||
		!slices.ContainsFunc(j.segments.Judged, func(s Judged) bool {
			_, here := remoteindex.SafeRange(s.Segment, j.segments.history)
			_, there := remoteindex.SafeRange(s.Segment, opened)
			return here != there && j.segments.byID[s.Segment.ID].Complete && j.rule(s).Row.State == tiers.CopyFinished
		})
}

// muteMissing mutes the incomplete segments that do not keep their rows unchanged. It
// reports whether there were any.
func (j *Judgment) muteMissing(muted map[tiers.SegmentID]bool) bool {
	before := len(muted)
	for _, s := range j.segments.found {
		seg := s.claimed()
		if row, ok := j.lostTail[seg.ID]; !s.Complete && (!ok || row.Base != seg.Base) {
			muted[seg.ID] = true
		}
	}
	return len(muted) > before
}

// SetWAL completes the judgment of a sealed partition with the offsets that its write-ahead log holds, and
// the gaps that remain in both tiers. Package seal derives those from Kept.
func (j *Judgment) SetWAL(wal Range, gaps []Range) {
	j.walStart, j.LogEnd, j.Lineage, j.Gaps = wal.From, wal.End, j.evidence.Recorded, gaps
}

// Rulings yields the decision about each segment. Those that belong to the partition's history come in
// the order of their base offsets.
func (j *Judgment) Rulings() iter.Seq[Ruling] {
	return func(yield func(Ruling) bool) {
		for _, s := range j.takenOver {
			if !yield(Ruling{Judged: Judged{s.Segment, TakenOver}}) {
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
		if listed || j.idleRows != listedRows {
			r.Row.State = tiers.CopyFinished
		}
	case Discarded:
		if listed && j.idleRows == listedRows || j.idleRows == allRows {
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
		overruled := f.Described != nil && j.segments.muted[s.Segment.ID] &&
			!inHistory(f.Described.Epochs, f.Described.End, j.segments.history)
		r.Loss = r.Verdict == Incomplete && (finished || overruled)
	case Missing, Elsewhere, Invalid, Stranded:
		if row, ok := j.lostTail[s.Segment.ID]; ok && !e.AcceptLoss {
			r.Row = row
		}
		r.Loss = true
	case TakenOver, FillsGap, BeyondEnd, InWALGap, MissingDuplicate, MissingDiscarded:
	}
	if j.inWAL(s.Segment) {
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
	case v != Missing || j.segments.muted[s.ID]:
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

func (j *Judgment) inWAL(s tiers.RemoteSegment) bool {
	return j.walStart != tiers.NoOffset && s.Base >= j.walStart
}

// lacks reports whether [from, end) overlaps a gap.
func (j *Judgment) lacks(from, end tiers.Offset) bool {
	return slices.ContainsFunc(j.Gaps, func(g Range) bool { return g.From < end && from < g.End })
}
