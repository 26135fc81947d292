package opentxn

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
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
func (l Log) Aborts(ctx context.Context, n Named, end tiers.Offset) (out []local.AbortedTxn, _ error) {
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
		committed, err := l.commitsIn(ctx, t.ProducerID, local.Range{From: n.Served, To: verdict.OlderEnd})
		switch {
		case err != nil:
			return nil, err
		case committed:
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

var errFound = errors.New("the search has ended")

// commitsIn reports whether a producer's first marker among some offsets is a commit. It looks only as far as their
// records are readable.
func (l Log) commitsIn(ctx context.Context, producer int64, offsets local.Range) (commit bool, _ error) {
	if offsets.From >= offsets.To {
		return false, nil
	}
	err := l.Scan(ctx, offsets, func(b batch.Batch) error {
		switch {
		case b.Count == 0 && b.MaxTimestamp < 0: // an accepted loss
			return errFound
		case !b.Control() || b.ProducerID != producer:
			return nil
		}
		return errors.Join(errFound, batch.NewDecoder(0).Records(b.Bytes, func(r batch.Record) bool {
			commit = len(r.Key) == 4 && r.Key[3] == 1
			return false
		}))
	})
	damaged := errors.Is(err, remote.ErrNotFound) || errors.Is(err, remote.ErrChecksum) ||
		tiers.KindOf(err) == tiers.CorruptMessage
	if damaged || errors.Is(err, errFound) {
		return commit, nil
	}
	return false, err
}

// Recorded returns the producer snapshot of seg without the outcomes whose markers are discarded.
func (l Log) Recorded(seg tiers.RemoteSegment, snapshot []byte) []byte {
	return l.recorded(seg, snapshot, math.MaxInt64)
}

// recorded is Recorded for the transactions whose markers may lie below limit. It keeps a commit that was discarded
// only from there on, since the marker that has replaced it is no earlier.
func (l Log) recorded(seg tiers.RemoteSegment, snapshot []byte, limit tiers.Offset) []byte {
	producers := load(snapshot)
	changed := undecide(producers, func(o local.Outcome) bool {
		verdict := plan.JudgeMarker(markerOf(producers, o), seg, l.Truth, l.Find)
		if o.Commit {
			return verdict.Discarded && verdict.From < limit && !verdict.Repeated
		}
		return verdict.Discarded && !l.isGivenUp(verdict.From)
	})
	if !changed {
		return snapshot
	}
	return producers.Snapshot()
}

// isGivenUp reports whether an offset is in a segment without records, such as an accepted loss. Releases up to 0.6.0
// wrote no marker there for an abort that a snapshot records, so only the snapshot hides those records.
func (l Log) isGivenUp(o tiers.Offset) bool {
	p, ok := l.Find(o)
	return ok && p.Segment.MaxTimestamp < 0
}

// load returns the state in a snapshot, or an empty one if that is corrupt.
func load(snapshot []byte) *local.Producers {
	p, err := local.LoadProducers("", snapshot, time.Time{})
	if err != nil {
		return load(nil)
	}
	return p
}

// undecide removes the selected outcomes, and reports whether there were any.
func undecide(p *local.Producers, selected func(local.Outcome) bool) bool {
	outcomes := slices.DeleteFunc(p.Outcomes(), func(o local.Outcome) bool { return !selected(o) })
	p.Undecide(outcomes)
	return len(outcomes) > 0
}
