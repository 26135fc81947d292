package opentxn

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Named is what a segment names as aborted.
type Named struct {
	Segment  tiers.RemoteSegment
	From     tiers.Offset       // the first of its offsets that the caller reads
	Served   tiers.Offset       // where its records end in this log
	Index    []local.AbortedTxn // entries of its transaction index
	Snapshot []byte             // its producer snapshot, or nil
}

// Aborts returns what those aborts show in this log about the transactions that begin below end. One whose marker is
// discarded ends before the discarded offsets, and has no LastStable.
//
// It adds the aborts of the transactions that the snapshot leaves without an outcome. If the log cannot show how one
// has ended, the error is an UndecidedError.
func (l Log) Aborts(ctx context.Context, n Named, end tiers.Offset) ([]local.AbortedTxn, error) {
	out, err := l.named(ctx, n, end)
	if err != nil {
		return nil, err
	}
	leads, err := l.leads(ctx, n, end)
	if err != nil {
		return nil, err
	}
	for _, t := range leads {
		if slices.ContainsFunc(out, func(a local.AbortedTxn) bool {
			return a.ProducerID == t.producer && a.First <= t.first && a.Last >= n.Served-1
		}) {
			continue
		}
		last, aborted, err := l.follow(ctx, n.Segment.ID, t)
		if err != nil {
			return nil, UndecidedError{err, t.first}
		}
		if aborted {
			out = append(out, local.AbortedTxn{ProducerID: t.producer, First: t.first, Last: last})
		}
	}
	return out, nil
}

// named is Aborts for those that the segment itself names.
func (l Log) named(ctx context.Context, n Named, end tiers.Offset) (out []local.AbortedTxn, _ error) {
	var producers *local.Producers
	var outcomes []local.Outcome
	later := local.AbortedLater(n.Snapshot)
	if len(later) > 0 {
		producers = load(n.Snapshot)
		outcomes = producers.Outcomes()
	}
	for _, t := range slices.Concat(n.Index, later) {
		if t.First >= min(end, n.Served) {
			continue
		}
		if t.Last < n.Served {
			out = append(out, t)
			continue
		}
		marker := plan.Marker{Offset: t.Last, Epoch: n.Segment.Epochs.EpochFor(t.Last)}
		if i := slices.IndexFunc(outcomes, func(o local.Outcome) bool { return o.Marker == t.Last }); i >= 0 {
			marker = markerOf(producers, outcomes[i])
		}
		verdict := plan.JudgeMarker(marker, n.Segment, l.Truth, l.Find)
		overruled, err := l.isOverruled(ctx, t, n.Served, verdict)
		switch {
		case err != nil:
			return nil, err
		case overruled:
			continue
		case n.Served < n.Segment.End:
			t.Last, t.LastStable = n.Served-1, 0
		case verdict.Discarded:
			t.Last = verdict.From - 1
		}
		out = append(out, t)
	}
	return out, nil
}

func markerOf(p *local.Producers, o local.Outcome) plan.Marker {
	return plan.Marker{Offset: o.Marker, Epoch: p.MarkerEpoch(o)}
}

// isOverruled reports whether an abort must be ignored because of the records from an offset on, which an election may
// have restored. Unreadable ones are an error, because a repair may bring back a commit.
func (l Log) isOverruled(
	ctx context.Context, t local.AbortedTxn, from tiers.Offset, verdict plan.MarkerVerdict,
) (bool, error) {
	offsets, wanted := local.Range{From: from, To: verdict.OlderEnd}, ending{t.ProducerID, math.MaxInt16, math.MaxInt64}
	if verdict.Discarded {
		met, _, err := l.search(ctx, wanted, offsets)
		return met == metCommit, err
	}
	if offsets.To <= t.Last || l.Sealed && l.Truth.Lineage.EpochFor(t.Last) == l.Truth.Lineage.Last() {
		return false, nil
	}
	// The marker's epoch is not recorded. It is nearly always in its place, which one read shows.
	wanted.last = t.Last
	met, _, err := l.search(ctx, wanted, local.Range{From: t.Last, To: offsets.To})
	if met == metCommit || met == metLater {
		met, _, err = l.search(ctx, wanted, offsets)
	}
	if !l.Removing && fault.InObject(err) { // nothing suggests that the marker is discarded
		return false, nil
	}
	// If the marker is absent, either compaction has removed the whole transaction, or the log has another marker later.
	return met == metCommit || met == metLater, err
}

// finding is what ends the search for a marker.
type finding int

const (
	metNothing finding = iota
	metAbort
	metLoss // an accepted one, or records of a later producer epoch; either counts as an abort
	metCommit
	metLater // a batch after the last offset
)

var errFound = errors.New("the search has ended")

// ending is the first marker up to last of a producer whose transaction is at most of the given epoch.
type ending struct {
	producer int64
	epoch    int16
	last     tiers.Offset
}

// search looks for an ending among some offsets. It also returns where it has stopped.
func (l Log) search(ctx context.Context, e ending, offsets local.Range) (met finding, stop tiers.Offset, _ error) {
	if stop = offsets.From; stop >= offsets.To {
		return metNothing, stop, nil
	}
	err := l.Scan(ctx, offsets, func(b batch.Batch) error {
		stop = max(stop, b.BaseOffset)
		switch {
		case b.BaseOffset > e.last:
			met = metLater
		case b.IsGap(), b.ProducerID == e.producer && !b.Control() && b.ProducerEpoch > e.epoch:
			met = metLoss
		case !b.Control() || b.ProducerID != e.producer:
			stop = b.Next()
			return nil
		default:
			commit, err := local.IsCommit(b.Bytes)
			if err != nil {
				return err
			}
			met = metAbort
			if commit {
				met = metCommit
			}
		}
		return errFound
	})
	if errors.Is(err, errFound) {
		return met, stop, nil
	}
	return metNothing, stop, err
}

// Recorded returns the producer snapshot of seg without the outcomes whose markers are discarded.
func (l Log) Recorded(seg tiers.RemoteSegment, snapshot []byte) []byte {
	state := l.judged(seg, snapshot)
	if len(state.Undecided()) == 0 {
		return snapshot
	}
	return state.Snapshot()
}

// judged returns the state in the producer snapshot of seg.
func (l Log) judged(seg tiers.RemoteSegment, snapshot []byte) *State {
	state := &State{Producers: load(snapshot), openUntil: map[transaction]tiers.Offset{}}
	state.undecide(func(o local.Outcome) bool {
		verdict := plan.JudgeMarker(markerOf(state.Producers, o), seg, l.Truth, l.Find)
		if !verdict.Discarded || o.Commit && verdict.Repeated {
			return false
		}
		if o.Commit {
			p, _ := state.State(o.ProducerID)
			state.openUntil[transaction{p.ID, p.OpenFrom}] = verdict.From
		}
		return true
	})
	return state
}
