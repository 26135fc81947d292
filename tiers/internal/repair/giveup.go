package repair

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// givenUp has the ranges of a replica's log whose loss was accepted while another replica led.
type givenUp []local.Range

// covers reports whether r lies within one of the ranges.
func (g givenUp) covers(r local.Range) bool {
	return slices.ContainsFunc(g, func(l local.Range) bool { return l.From <= r.From && r.To <= l.To })
}

// drops reports whether a batch must be replaced. A transaction's marker stays, because it has no data
// and decides about records outside of the ranges.
func (g givenUp) drops(h batch.Header) bool {
	return h.Size() > batch.HeaderSize && !h.Control() && g.covers(local.Range{From: h.BaseOffset, To: h.Next()})
}

// FirstGivenUp returns the first offset in r at which the local log still has records, or NoOffset. If the
// log cannot be read up to there, it returns the offset at which that failed.
func FirstGivenUp(files *view.Files, r local.Range) (at tiers.Offset, intact bool) {
	for at = max(r.From, files.Start()); at < r.To; {
		records, err := files.Read(at, r.To, pageBytes, true, nil)
		if err == nil && len(records) == 0 {
			break
		}
		from := at
		for h := range (Page{Records: records}).batches {
			if (givenUp{r}).drops(h) {
				return h.BaseOffset, true
			}
			at = h.Next()
		}
		if at == from {
			return at, false
		}
	}
	return tiers.NoOffset, true
}

// DropGivenUp replaces the records of the given ranges by empty batches, in the closed local segment that has
// offset at. It changes nothing if the segment has lost other offsets too, because another copy may still
// restore those, and returns its damage instead.
func DropGivenUp(
	ctx context.Context, v *view.View, at tiers.Offset, ranges []local.Range, id tiers.SegmentID,
	swap func(*local.Cleaned) error,
) (damage []Damage, err error) {
	r := localRecords(v.Files, at, v.LocalLineage)
	r.givenUp = ranges
	damage, found, err := r.inspect(ctx)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(found.lost, func(l local.Range) bool { return !r.givenUp.covers(l) }) {
		return damage, nil
	}
	return nil, r.rewrite(ctx, v, id, found, func(c *local.Cleaned, _ *local.SegmentFiles) error { return swap(c) })
}
