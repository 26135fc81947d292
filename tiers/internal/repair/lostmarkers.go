package repair

// A segment that has lost its transaction index gets a new one from the indexes of its other copies. They have no entry
// for a transaction whose marker is in no copy, so consumers would take its records for committed ones.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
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
		producers, err := p.producersIn(ctx, v.Without(row.ID), *r, lost)
		if err != nil {
			return err
		}
		known := slices.Concat(r.aborted, found.aborted)
		r.aborted = abortsIn(lost, producers.Undecided(), local.AbortedLater(producers.Snapshot()), known)
	}
	r.indexed = true // no batch is left, or the other copies have supplied the index
	return nil
}

// producersIn returns the producer state before a gap in r, with the outcomes that the segments of v have recorded.
func (p *Pass) producersIn(
	ctx context.Context, v *view.View, r segmentRecords, gap local.Range,
) (*local.Producers, error) {
	at := gap.From
	snapshot, err := p.openTxns(v).BeforeGap(ctx, gap)
	if err != nil {
		return nil, err
	}
	if snapshot != nil {
		return local.LoadProducers(v.Place, snapshot, time.Time{})
	}
	from := r.offsets.From
	if piece, where := v.Index.Find(from-1, v.Whole()); where == remoteindex.Covered && piece.End <= at {
		from = piece.End // it can overlap r
	}
	earlier, err := p.producersBefore(ctx, v, local.Range{From: from, To: gap.To})
	if err != nil {
		return nil, err
	}
	if earlier.Len() == 0 { // its snapshot may be lost
		from = r.offsets.From
	}
	if at > v.LogStart {
		before := tiers.RemoteSegment{End: at, Epochs: plan.SegmentLineage(v.Lineage, at-1, at)}
		snapshot = producersOnDisks(ctx, append([]Source{Disk(v)}, p.Replicas...), before)
	}
	if snapshot == nil { // that does not show that no transaction is open
		return r.replay(ctx, earlier, local.Range{From: from, To: at})
	}
	producers, err := local.LoadProducers(v.Place, snapshot, time.Time{})
	if err == nil {
		producers.Decide(slices.DeleteFunc(earlier.Outcomes(), func(o local.Outcome) bool { return o.Marker < at }))
	}
	return producers, err
}

// replay returns the producer state after some offsets of r, given the state before them.
func (r segmentRecords) replay(
	ctx context.Context, before *local.Producers, offsets local.Range,
) (*local.Producers, error) {
	t := &replay{Producers: before, decoder: batch.NewDecoder(0), next: offsets.From}
	_, err := r.salvage(ctx, func(b []byte) error {
		switch h, _ := batch.Parse(b); {
		case t.next >= offsets.To:
			return errReplayed
		case h.Next() <= offsets.From:
			return nil
		}
		return t.add(b)
	})
	if err != nil && !errors.Is(err, errReplayed) {
		return nil, err
	}
	return t.Producers, nil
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
