package repair

// A segment that has lost its transaction index gets a new one from the indexes of its other copies. They have no entry
// for a transaction whose marker is in no copy, so consumers would take its records for committed ones.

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
	"github.com/strandline-io/strandline/tiers/opentxn"
	"github.com/strandline-io/strandline/tiers/plan"
)

// restoreAborts adds to r, which replaces row, an abort for each transaction that may have had one in the lost offsets.
// It returns what can then be salvaged.
func (p *Pass) restoreAborts(
	ctx context.Context, v *view.View, row tiers.RemoteSegment, r *segmentRecords, found salvaged,
) (salvaged, error) {
	if !r.indexed && r.size > 0 { // no other copy has an index, so the markers that are left must supply one
		state, err := p.openTxns(v.Without(row.ID)).ProducersAt(ctx, r.offsets.From)
		if err == nil {
			err = r.replay(ctx, state, r.offsets)
		}
		if err != nil {
			return found, err
		}
		r.aborted = abortedWithin(state.Aborted, r.offsets)
	}
	r.indexed = true
	for _, lost := range found.lost {
		state, err := p.producersIn(ctx, v.Without(row.ID), *r, lost.From)
		if err != nil {
			return found, err
		}
		// Those that began in earlier segments get the free offsets first, because the others can do without a marker.
		unknown := state.Unknown(lost.To)
		slices.SortFunc(unknown, func(a, b local.ProducerState) int { return cmp.Compare(a.OpenFrom, b.OpenFrom) })
		var left []local.ProducerState
		known := slices.Concat(r.aborted, found.aborted)
		r.aborted, left = abortsIn(lost, unknown, local.AbortedLater(state.Snapshot()), known)
		switch {
		case lost == r.offsets && (len(left) > 0 || state.Partial):
			r.aborted, r.unmarked = nil, true
		case len(left) == 0:
		case left[0].OpenFrom < r.offsets.From:
			return found, tiers.E(tiers.Conflict, "accept loss", v.Place, "offsets [%d,%d) are too few for the markers of the "+
				"transactions that may have ended there: stop the other replicas and repeat this command, which gives up "+
				"offsets [%d,%d), or delete the records below offset %d with `strandline topic trim`",
				lost.From, lost.To, r.offsets.From, r.offsets.To, lost.To)
		default:
			for _, open := range left {
				r.withdrawn = append(r.withdrawn, local.AbortedTxn{ProducerID: open.ID, First: open.OpenFrom, Last: lost.From})
			}
		}
	}
	if len(r.withdrawn) == 0 {
		return found, nil
	}
	return r.salvage(ctx, nil)
}

// withdraws reports whether a batch is given up with its transaction.
func (r segmentRecords) withdraws(h batch.Header) bool {
	return slices.ContainsFunc(r.withdrawn, func(t local.AbortedTxn) bool {
		return t.ProducerID == h.ProducerID && t.First <= h.BaseOffset && h.BaseOffset < t.Last
	})
}

// producersIn returns the producer state at an offset of r, with the outcomes that the segments of v have recorded.
func (p *Pass) producersIn(
	ctx context.Context, v *view.View, r segmentRecords, at tiers.Offset,
) (*opentxn.State, error) {
	log, from := p.openTxns(v), r.offsets.From
	if _, covered := log.Find(at - 1); covered {
		from = at
	} else if piece, covered := log.Find(from - 1); covered && piece.End <= at {
		from = piece.End // it can overlap r
	}
	state, err := log.ProducersAt(ctx, from)
	if err == nil && state.Damage != nil && from > r.offsets.From { // r may have those records
		from = r.offsets.From
		state, err = log.ProducersAt(ctx, from)
	}
	if err != nil || from == at && state.Len() > 0 && !state.Partial {
		return state, err
	}
	var snapshot []byte
	if at > v.LogStart {
		before := tiers.RemoteSegment{End: at, Epochs: plan.SegmentLineage(v.Lineage, at-1, at)}
		snapshot = producersOnDisks(ctx, append([]Source{Disk(v)}, p.Replicas...), before)
	}
	if snapshot == nil { // that does not show that no transaction is open
		return state, r.replay(ctx, state, local.Range{From: from, To: at})
	}
	earlier := state.Outcomes()
	state.Partial = false
	if state.Producers, err = local.LoadProducers(v.Place, snapshot, time.Time{}); err == nil {
		state.Decide(slices.DeleteFunc(earlier, func(o local.Outcome) bool { return o.Marker < at }))
	}
	return state, err
}

// replay applies some offsets of r to the state before them.
func (r segmentRecords) replay(ctx context.Context, state *opentxn.State, offsets local.Range) error {
	if offsets.From >= offsets.To {
		return nil
	}
	_, err := r.salvage(ctx, func(b []byte) error {
		switch h, _ := batch.Parse(b); {
		case h.BaseOffset >= offsets.To:
			return errReplayed
		case h.Next() <= offsets.From:
			return nil
		default:
			return state.Add(h, b)
		}
	})
	if errors.Is(err, errReplayed) {
		return nil
	}
	return err
}

// abortsIn adds to the known aborts those that belong in a lost range. A transaction with a recorded abort gets its
// marker back, and an undecided one gets the first free offset. left has those for which none remains.
func abortsIn(
	lost local.Range, undecided []local.ProducerState, recorded, known []local.AbortedTxn,
) (all []local.AbortedTxn, left []local.ProducerState) {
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
		switch {
		case isKnown(open.ID, open.OpenFrom):
		case lost.From < lost.To:
			known = append(known, local.AbortedTxn{ProducerID: open.ID, First: open.OpenFrom, Last: lost.From})
		default:
			left = append(left, open)
		}
	}
	slices.SortFunc(known, func(a, b local.AbortedTxn) int { return cmp.Compare(a.Last, b.Last) })
	return slices.Compact(known), left
}
