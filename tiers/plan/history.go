package plan

// The bucket can hold segments of several histories of one partition, because an unclean election
// discards records that were already uploaded. This file chooses among them (R18).
//
// The epoch of a segment's records cannot decide that. A replica that is elected uncleanly can bring
// back records of an older epoch than those that it discards. What counts is the leader that uploaded
// the segment, since a leader uploads only its own log, and that log does not change within its epoch.
//
// The latest uploader need not have uploaded the end of the log, however. It may only have compacted or
// repaired an old segment. An earlier uploader therefore extends the log if its own log contains the
// last record so far. Logs that have the same epoch at an offset are equal up to it (B4).

import (
	"cmp"
	"iter"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Uploads is the evidence from which the history of a classic partition is chosen.
type Uploads struct {
	// Rows yields the segments of one history generation. Only those in the state CopyFinished count,
	// whether or not their objects still exist.
	Rows     iter.Seq[tiers.RemoteSegment]
	LogStart tiers.Offset
	// Lineage returns the lineage in a segment's metadata object, or nil if that object is lost. It is
	// called only where the rows do not decide, so it may read the object on demand. If it is nil, the
	// rows alone decide.
	Lineage func(tiers.RemoteSegment) tiers.Lineage
}

// precedence orders segments from the latest uploader to the earliest, and those of one uploader from
// the end of its log to the start.
func precedence(a, b tiers.RemoteSegment) int {
	return cmp.Or(
		cmp.Compare(b.CopierEpoch, a.CopierEpoch), cmp.Compare(b.Epochs.Last(), a.Epochs.Last()),
		cmp.Compare(b.End, a.End), cmp.Compare(b.Generation, a.Generation), b.CreatedAt.Compare(a.CreatedAt),
	)
}

// Tail returns the segment with which the uploaded log ends. ok is false if no upload has finished.
func (u Uploads) Tail() (tail tiers.RemoteSegment, ok bool) {
	var longest tiers.Offset
	for row := range u.Rows {
		if row.State != tiers.CopyFinished {
			continue
		}
		if !ok || precedence(row, tail) < 0 {
			tail, ok = row, true
		}
		longest = max(longest, row.End)
	}
	if longest == tail.End || longest <= u.LogStart { // the usual cases need neither memory nor a metadata object
		return tail, ok
	}
	for _, log := range u.logsBeyond(min(u.LogStart, tail.End)) {
		if log[0].End > tail.End && u.continues(log, tail) {
			tail = log[0]
		}
	}
	return tail, true
}

// TailOf is Uploads.Tail for segments that are known by their metadata objects, and all count as finished.
func TailOf(found []Found) (tail tiers.RemoteSegment, ok bool) {
	rows, lineages := make([]tiers.RemoteSegment, len(found)), map[tiers.SegmentID]tiers.Lineage{}
	for i, f := range found {
		rows[i], lineages[f.Segment.ID] = f.Segment, f.Lineage
		rows[i].State = tiers.CopyFinished
	}
	lineage := func(s tiers.RemoteSegment) tiers.Lineage { return lineages[s.ID] }
	return Uploads{Rows: slices.Values(rows), Lineage: lineage}.Tail()
}

// CompareTails is positive if the history of all these segments ends in the first ones, negative if it ends in the
// second, and zero if both end alike.
func CompareTails(first, second []Found) int {
	tail, _ := TailOf(slices.Concat(first, second))
	reaches := func(found []Found) int {
		if own, _ := TailOf(found); own.End == tail.End && own.Epochs.Last() == tail.Epochs.Last() {
			return 1
		}
		return 0
	}
	return reaches(first) - reaches(second)
}

// PossibleTails adds the next segment, in the order of base offsets, to the last ones of the leaders that may have
// ended the log. An earlier segment stays if a later leader has uploaded it, as after an unclean election. It needs
// only the fields of a key, and so overlooks a segment that reaches beyond the next one.
func PossibleTails(earlier []tiers.RemoteSegment, next tiers.RemoteSegment) []tiers.RemoteSegment {
	passed := func(s tiers.RemoteSegment) bool { return s.CopierEpoch <= next.CopierEpoch }
	return append(slices.DeleteFunc(earlier, passed), next)
}

// leaderLog has segments that one leader uploaded, from the last to the first. It is never empty.
type leaderLog []tiers.RemoteSegment

// logsBeyond groups the segments that end above an offset by their uploader, in order of precedence.
func (u Uploads) logsBeyond(o tiers.Offset) (logs []leaderLog) {
	var rows []tiers.RemoteSegment
	for row := range u.Rows {
		if row.State == tiers.CopyFinished && row.End > o {
			rows = append(rows, row)
		}
	}
	slices.SortStableFunc(rows, precedence)
	for len(rows) > 0 {
		n := slices.IndexFunc(rows, func(row tiers.RemoteSegment) bool { return row.CopierEpoch != rows[0].CopierEpoch })
		if n < 0 {
			n = len(rows)
		}
		logs, rows = append(logs, rows[:n]), rows[n:]
	}
	return logs
}

// continues reports whether an earlier leader's log, which is longer, contains the last record of tail.
func (u Uploads) continues(log leaderLog, tail tiers.RemoteSegment) bool {
	last, epoch := tail.End-1, tail.Epochs.Last()
	diverges := false // a row has a later epoch at or before that record
	for _, s := range log {
		if s.End <= last {
			diverges = diverges || s.Epochs.Last() > epoch
			continue
		}
		// Epochs only rise within a log, and each begins at the same offset in every log that has it.
		if e := s.Epochs.EpochFor(max(last, s.Base)); e <= epoch {
			return e == epoch
		}
		diverges = diverges || s.Base <= last
	}
	// The log has a later epoch there, which may have begun before or after that record. A row can also
	// misstate its epoch below the log start (SegmentLineage), so the metadata is better evidence.
	lineage, _ := u.lastLineage(log, last)
	switch {
	case len(lineage) == 0:
		return !diverges || last < u.LogStart // nothing else shows that its records were discarded
	case last < lineage[0].Start: // the record had expired
		return lineage[0].Epoch >= epoch
	}
	return lineage.EpochFor(last) == epoch
}

// lastLineage returns the lineage of the last segment of log that ends above an offset and still has
// its metadata, and the end of that segment.
func (u Uploads) lastLineage(log leaderLog, above tiers.Offset) (tiers.Lineage, tiers.Offset) {
	for _, s := range log {
		if u.Lineage == nil || s.End <= above {
			continue
		}
		if lineage := u.Lineage(s); len(lineage) > 0 {
			return lineage, s.End
		}
	}
	return nil, above
}

// LocalLog describes the log on the disk of a replica that is about to lead.
type LocalLog struct {
	Start, End tiers.Offset
	Lineage    tiers.Lineage
	// Epoch is the last leader epoch that the disk has recorded, also one without records, or NoEpoch.
	Epoch tiers.LeaderEpoch
	Alone bool // the partition has no other replica
	// GaveUp is an interrupted upload that had stored nothing when this replica last needed it, or zero. An epoch without
	// records discards no other upload, because a recovery may only have missed its objects.
	GaveUp tiers.SegmentID
}

// Standing is the result of comparing a local log with the uploaded one.
type Standing uint8

// The standings of a local log.
const (
	Current    Standing = iota // it continues; whatever the bucket has beyond it was discarded
	Behind                     // it lacks the end of the uploaded log
	Superseded                 // another copy of its disk has continued the log in a later epoch
)

// Compare decides whether a local log continues, or restarts after tail.
func (u Uploads) Compare(local LocalLog) (_ Standing, tail tiers.RemoteSegment) {
	for row := range u.Rows {
		// Unless some segment would prevail as the tail, the choice is irrelevant and the bucket is not read.
		if row.State == tiers.CopyFinished && u.standing(local, row) != Current {
			tail, _ = u.Tail()
			return u.standing(local, tail), tail
		}
	}
	return Current, tail
}

func (u Uploads) standing(local LocalLog, tail tiers.RemoteSegment) Standing {
	switch {
	case tail.End <= u.LogStart:
		return Current
	case local.Alone && tail.Epochs.Last() > max(local.Epoch, local.Lineage.Last()):
		return Superseded
	case tail.End <= local.End:
		return Current // among several replicas, the election has chosen this log even if it differs
	case local.End > local.Start && max(local.Epoch, local.Lineage.EpochFor(local.End-1)) > tail.Epochs.Last():
		return Current // it has continued in a later epoch than the tail, and so discards the rest (R14)
	case tail.ID == local.GaveUp && local.GaveUp != (tiers.SegmentID{}) && local.Lineage.Last() > tail.CopierEpoch:
		return Current // the upload has landed after this replica began to lead without it
	}
	return Behind
}

// NewestSegment returns the tail of the finished segments that begin below limit, judged by their rows
// alone. Uploads.Tail also uses metadata objects where the rows cannot decide.
func NewestSegment(x *remoteindex.Index, limit tiers.Offset) (tail tiers.RemoteSegment, ok bool) {
	return Uploads{Rows: func(yield func(tiers.RemoteSegment) bool) {
		for row := range x.All() {
			if row.Base >= limit || !yield(row) {
				return
			}
		}
	}}.Tail()
}

// MayRewrite reports whether seg can be a rewrite or a repeated upload of source: it has all offsets of
// source, and no earlier uploader.
func MayRewrite(seg, source tiers.RemoteSegment) bool {
	return seg.Base <= source.Base && source.End <= seg.End && source.CopierEpoch <= seg.CopierEpoch
}
