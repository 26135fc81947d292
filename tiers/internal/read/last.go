package read

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
)

// EachBatch visits the data batches with offsets in [from, end) that a consumer sees. Records below
// from may be among them.
func (rd *Reader) EachBatch(
	ctx context.Context, from, end tiers.Offset, iso Isolation, visit func(batch.Batch) error,
) error {
	for piece := FirstPiece; from < end; piece = min(4*piece, scanBytes) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		res, err := rd.Read(ctx, Request{
			From: from, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch,
			MaxBytes: piece, MinOne: true, Isolation: iso,
		})
		if start := rd.Latest().LogStart; tiers.KindOf(err) == tiers.OffsetOutOfRange && start > from {
			from = start
			continue
		}
		if err != nil || len(res.Records) == 0 {
			return err
		}
		for b, err := range batch.Split(res.Records) {
			if err == nil && b.BaseOffset < end && !b.Control() && !hidden(b.Header, res.Aborted) {
				err = visit(b)
			}
			if err != nil {
				return err
			}
			from = b.Next()
		}
	}
	return nil
}

const (
	// lastStep is how many records StartOfLast looks for at a time, which bounds its memory.
	lastStep = 100_000
	// lastSlack is how many records beyond those it reads before it narrows its search.
	lastSlack = 1000
)

var errTooMany = errors.New("the range has many more records than are wanted")

// StartOfLast returns the offset of the first of the last n committed records, or of the first record
// if there are fewer. It returns the last stable offset if there is none.
//
// Compaction and transactions leave offsets without records. The search therefore moves backwards in
// ranges that double, and bisects a range that has far too many records.
func (rd *Reader) StartOfLast(ctx context.Context, v *view.View, n int) (tiers.Offset, error) {
	start, end := v.LastStable, v.LastStable
	for width, widen := tiers.Offset(min(n, lastStep)), true; n > 0 && end > v.LogStart; {
		from := end - min(width, end-v.LogStart)
		offsets, err := rd.recordOffsets(ctx, from, end, min(n, lastStep))
		switch {
		case errors.Is(err, errTooMany):
			width, widen = (end-from)/2, false
			continue
		case err != nil:
			return 0, err
		case len(offsets) > 0:
			start = offsets[max(0, len(offsets)-n)]
		}
		if n, end = n-len(offsets), from; widen {
			width = 2 * min(width, end)
		}
	}
	return start, nil
}

// recordOffsets returns the offsets of the committed records in [from, end), of which n are wanted.
func (rd *Reader) recordOffsets(ctx context.Context, from, end tiers.Offset, n int) (offsets []tiers.Offset, err error) {
	decoder := batch.NewDecoder(maxDecompressed)
	err = rd.EachBatch(ctx, from, end, ReadCommitted, func(b batch.Batch) error {
		if b.Count > b.LastOffsetDelta { // no record is missing
			for o := max(from, b.BaseOffset); o < min(end, b.Next()); o++ {
				offsets = append(offsets, o)
			}
		} else if err := decoder.Records(b.Bytes, func(r batch.Record) bool {
			if from <= r.Offset && r.Offset < end {
				offsets = append(offsets, r.Offset)
			}
			return true
		}); err != nil {
			return err
		}
		if len(offsets)-n > lastSlack && b.Next() < end {
			return errTooMany
		}
		return nil
	})
	return offsets, err
}
