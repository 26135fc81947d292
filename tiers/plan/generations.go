package plan

import (
	"cmp"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// retireReplaced returns f.Found with every segment that compaction replaced marked DeleteStarted.
// The snapshot may predate the replacement, so the decision uses only the objects (CMP-K7).
//
// A complete rewrite is valid whether or not it was committed, because the cleaner installs
// rewrites in offset order. It contains every segment that it overlapped when it was planned. An
// older rewrite that overlaps it was therefore either replaced or abandoned.
func retireReplaced(f RebuildFacts) []Found {
	found := slices.Clone(f.Found)
	var newestFirst []*Found
	for i, s := range found {
		if s.Segment.Partition == f.Partition && s.Segment.Gen == f.Gen && s.Segment.Base < s.Segment.End {
			newestFirst = append(newestFirst, &found[i])
		}
	}
	slices.SortStableFunc(newestFirst, func(a, b *Found) int {
		return cmp.Or(cmp.Compare(b.Segment.CopierEpoch, a.Segment.CopierEpoch), cmp.Compare(b.Segment.Generation, a.Segment.Generation),
			b.Segment.CreatedAt.Compare(a.Segment.CreatedAt)) // a repair keeps the generation
	})
	var rewritten []Range // disjoint, in offset order
	for _, s := range newestFirst {
		seg := s.Segment
		i, _ := slices.BinarySearchFunc(rewritten, seg.Base+1, func(r Range, o tiers.Offset) int { return cmp.Compare(r.End, o) })
		overlaps := i < len(rewritten) && rewritten[i].From < seg.End
		switch {
		case overlaps && (seg.Generation > 0 || rewritten[i].From <= seg.Base && seg.End <= rewritten[i].End):
			s.Row = tiers.DeleteStarted
		case seg.Generation > 0 && verdict(f, *s) == Keep:
			rewritten = slices.Insert(rewritten, i, Range{seg.Base, seg.End})
		}
	}
	return found
}
