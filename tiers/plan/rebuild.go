package plan

import (
	"cmp"
	"math"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Found describes a segment that a rebuild discovered in the bucket, in the metadata snapshot,
// or in both.
type Found struct {
	Segment tiers.RemoteSegment // from the metadata object, or else the row
	Lineage tiers.Lineage       // of the whole log below Segment.End, from the metadata object
	// Complete means that both objects exist and have the recorded sizes.
	Complete bool
	// Row is the state of the row; 0 if there is none.
	Row tiers.SegmentState
	// Abandoned means that the row was marked for deletion before its upload had finished.
	Abandoned bool
	// HasRecords means that the records object exists, in whatever state. Only Judge uses it.
	HasRecords bool
	// Corrupt means that both objects exist, but one is damaged. Only Judge uses it.
	Corrupt bool
	// Described is the segment according to its metadata object, if it has neither usable records nor a finished row.
	Described *tiers.RemoteSegment
}

// Prefer selects which part of a log with gaps to keep.
type Prefer uint8

// The parts of a log with gaps that a rebuild can keep.
const (
	LongestRun Prefer = iota // the run with the most offsets; the newest wins a tie
	NewestRun                // the run with the newest records
	OldestRun                // the run at the start
	AllRuns                  // every run, with the gaps between them
)

// RebuildFacts is the input of Rebuild for one partition.
type RebuildFacts struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen // history in the metadata snapshot; 0 selects the highest found
	LogStart  tiers.Offset     // log start in the snapshot; 0 if unknown
	Found     []Found
	Prefer    Prefer
	// Recorded is the authoritative lineage of a sealed partition, and nil for a classic one. With
	// it, every segment of that lineage is kept, also on either side of a gap.
	Recorded tiers.Lineage
}

// Range is the offsets [From, End).
type Range struct{ From, End tiers.Offset }

// Verdict is a rebuild's decision about a segment.
type Verdict uint8

// The verdicts. Segments that are not kept are reported, and stay in the bucket until the sweep.
const (
	Keep       Verdict = iota // serves a part of the log
	Redundant                 // other segments hold all of its records, as after a retried upload
	Stale                     // below the log start; its remaining objects are deleted
	Discarded                 // its records were discarded by a later leader
	Stranded                  // valid, but separated from the kept run by a gap
	Incomplete                // an object is missing or truncated
	Missing                   // its row is finished, but its objects are missing or truncated
	Deleting                  // its deletion had begun
	Elsewhere                 // belongs to another partition or history
	Invalid                   // its metadata is inconsistent

	// Only Judge gives the following verdicts.

	Purged           // belongs to a history before a purge
	TakenOver        // belongs to a history that a take-over discarded
	FillsGap         // its deletion had begun, but it has offsets of a gap, so it stays
	BeyondEnd        // an abandoned upload with offsets beyond the log end, which stays
	InWALGap         // has offsets that the write-ahead log has lost, and stays
	MissingDuplicate // missing, but other segments have its records
	MissingDiscarded // missing, but a later leader had discarded the records that no other segment has
	GivenUp          // has offsets whose loss was accepted, and other segments have the rest
)

// String returns the name of the verdict in reports.
func (v Verdict) String() string {
	return [...]string{
		"keep", "redundant", "below the log start", "discarded by a later leader", "behind a hole", "incomplete", "missing", "being deleted",
		"of another history", "invalid",
		"predates a purge of its partition", "contradicts the log in the metadata, as after a take-over",
		"was being deleted, but has offsets of a gap", "an abandoned upload beyond the log end",
		"has offsets of a gap in the write-ahead log", "others have its records",
		"an unclean election had discarded its records", "has offsets whose loss was accepted",
	}[v]
}

// Judged is a segment and its verdict.
type Judged struct {
	Segment tiers.RemoteSegment
	Verdict Verdict
}

// Rebuilt is the recovered state of a partition.
type Rebuilt struct {
	Gen      tiers.HistoryGen
	LogStart tiers.Offset
	LogEnd   tiers.Offset  // the local log starts here, empty
	Lineage  tiers.Lineage // of [LogStart, LogEnd)
	// MinEpoch is the lowest allowed next leader epoch. It is above every epoch found, so that
	// new records are not mistaken for lost ones (B4).
	MinEpoch tiers.LeaderEpoch
	Rows     []tiers.RemoteSegment // rows to register as CopyFinished
	// Producers is the segment whose producer snapshot initializes the log. It is zero if no segment
	// ends at LogEnd.
	Producers tiers.SegmentID

	Judged   []Judged // every segment that was found, ordered by base offset
	Gaps     []Range  // offsets of the log that no segment holds, including any at its start
	Overlaps []Range  // offsets that more than one valid segment holds
}

// Rebuild is the part of Judge that finds the log which the complete segments hold. Without AllRuns or
// a recorded lineage, that log is one contiguous run.
func Rebuild(f RebuildFacts) Rebuilt { return assess(f).Rebuilt }

// assessment is the result of Rebuild, and the history on which it rests.
type assessment struct {
	Rebuilt
	found []Found
	byID  map[tiers.SegmentID]*Found // the valid segments of found
	// history is the chosen log, including any missing segments at its end.
	history  remoteindex.Truth
	uploader tiers.LeaderEpoch // the latest one that has taken part in that choice
}

func assess(f RebuildFacts) *assessment {
	f.Gen = f.gen()
	f.Found = retireReplaced(f)
	r := &assessment{Gen: f.Gen, LogStart: f.LogStart, found: f.Found}
	verdicts := r.sift(f)
	r.history = r.chooseHistory(f, verdicts)
	if f.Recorded != nil {
		r.history.Lineage, r.history.Bound = f.Recorded, math.MaxInt64
	} else {
		r.promoteDescribed(verdicts)
	}
	truth := r.history
	good, known := r.setAside(verdicts)
	pieces := r.pieces(good, truth)
	runs := r.runs(pieces)
	r.Gaps = gaps(runs, truth.Start, known)
	r.expire(truth.Start)
	switch {
	case f.Recorded != nil:
		r.LogStart = truth.Start
		r.keep(f, pieces, ResumeAt(truth.Lineage, truth.Start, truth.Bound))
	case len(runs) == 0:
		// No records remain. Offsets that were assigned must not be reused.
		r.LogStart = max(truth.Start, known)
		r.LogEnd = r.LogStart
	default:
		run := choose(runs, f.Prefer)
		if f.Prefer == AllRuns {
			run.From = truth.Start
		}
		resume := ResumeAt(truth.Lineage, run.From, run.End)
		r.LogStart, r.LogEnd, r.Lineage = resume.LogStart, resume.At, resume.Lineage()
		r.keep(f, pieces, resume)
	}
	slices.SortStableFunc(r.Judged, func(a, b Judged) int {
		return cmp.Or(cmp.Compare(a.Segment.Base, b.Segment.Base), cmp.Compare(a.Segment.End, b.Segment.End), slices.Compare(a.Segment.ID[:], b.Segment.ID[:]))
	})
	return r
}

func (f RebuildFacts) gen() tiers.HistoryGen {
	g := f.Gen
	for _, s := range f.Found {
		if f.Gen == 0 && s.Segment.Partition == f.Partition {
			g = max(g, s.Segment.Gen)
		}
	}
	return g
}

func (r *Rebuilt) setVerdict(s tiers.RemoteSegment, v Verdict) {
	r.Judged = append(r.Judged, Judged{s, v})
}

// sift returns the verdict that each segment has on its own. Keep is provisional.
func (r *assessment) sift(f RebuildFacts) []Verdict {
	verdicts := make([]Verdict, len(r.found))
	r.byID = make(map[tiers.SegmentID]*Found, len(r.found))
	for i, s := range r.found {
		if r.byID[s.Segment.ID] != nil {
			verdicts[i] = Invalid
			continue
		}
		verdicts[i], r.byID[s.Segment.ID] = verdict(f, s), &r.found[i]
	}
	return verdicts
}

// setAside records the verdicts of the unusable segments and returns the others. known is the highest
// end offset of the log's finished uploads that are missing or being deleted.
func (r *assessment) setAside(verdicts []Verdict) (good []Found, known tiers.Offset) {
	good = make([]Found, 0, len(r.found))
	r.Judged = slices.Grow(r.Judged, len(r.found))
	for i, s := range r.found {
		v := verdicts[i]
		if v != Elsewhere && v != Invalid {
			r.MinEpoch = max(r.MinEpoch, s.Segment.CopierEpoch+1, s.Segment.Epochs.Last()+1, s.Lineage.Last()+1)
		}
		if v == Missing && !r.discarded(s.Segment) || v == Deleting && !s.Abandoned {
			known = max(known, s.Segment.End)
		}
		if v != Keep {
			r.setVerdict(s.Segment, v)
			continue
		}
		s.Segment.State = tiers.CopyFinished
		good = append(good, s)
	}
	return good, known
}

// expire classifies segments missing below the log start as deleted rather than lost. An
// incomplete upload without a row has no known end and stays incomplete.
func (r *Rebuilt) expire(start tiers.Offset) {
	for i, j := range r.Judged {
		missing := j.Verdict == Missing || j.Verdict == Incomplete
		if s := j.Segment; missing && s.Base < s.End && s.End <= start {
			r.Judged[i].Verdict = Stale
		}
	}
}

func verdict(f RebuildFacts, s Found) Verdict {
	facts := s.Segment
	facts.State = tiers.CopyFinished
	switch {
	case facts.Partition != f.Partition || facts.Gen != f.Gen:
		return Elsewhere
	case s.Row == tiers.DeleteStarted || s.Row == tiers.DeleteFinished:
		return Deleting
	case !s.Complete && s.Row == tiers.CopyFinished:
		return Missing
	case !s.Complete:
		return Incomplete
	case facts.Valid() != nil || s.Lineage.Valid() != nil || len(s.Lineage) == 0 || !fits(s):
		return Invalid
	}
	return Keep
}

// fits reports whether the log's lineage and the segment's epochs agree where they overlap.
func fits(s Found) bool {
	from, end := max(s.Segment.Base, s.Lineage[0].Start), s.Segment.End
	return s.Lineage[len(s.Lineage)-1].Start < end && remoteindex.Agree(s.Segment.Epochs, s.Lineage, from, end) == max(from, end)
}

// pieces returns the safe ranges of the segments that have one, by offset.
func (r *Rebuilt) pieces(good []Found, t remoteindex.Truth) []remoteindex.Piece {
	out := make([]remoteindex.Piece, 0, len(good))
	for _, s := range good {
		from, end := remoteindex.SafeRange(s.Segment, t)
		switch {
		case s.Segment.End <= t.Start:
			r.setVerdict(s.Segment, Stale)
		case end <= from:
			r.setVerdict(s.Segment, Discarded)
		default:
			out = append(out, remoteindex.Piece{Segment: s.Segment, From: from, End: end})
		}
	}
	slices.SortStableFunc(out, func(a, b remoteindex.Piece) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.End, b.End))
	})
	return out
}

// runs merges the ordered pieces into contiguous ranges and records their overlaps.
func (r *Rebuilt) runs(pieces []remoteindex.Piece) []Range {
	var out []Range
	for _, p := range pieces {
		if len(out) == 0 || p.From > out[len(out)-1].End {
			out = append(out, Range{p.From, p.End})
			continue
		}
		last := &out[len(out)-1]
		if p.From < last.End {
			r.overlap(Range{p.From, min(p.End, last.End)})
		}
		last.End = max(last.End, p.End)
	}
	return out
}

func (r *Rebuilt) overlap(o Range) {
	if n := len(r.Overlaps); n > 0 && o.From <= r.Overlaps[n-1].End {
		r.Overlaps[n-1].End = max(r.Overlaps[n-1].End, o.End)
		return
	}
	r.Overlaps = append(r.Overlaps, o)
}

// gaps returns the parts of [start, known) that no run covers, and the gaps between runs.
func gaps(runs []Range, start, known tiers.Offset) []Range {
	var out []Range
	at := start
	for _, run := range runs {
		if run.From > at {
			out = append(out, Range{at, run.From})
		}
		at = run.End
	}
	if known > at {
		out = append(out, Range{at, known})
	}
	return out
}

func choose(runs []Range, p Prefer) Range {
	switch p {
	case NewestRun, AllRuns:
		return runs[len(runs)-1]
	case OldestRun:
		return runs[0]
	case LongestRun:
	}
	return slices.MaxFunc(runs, func(a, b Range) int {
		return cmp.Or(cmp.Compare(a.End-a.From, b.End-b.From), cmp.Compare(a.From, b.From))
	})
}

// keep assigns verdicts to the segments of the pieces and creates the rows of those that are kept.
func (r *Rebuilt) keep(f RebuildFacts, pieces []remoteindex.Piece, resume Resume) {
	rows := make([]tiers.RemoteSegment, 0, len(pieces))
	for _, p := range pieces {
		if p.From >= resume.LogStart && p.End <= resume.At {
			rows = append(rows, p.Segment)
		} else {
			r.setVerdict(p.Segment, Stranded)
		}
	}
	// New fails only for invalid or duplicate rows, which sift has removed.
	index, _ := remoteindex.New(f.Partition, f.Gen, rows)
	redundant := map[tiers.SegmentID]bool{}
	for _, s := range index.Unreferenced() {
		redundant[s.ID] = true
	}
	r.Rows = slices.Grow(r.Rows, len(rows))
	for _, s := range rows {
		if redundant[s.ID] {
			r.setVerdict(s, Redundant)
			continue
		}
		r.setVerdict(s, Keep)
		r.Rows = append(r.Rows, s)
		if resume.UsesProducersOf(s) {
			r.Producers = s.ID
		}
	}
}
