// Package view describes a partition's log at one moment. The partition's loop publishes a View
// after each step, and all work outside the loop reads Views instead of the loop's state.
package view

import (
	"iter"
	"math"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/wal"
)

// NoLimit is an offset above all others.
const NoLimit = tiers.Offset(math.MaxInt64)

// View is an immutable snapshot of a partition's log in all tiers.
type View struct {
	tiers.Watermarks
	Authority
	Outer any    // the partition.View that contains this one
	Place string // names the partition in errors
	Epoch tiers.LeaderEpoch
	Leads bool  // this node is the leader
	Err   error // why the partition is offline or closed, or nil

	Settled bool // no earlier leader epoch has exposed a higher watermark than this one

	Tokens    Tokens
	Compacted bool // compaction, a policy or an erase request can rewrite segments

	Files        *Files // nil once Err is set
	LocalLineage tiers.Lineage
	LocalLogEnd  tiers.Offset // in a sealed partition it can be below LogEnd
	OutdatedEnd  tiers.Offset // local records below it missed a compaction
	Gaps         local.Range  // local records in it may have been given up

	Index         *remoteindex.Index
	IndexComplete bool // no row was invalid
	Tiered        bool // uploads are enabled

	WAL      *wal.Log // nil unless the partition is sealed
	WALStart tiers.Offset
}

// Tokens are fencing tokens that show whether the log has changed since a job was planned (H2, F3,
// F6).
type Tokens struct {
	History     tiers.HistoryID
	Incarnation uint64
	Truncations uint64
	Epoch       tiers.LeaderEpoch
}

// Authority is the lineage and the bounds that define the partition's log across all tiers.
// They determine which remote records may be read, uploaded or deleted.
type Authority struct {
	Lineage   tiers.Lineage
	Start     tiers.Offset // records below it may be deleted from every tier
	Committed tiers.Offset // the end of the records that consumers may read
	End       tiers.Offset // the end of the log, including uncommitted records
	Sealed    bool         // only Start, never an old epoch, makes a segment deletable (SEAL-N1)
}

// Readable selects the committed records.
func (a Authority) Readable() remoteindex.Truth { return a.Between(a.Start, a.Committed) }

// Whole selects all records of the log.
func (a Authority) Whole() remoteindex.Truth { return a.Between(a.Start, a.End) }

// Between selects the records of the lineage in [from, end).
func (a Authority) Between(from, end tiers.Offset) remoteindex.Truth {
	return remoteindex.Truth{Lineage: a.Lineage, Start: from, Bound: end}
}

// Equal reports whether a and b describe the same log.
func (a Authority) Equal(b Authority) bool {
	return a.Start == b.Start && a.Committed == b.Committed && a.End == b.End && slices.Equal(a.Lineage, b.Lineage)
}

// LocalReadStart returns the offset from which the local log has exactly what consumers see.
func (v *View) LocalReadStart() tiers.Offset { return max(v.LocalLogStart, v.OutdatedEnd, v.Gaps.To) }

// Uploaded reports whether remote segments cover [from, end).
func (v *View) Uploaded(from, end tiers.Offset) bool {
	for p := range v.Index.Pieces(from, end, v.Whole()) {
		from = p.End
	}
	return from >= end
}

// NotUploaded returns the parts of [from, limit) that no remote segment holds.
func (v *View) NotUploaded(from, limit tiers.Offset) (out []local.Range) {
	for offsets, row := range Uploads(v.Index, v.Whole(), max(from, v.LogStart), limit) {
		if row == nil {
			out = append(out, offsets)
		}
	}
	return out
}

// Uploads splits [from, limit) into ranges, each with the remote segment that serves it, or nil if none does.
func Uploads(
	x *remoteindex.Index, t remoteindex.Truth, from, limit tiers.Offset,
) iter.Seq2[local.Range, *tiers.RemoteSegment] {
	return func(yield func(local.Range, *tiers.RemoteSegment) bool) {
		for at := from; at < limit; {
			p, where := x.Find(at, t)
			row, end := &p.Segment, p.End
			if where != remoteindex.Covered {
				row, end = nil, limit
				if next, ok := x.Next(at, t); ok {
					end = next.From
				}
			}
			if !yield(local.Range{From: at, To: min(end, limit)}, row) {
				return
			}
			at = end
		}
	}
}

// PartlyUploaded reports whether a remote segment holds any offset of r.
func (v *View) PartlyUploaded(r local.Range) bool {
	r.From = max(r.From, v.LogStart)
	return r.From < r.To && !slices.Equal(v.NotUploaded(r.From, r.To), []local.Range{r})
}

// Without returns a View whose lookups do not find some remote segments. It shares the files of v.
func (v *View) Without(ids ...tiers.SegmentID) *View {
	other := *v
	other.Index, _ = v.Index.MoveAll(ids, tiers.DeleteStarted)
	other.RemoteEnd = min(v.RemoteEnd, max(v.LogStart, other.Index.Coverage(v.Whole())))
	return &other
}

// Serves reports whether reads can select the remote segment.
func (v *View) Serves(id tiers.SegmentID) bool {
	row, ok := v.Index.Get(id)
	return ok && v.ServesRow(row)
}

// ServesRow is Serves for a row of the index. Lookups choose a segment for each leader epoch, so one can serve only its
// middle, between the uploads of two other leaders.
func (v *View) ServesRow(row tiers.RemoteSegment) bool {
	truth := v.Readable()
	from, end := remoteindex.SafeRange(row, truth)
	serves := func(o tiers.Offset) bool {
		p, _ := v.Index.Find(o, truth)
		return p.Segment.ID == row.ID
	}
	return serves(from) || serves(end-1) ||
		slices.ContainsFunc(row.Epochs, func(e tiers.EpochStart) bool { return serves(e.Start) })
}

// Holes returns the offsets below the local log that neither a remote segment nor the WAL holds.
func (v *View) Holes() []local.Range {
	if !v.Leads || !v.IndexComplete { // the index may lack segments
		return nil
	}
	limit := v.LocalLogStart
	if v.WAL != nil {
		limit = min(limit, v.WALStart)
	}
	return v.NotUploaded(v.RemoteEnd, limit)
}

// SameRecords reports whether a local segment has the content of a remote one. The size does not
// identify a rewrite: a delete horizon can add as many bytes as a removed record had.
func SameRecords(seg local.Segment, row tiers.RemoteSegment) bool {
	return seg.Base == row.Base && seg.Next == row.End && seg.Size == row.Size && (row.Generation == 0 || seg.SwappedCRC == row.CRC32C)
}

// OutdatedEnd returns the end of the last rewritten remote segment that starts below limit and
// differs from the local segments, or 0 if there is none.
func OutdatedEnd(
	x *remoteindex.Index, a Authority, segs []local.Segment, localStart, limit tiers.Offset,
) (end tiers.Offset) {
	for row := range x.All() {
		if row.Generation == 0 || row.State != tiers.CopyFinished || row.Base >= limit {
			continue
		}
		from, to := remoteindex.SafeRange(row, a.Between(a.Start, NoLimit))
		if to <= max(from, localStart) {
			continue
		}
		for len(segs) > 1 && segs[0].Next < to {
			segs = segs[1:]
		}
		if !SameRecords(segs[0], row) {
			end = max(end, to)
		}
	}
	return end
}

// DifferingEnd returns the end of the uploaded records whose local copy may lack some of them, or 0 if there are none.
// A recovery from an older bucket undoes a rewrite there, but not on the disks.
func DifferingEnd(v *View, onDisk []local.Segment) (end tiers.Offset) {
	for _, seg := range onDisk {
		from := max(seg.Base, v.LogStart)
		if !v.Tiered || from >= min(seg.Next, v.RemoteEnd) || !v.Compacted && seg.SwappedCRC == 0 {
			continue
		}
		if p, _ := v.Index.Find(from, v.Readable()); !SameRecords(seg, p.Segment) {
			end = min(seg.Next, v.RemoteEnd)
		}
	}
	return end
}

// StaleEnd returns the end of the last local segment that may still hold a record which the leader
// has erased below end, or 0 if there is none. Such a segment is outdated, or has bytes in a gap or
// below the leader's log start that no pass has read.
func StaleEnd(v *View, onDisk []local.Segment, logStart, end tiers.Offset) (stale tiers.Offset) {
	for _, seg := range onDisk {
		if seg.Base >= end || seg.Size == 0 {
			continue
		}
		unread := seg.Next <= logStart
		if v.Tiered && seg.Base < logStart && !unread {
			p, where := v.Index.Find(max(logStart, v.LogStart), v.Readable())
			unread = where != remoteindex.Covered || !SameRecords(seg, p.Segment)
		}
		if unread || seg.Base < max(v.OutdatedEnd, v.Gaps.To) {
			stale = seg.Next
		}
	}
	return stale
}
