package partition

// Uploads and eviction continue past an unreadable range, so that the range neither fills the disk
// nor leaves other records unprotected. Each run of intact batches in a damaged segment is uploaded
// as a segment of its own. Eviction then sets the damaged file aside, and the range becomes a gap in
// the remote log, where consumers still stop.

import (
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// lostRanges returns, in order, the local ranges that overlap [from, end) and that a scan by this
// owner found lost. It omits those that a replica or the WAL may restore.
func (s *state) lostRanges(from, end tiers.Offset) []local.Range {
	if s.replicaMayRestore() {
		return nil
	}
	return slices.DeleteFunc(s.damage.Lost(), func(r local.Range) bool { return r.From >= end || r.To <= from || r.To > s.walStart() })
}

// coveredFrom returns the end of the contiguous remote records that start at o.
func (s *state) coveredFrom(o tiers.Offset) tiers.Offset {
	a := s.authority()
	return s.index().Coverage(a.Between(o, a.End))
}

// evictableEnd returns the offset below which the bucket has every readable local record.
func (s *state) evictableEnd(m tiers.Watermarks) tiers.Offset {
	end := m.RemoteEnd
	if end < m.LocalLogStart {
		end = s.coveredFrom(m.LocalLogStart)
	}
	for _, lost := range s.lostRanges(end, noLimit) {
		if lost.From <= end && end < lost.To {
			end = s.coveredFrom(lost.To)
		}
	}
	return max(m.RemoteEnd, min(end, m.LastStable))
}

// evictionPieces returns the remote copies of [from, to). It passes over lost ranges, and always
// includes the piece that follows one: without that piece, a rebuild would not notice the gap.
func (s *state) evictionPieces(from, to tiers.Offset) (pieces []remoteindex.Piece) {
	for {
		for p := range s.index().Pieces(from, to, s.view.log.Readable()) {
			pieces, from = append(pieces, p), p.End
		}
		lost := s.lostRanges(from, from+1)
		if from >= to || len(lost) == 0 {
			return pieces
		}
		from, to = lost[0].To, max(to, lost[0].To+1)
	}
}

// intactRuns returns [from, end) without the lost ranges.
func (s *state) intactRuns(from, end tiers.Offset) (runs []local.Range) {
	for _, lost := range append(s.lostRanges(from, end), local.Range{From: end, To: end}) {
		if from < lost.From {
			runs = append(runs, local.Range{From: from, To: lost.From})
		}
		from = lost.To
	}
	return runs
}

// skipDamaged chooses the upload that replaces next if that is corrupt: a later segment, or else an
// intact run of a damaged one. If there is neither it returns next, which is then retried.
func (s *state) skipDamaged(f plan.CopyFacts, next plan.CopyNext) plan.CopyNext {
	uploaded := func(from, end tiers.Offset) bool { return s.view.log.Uploaded(max(from, f.LogStart), end) }
	for later, ok := next, s.damage.Any(); ok; later, ok = plan.Copy(f) {
		seg := later.Segment
		if f.Copied = seg.Next; uploaded(seg.Base, seg.Next) {
			continue
		}
		if !s.damage.Scanned(seg.Base, seg.Next) {
			return later
		}
		for _, run := range s.intactRuns(seg.Base, seg.Next) {
			if run != (local.Range{From: seg.Base, To: seg.Next}) && !uploaded(run.From, run.To) {
				next.Segment.Base, next.Segment.Next, next.Epochs = run.From, run.To, plan.SegmentLineage(f.Lineage, run.From, run.To)
			}
		}
	}
	return next
}

// dropLocal removes the local segments that end at or below o. It keeps the file of a segment that
// the bucket does not cover under another name, because the loss has not been accepted.
func (s *state) dropLocal(o tiers.Offset) error {
	start := s.authority().Start
	for _, lost := range s.lostRanges(start, o) {
		if s.coveredFrom(max(lost.From, start)) < lost.To {
			if err := s.local.SetAside(lost.From, o); err != nil {
				return err
			}
		}
	}
	return s.local.DropBefore(o)
}

// intactEnd returns the base of the first damaged local segment that the bucket does not cover.
// Compaction stops there, because a rewrite would turn missing offsets into compacted ones.
func (s *state) intactEnd() tiers.Offset {
	v, damage := s.view, s.damage.Lost()
	for _, seg := range s.local.Segments() {
		lost := func(r local.Range) bool { return r.From < seg.Next && seg.Base < r.To }
		if (v.log.Files.Incomplete(seg.Base) || slices.ContainsFunc(damage, lost)) && !v.log.Uploaded(max(seg.Base, v.LogStart), seg.Next) {
			return seg.Base
		}
	}
	return noLimit
}

// wholeCopies returns the remote segments without those that hold only the start of a local segment
// whose rest is not uploaded. Such a copy can be the larger one, if it is from a backup that predates a compaction.
func (s *state) wholeCopies() []tiers.RemoteSegment {
	f := s.local.Snapshot()
	defer f.Release()
	return slices.DeleteFunc(s.rowList(), func(row tiers.RemoteSegment) bool {
		seg, _ := f.Holding(row.Base)
		return row.Base == seg.Base && row.End < seg.Next && s.coveredFrom(max(row.End, s.authority().Start)) < seg.Next
	})
}
