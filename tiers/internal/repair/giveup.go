package repair

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/upload"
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

// unreadable writes batches with a wrong checksum for lost offsets. Unlike valid empty ones, they keep the range
// reported as damage, so that another copy can still restore it.
func unreadable(lineage tiers.Lineage, lost local.Range, write func([]byte) error) error {
	for _, gap := range upload.SplitGap(lineage, lost.From, lost.To) {
		b := gap.Batch()
		b[len(b)-5] ^= 1 // in the base sequence, which only the checksum covers
		if err := write(b); err != nil {
			return err
		}
	}
	return nil
}

// DropGivenUp replaces the records of the given ranges by empty batches, in the closed local segment that has
// offset at. Other offsets that the segment has lost remain unreadable, and swap is told whether there are any.
// It returns that damage.
func DropGivenUp(
	ctx context.Context, v *view.View, at tiers.Offset, ranges []local.Range, id tiers.SegmentID,
	swap func(_ *local.Cleaned, damaged bool) error,
) (damage []Damage, err error) {
	r := localRecords(v.Files, at, v.LocalLineage)
	r.givenUp = ranges
	damage, found, err := r.inspect(ctx)
	if err != nil || !slices.ContainsFunc(found.lost, r.givenUp.covers) {
		return damage, err
	}
	damage = slices.DeleteFunc(damage, func(d Damage) bool {
		return r.givenUp.covers(local.Range{From: d.From, To: d.End})
	})
	return damage, r.rewrite(ctx, v, id, found, func(c *local.Cleaned, _ *local.SegmentFiles) error {
		return swap(c, len(damage) > 0)
	})
}

// CopyFrom passes to swap the part of a closed local segment that begins with the batch at an offset. Offsets that
// the segment has lost there remain unreadable.
func CopyFrom(
	ctx context.Context, v *view.View, from tiers.Offset, id tiers.SegmentID, swap func(*local.Cleaned) error,
) error {
	r := localRecords(v.Files, from, v.LocalLineage)
	r.givenUp, r.skipped, r.offsets.From = givenUp{}, from-r.offsets.From, from
	r.aborted = slices.DeleteFunc(r.aborted, func(a local.AbortedTxn) bool { return a.Last < from })
	found, err := r.salvage(ctx, nil)
	if err != nil {
		return err
	}
	return r.rewrite(ctx, v, id, found, func(c *local.Cleaned, _ *local.SegmentFiles) error { return swap(c) })
}

// MayHaveTransactions reports whether the local log has a transactional batch below end, or cannot be read up to there.
func MayHaveTransactions(files *view.Files, end tiers.Offset) bool {
	for at := files.Start(); at < end; {
		records, err := files.Read(at, end, pageBytes, true, nil)
		if err != nil || len(records) == 0 {
			return err != nil
		}
		from := at
		for h := range (Page{Records: records}).batches {
			if h.Transactional() || h.Control() {
				return true
			}
			at = h.Next()
		}
		if at == from {
			return true
		}
	}
	return false
}
