package partition

// A local segment is outdated if the bucket has a rewrite of its offsets: the node was a follower
// during the pass, or it crashed before the swap. The segment can hold erased records, and values
// whose tombstones this replica never received. Its outdated offsets are therefore never served to
// consumers or uploaded, and it is evicted (CMP-K10).

import (
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// outdatedEnd returns the end of the last rewritten remote segment that starts below limit and
// differs from the local log, or 0 if there is none. It can exceed the log end of a follower.
func (s *state) outdatedEnd(limit tiers.Offset) tiers.Offset {
	return view.OutdatedEnd(s.index(), s.authority(), s.local.Segments(), s.local.LocalLogStart(), limit)
}

// outdatedFor returns OutdatedEnd and Gaps for the next View, without a scan after a mere append.
func (s *state) outdatedFor(v *view.View) (end tiers.Offset, gaps local.Range) {
	if old := s.view; old != nil && old.log.Files == v.Files && old.log.Index == v.Index && slices.Equal(old.Lineage, v.Lineage) {
		return old.log.OutdatedEnd, old.log.Gaps
	}
	if !s.id.alone() {
		gaps = view.Gaps(s.index(), s.authority(), s.local.Segments(), s.local.LocalLogStart())
	}
	return s.outdatedEnd(noLimit), gaps
}

// evictOutdated evicts the outdated segments that the bucket covers completely.
func (s *state) evictOutdated() { s.evictUploaded(s.outdatedEnd(noLimit)) }

// evictUploaded evicts the segments that start below end and that the bucket covers completely.
func (s *state) evictUploaded(end tiers.Offset) {
	if end == 0 || !s.tiered() || s.config.Retention.LegalHold {
		return
	}
	covered := min(s.marks().RemoteEnd, s.heldForFollowers())
	for _, seg := range s.local.Segments() {
		if !seg.Active && seg.Base < end && seg.Next <= covered {
			s.evictor.include(seg.Next)
		}
	}
}

// trimUpload restricts an upload of a compacted log to offsets that the bucket lacks. Replicas roll
// at different offsets, and an overlapping upload would take the place of a rewrite. It also
// skips the part of a segment that was uploaded early for a follower.
func (s *state) trimUpload(f plan.CopyFacts, next plan.CopyNext) plan.CopyNext {
	v, seg := s.view, &next.Segment
	differs := seg.Base < max(v.log.OutdatedEnd, v.log.Gaps.To)
	if !s.config.Compaction.On && !s.config.Rewritten && !differs && !s.uploader.hurried(seg.Base) {
		return next
	}
	if max(seg.Base, f.LogStart) < f.Copied && f.Copied < seg.Next {
		seg.Base = f.Copied
	}
	if p, ok := v.log.Index.Next(max(seg.Base, f.LogStart), v.log.Readable()); ok {
		seg.Next = min(seg.Next, p.From)
	}
	next.Epochs = plan.SegmentLineage(f.Lineage, seg.Base, seg.Next)
	return next
}
