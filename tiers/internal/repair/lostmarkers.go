package repair

// A segment that has lost its transaction index gets a new one from the copies of its records. Those have no entry for
// a transaction whose marker is in none of them, so consumers would take its records for committed ones.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// restoreAborts adds to r, which replaces row, an abort for each transaction that may have had one in the lost offsets.
func (p *Pass) restoreAborts(
	ctx context.Context, v *view.View, row tiers.RemoteSegment, r *segmentRecords, found salvaged,
) error {
	for _, lost := range found.lost {
		snapshot, err := p.snapshotBefore(ctx, v.Without(row.ID), lost.From)
		if err != nil {
			return err
		}
		if snapshot == nil && lost.From > v.LogStart {
			before := tiers.RemoteSegment{End: lost.From, Epochs: plan.SegmentLineage(v.Lineage, lost.From-1, lost.From)}
			snapshot = producersOnDisks(ctx, append([]Source{Disk(v)}, p.Replicas...), before)
		}
		if snapshot == nil { // that does not show that no transaction is open
			snapshot, err = r.replayedUpTo(ctx, lost.From)
		}
		if err != nil {
			return err
		}
		producers, err := local.LoadProducers(v.Place, snapshot, time.Time{})
		if err != nil {
			return err
		}
		known := slices.Concat(r.aborted, found.aborted)
		r.aborted = abortsIn(lost, producers.Undecided(), local.AbortedLater(snapshot), known)
	}
	r.indexed = true // no batch is left, or the other copies have supplied the index
	return nil
}

// replayedUpTo returns the producer snapshot that the batches of r show at an offset.
func (r segmentRecords) replayedUpTo(ctx context.Context, end tiers.Offset) ([]byte, error) {
	empty, _ := local.LoadProducers("", nil, time.Time{}) // an empty state cannot fail
	t := &replay{Producers: empty, decoder: batch.NewDecoder(0), next: r.offsets.From}
	_, err := r.salvage(ctx, func(b []byte) error {
		if t.next >= end {
			return errReplayed
		}
		return t.add(b)
	})
	if err != nil && !errors.Is(err, errReplayed) {
		return nil, err
	}
	return t.Snapshot(), nil
}

// abortsIn adds to the known aborts those that belong in a lost range. A transaction with a recorded abort gets its
// marker back, and an undecided one gets the first free offset.
func abortsIn(
	lost local.Range, undecided []local.ProducerState, recorded, known []local.AbortedTxn,
) []local.AbortedTxn {
	isKnown := func(producer int64, first tiers.Offset) bool {
		return slices.ContainsFunc(known, func(a local.AbortedTxn) bool {
			return a.ProducerID == producer && a.First <= first && first < a.Last
		})
	}
	for _, a := range abortedWithin(recorded, lost) {
		if !isKnown(a.ProducerID, a.First) {
			known = append(known, a)
		}
	}
	for _, open := range undecided {
		for slices.ContainsFunc(known, func(a local.AbortedTxn) bool { return a.Last == lost.From }) {
			lost.From++
		}
		if lost.From < lost.To && !isKnown(open.ID, open.OpenFrom) {
			known = append(known, local.AbortedTxn{ProducerID: open.ID, First: open.OpenFrom, Last: lost.From})
		}
	}
	slices.SortFunc(known, func(a, b local.AbortedTxn) int { return cmp.Compare(a.Last, b.Last) })
	return slices.Compact(known)
}
