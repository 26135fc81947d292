package remoteindex

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Coverage returns the end of the contiguous safe ranges from t.Start, or t.Start if there are none
// (R5). Unlike a maximum, it never hides a gap.
func (x *Index) Coverage(t Truth) tiers.Offset {
	c := t.Start
	for _, r := range x.rows {
		if r.State != tiers.CopyFinished {
			continue
		}
		s, end := SafeRange(*r, t)
		if end <= s {
			continue
		}
		if s > c { // Rows are sorted, so no later row fills this gap.
			return c
		}
		c = max(c, end)
	}
	return c
}

// CopyState is the input from which upload progress is derived.
type CopyState struct {
	Truth                   // Bound is LogEnd here: the HighWatermark of a new leader may lag
	Log       tiers.Lineage // of the local log; the same as Lineage in a classic topic
	LocalFrom tiers.Offset  // LocalLogStart
	LogEnd    tiers.Offset
}

// Copied returns the offset at which uploads resume, or 0 if nothing is uploaded (R4). hole reports
// a gap that no local segment can fill, which needs an operator.
//
// The offset is derived, never stored. It is clamped to the end of its epoch in the log, which
// excludes records that were uploaded and later discarded.
func (x *Index) Copied(s CopyState) (end tiers.Offset, hole bool) {
	for _, e := range slices.Backward(s.Log) {
		h, ok := x.highest[e.Epoch]
		if !ok {
			continue
		}
		_, epochEnd, _ := s.Log.EndFor(e.Epoch, s.LogEnd)
		end = min(h, epochEnd)
		break
	}
	c := x.Coverage(Truth{Lineage: s.Lineage, Start: s.Start, Bound: s.LogEnd})
	if end <= c {
		return end, false
	}
	if s.LocalFrom <= c && c < s.LogEnd {
		return c, false
	}
	return end, true
}

// Totals summarizes the remote segments of a log.
type Totals struct {
	Segments int
	Bytes    int64 // size of the records
	Newest   int64 // the largest timestamp, or -1 if no record has one
}

// Totals sums the readable segments in the lineage, which are those that retention counts (R9).
func (x *Index) Totals(l tiers.Lineage, start, logEnd tiers.Offset) Totals {
	t := Totals{Newest: -1}
	for _, r := range x.rows {
		if r.State == tiers.CopyFinished && Within(*r, l, start, logEnd) {
			t.Segments++
			t.Bytes += r.Size
			t.Newest = max(t.Newest, r.MaxTimestamp)
		}
	}
	return t
}
