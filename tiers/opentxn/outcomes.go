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
	Served   tiers.Offset       // where its records end in this log
	Index    []local.AbortedTxn // entries of its transaction index
	Snapshot []byte             // its producer snapshot, or nil
}

// Aborts returns what those aborts show in this log about the transactions that begin below end. One whose marker is
// discarded ends before the discarded offsets, and has no LastStable.
//
// If a recovery has made the snapshot, it lacks outcomes, and the index of the segment with the marker may lack the
// abort too, because a gap lay between them. The segment that has filled that gap then has the only record of it.
func (l Log) Aborts(ctx context.Context, n Named, end tiers.Offset) ([]local.AbortedTxn, error) {
	out, err := l.named(ctx, n, end)
	if err != nil {
		return nil, err
	}
	for before := min(end, n.Served); n.Served == n.Segment.End && local.HasUndecided(n.Snapshot, before); {
		next, ok := l.Find(n.Served)
		if !ok {
			break
		}
		meta, err := l.Meta(ctx, next.Segment)
		if fault.InObject(err) { // the lookup of its index deals with that
			break
		}
		if err != nil {
			return nil, err
		}
		n = Named{Segment: meta.Segment, Served: next.End, Snapshot: meta.Producers}
		later, err := l.named(ctx, n, before)
		if err != nil {
			return nil, err
		}
		out = append(out, later...)
	}
	return out, nil
}

// named is Aborts for one segment alone.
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
	offsets := local.Range{From: from, To: verdict.OlderEnd}
	if verdict.Discarded {
		met, err := l.search(ctx, t.ProducerID, offsets, math.MaxInt64)
		return met == metCommit, err
	}
	if offsets.To <= t.Last || l.Sealed && l.Truth.Lineage.EpochFor(t.Last) == l.Truth.Lineage.Last() {
		return false, nil
	}
	// The marker's epoch is not recorded. It is nearly always in its place, which one read shows.
	met, err := l.search(ctx, t.ProducerID, local.Range{From: t.Last, To: offsets.To}, t.Last)
	if met == metCommit || met == metLater {
		met, err = l.search(ctx, t.ProducerID, offsets, t.Last)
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
	metAbort           // or an accepted loss, which counts as one
	metCommit
	metLater // a batch after the last offset
)

var errFound = errors.New("the search has ended")

// search looks among some offsets for a producer's first marker up to last.
func (l Log) search(
	ctx context.Context, producer int64, offsets local.Range, last tiers.Offset,
) (met finding, _ error) {
	if offsets.From >= offsets.To {
		return metNothing, nil
	}
	err := l.Scan(ctx, offsets, func(b batch.Batch) error {
		switch {
		case b.BaseOffset > last:
			met = metLater
		case b.IsGap():
			met = metAbort
		case !b.Control() || b.ProducerID != producer:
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
		return met, nil
	}
	return metNothing, err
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
