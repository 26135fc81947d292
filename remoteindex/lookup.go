package remoteindex

import (
	"cmp"
	"iter"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Get returns the row with this id.
func (x *Index) Get(id tiers.SegmentID) (tiers.RemoteSegment, bool) {
	for _, r := range x.rows {
		if r.ID == id {
			return *r, true
		}
	}
	return tiers.RemoteSegment{}, false
}

// All yields the rows in any state, ordered by base offset.
func (x *Index) All() iter.Seq[tiers.RemoteSegment] {
	return func(yield func(tiers.RemoteSegment) bool) {
		for _, r := range x.rows {
			if !yield(*r) {
				return
			}
		}
	}
}

// OfEpoch yields the rows in any state that hold records of epoch e, ordered by base offset.
//
// Deprecated: Use ByEpochOffset, or filter All.
func (x *Index) OfEpoch(e tiers.LeaderEpoch) iter.Seq[tiers.RemoteSegment] {
	return func(yield func(tiers.RemoteSegment) bool) {
		for _, r := range x.rows {
			if _, _, ok := within(r, e); ok && !yield(*r) {
				return
			}
		}
	}
}

// Rows returns the number of rows in any state.
func (x *Index) Rows() int { return len(x.rows) }

// Readable returns the number of readable segments and the size of their records.
func (x *Index) Readable() (count int, bytes int64) { return x.count, x.bytes }

// Highest returns the highest end offset that was ever readable in epoch e, including deleted
// segments. ok is false if there was none.
func (x *Index) Highest(e tiers.LeaderEpoch) (end tiers.Offset, ok bool) {
	end, ok = x.highest[e]
	return end, ok
}

// ByEpochOffset returns the readable segment that holds offset o as a record of
// epoch e.
func (x *Index) ByEpochOffset(e tiers.LeaderEpoch, o tiers.Offset) (tiers.RemoteSegment, bool) {
	if s := x.floor(e, o); s != nil {
		return *s, true
	}
	return tiers.RemoteSegment{}, false
}

func (x *Index) floor(e tiers.LeaderEpoch, o tiers.Offset) *tiers.RemoteSegment {
	spans := x.epochs[e]
	i, exact := slices.BinarySearchFunc(spans, o, func(s span, o tiers.Offset) int { return cmp.Compare(s.start, o) })
	if !exact {
		i--
	}
	if i < 0 || o >= spans[i].end {
		return nil
	}
	return spans[i].seg
}

// Unreferenced returns the readable segments that lookups never select, because other segments
// cover them in every epoch.
func (x *Index) Unreferenced() []tiers.RemoteSegment {
	kept, all := 0, 0
	for _, spans := range x.epochs {
		kept += len(spans)
	}
	for _, r := range x.rows {
		if r.State == tiers.CopyFinished {
			all += len(r.Epochs)
		}
	}
	if kept == all {
		return nil // the common case: no segment covers another
	}
	used := make(map[*tiers.RemoteSegment]bool, x.count)
	for _, spans := range x.epochs {
		for _, s := range spans {
			used[s.seg] = true
		}
	}
	var out []tiers.RemoteSegment
	for _, r := range x.rows {
		if r.State == tiers.CopyFinished && !used[r] {
			out = append(out, *r)
		}
	}
	return out
}

// Truth is the authoritative state that determines which parts of a segment belong to the log.
type Truth struct {
	Lineage tiers.Lineage // the leader's lineage; after a switch, the recorded one plus the object-first epoch
	Start   tiers.Offset  // the log start; after a switch, the cross-tier start
	Bound   tiers.Offset  // the high watermark; after a switch, max(WAL end, seal)
}

// Where is the outcome of a lookup.
type Where uint8

// Lookup outcomes (R15).
const (
	NoCover    Where = iota // no segment has the offset: retry, or report a gap if the rows are complete
	BelowStart              // the offset is below Truth.Start; check the start again before reporting it as out of range
	Covered                 // read the segment
)

// Piece is the range [From, End) of the log that one segment may serve.
type Piece struct {
	Segment   tiers.RemoteSegment
	From, End tiers.Offset
}

// Find returns the piece that serves offset o (R15). If the outcome is Covered, the piece runs from
// o to the end of the segment's safe range. The reader continues at End even if compaction left no
// record in the piece.
func (x *Index) Find(o tiers.Offset, t Truth) (Piece, Where) {
	if o < t.Start {
		return Piece{}, BelowStart
	}
	e := t.Lineage.EpochFor(o)
	if e == tiers.NoEpoch {
		return Piece{}, NoCover
	}
	if r := x.floor(e, o); r != nil {
		if p, ok := serves(r, o, t); ok {
			return p, Covered
		}
	}
	// By log matching (B4), no other segment should hold o. Scan anyway, so that inconsistent rows
	// cannot hide valid ones.
	for _, r := range x.rows {
		if r.Base > o {
			break
		}
		if r.State != tiers.CopyFinished || o >= r.End {
			continue
		}
		if p, ok := serves(r, o, t); ok {
			return p, Covered
		}
	}
	return Piece{}, NoCover
}

func serves(r *tiers.RemoteSegment, o tiers.Offset, t Truth) (Piece, bool) {
	_, end := SafeRange(*r, t) // o is at or above the start: it is in the segment, the log and the lineage
	return Piece{*r, o, end}, o < end
}

// Next returns the first piece that starts above o, which is where the log resumes after a gap.
func (x *Index) Next(o tiers.Offset, t Truth) (Piece, bool) {
	for _, r := range x.rows {
		if r.State != tiers.CopyFinished {
			continue
		}
		if s, end := SafeRange(*r, t); s > o && end > s {
			return Piece{*r, s, end}, true
		}
	}
	return Piece{}, false
}

// Pieces splits [from, to) into the pieces that serve it, in offset order. It stops at the first
// offset that no segment covers.
func (x *Index) Pieces(from, to tiers.Offset, t Truth) iter.Seq[Piece] {
	return func(yield func(Piece) bool) {
		for o := from; o < to; {
			p, w := x.Find(o, t)
			if w != Covered {
				return
			}
			p.End = min(p.End, to)
			if !yield(p) {
				return
			}
			o = p.End
		}
	}
}
