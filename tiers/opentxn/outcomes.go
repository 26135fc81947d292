package opentxn

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Aborts returns what some entries of the transaction index or the snapshot of seg show in this log, in which the
// segment ends at served. One whose marker is discarded ends before the discarded offsets, and has no LastStable.
func (l Log) Aborts(
	ctx context.Context, seg tiers.RemoteSegment, served tiers.Offset, named []local.AbortedTxn,
) (out []local.AbortedTxn, _ error) {
	for _, t := range named {
		if t.Last < served {
			out = append(out, t)
			continue
		}
		if t.First >= served {
			continue
		}
		markers := plan.MarkersAfter(seg, l.Lineage, l.Find)
		if markers.Overruled {
			committed, err := l.isCommitted(ctx, t, local.Range{From: served, To: markers.DiscardedFrom})
			if err != nil {
				return nil, err
			}
			if committed {
				continue
			}
		}
		if served < seg.End {
			markers.DiscardedFrom = served
		}
		t.Last, t.LastStable = min(t.Last, markers.DiscardedFrom-1), 0
		out = append(out, t)
	}
	return out, nil
}

// isCommitted reports whether the log has a commit among some offsets, in place of the abort of t.
func (l Log) isCommitted(ctx context.Context, t local.AbortedTxn, offsets local.Range) (bool, error) {
	if l.isIndexed(ctx, t) { // as nearly always, which saves reading the records
		return false, nil
	}
	_, commit, err := l.firstMarker(ctx, local.Outcome{ProducerID: t.ProducerID, Marker: t.Last}, offsets)
	return commit, err
}

// isIndexed reports whether the segment that serves the offset of t's marker is known to have aborted t there.
func (l Log) isIndexed(ctx context.Context, t local.AbortedTxn) bool {
	p, ok := l.Find(t.Last)
	if !ok || !p.Segment.HasAborted {
		return false
	}
	meta, err := l.Meta(ctx, p.Segment)
	if err != nil {
		return false
	}
	index, _ := local.DecodeTxnIndex(meta.TxnIndex) // a corrupt one shows nothing
	return slices.ContainsFunc(index, func(a local.AbortedTxn) bool {
		return a.ProducerID == t.ProducerID && a.First == t.First && a.Last == t.Last
	})
}

var errFound = errors.New("the search has ended")

// firstMarker finds the first marker of o's producer among some offsets. It stops at any that are missing or given up,
// and where compaction has removed o's own marker.
func (l Log) firstMarker(ctx context.Context, o local.Outcome, offsets local.Range) (found, commit bool, err error) {
	next := offsets.From
	err = l.Scan(ctx, offsets, func(b batch.Batch) error {
		switch {
		case b.Count == 0 && b.MaxTimestamp < 0, next <= o.Marker && o.Marker < b.BaseOffset:
			return errFound
		case !b.Control() || b.ProducerID != o.ProducerID:
			next = b.Next()
			return nil
		}
		found = true
		return errors.Join(errFound, batch.NewDecoder(0).Records(b.Bytes, func(r batch.Record) bool {
			commit = len(r.Key) == 4 && r.Key[3] == 1
			return false
		}))
	})
	if err == nil || errors.Is(err, errFound) || fault.InObject(err) {
		return found, commit, nil
	}
	return false, false, err
}

// Recorded returns the producer snapshot of seg without the outcomes whose markers may be discarded.
func (l Log) Recorded(seg tiers.RemoteSegment, snapshot []byte) []byte {
	return l.recorded(seg, snapshot, math.MaxInt64, nil)
}

// Rewritten is Recorded for an intact log, whose markers it reads to keep the outcomes that still hold. A recovery
// needs them, and so does a consumer of a replica that began its log inside an aborted transaction.
func (l Log) Rewritten(ctx context.Context, seg tiers.RemoteSegment, snapshot []byte) ([]byte, error) {
	confirmed := map[int64]bool{}
	if markers := plan.MarkersAfter(seg, l.Lineage, l.Find); markers.Overruled {
		for _, o := range load(snapshot).Outcomes() {
			found, commit, err := l.firstMarker(ctx, o, local.Range{From: seg.End, To: markers.DiscardedFrom})
			if err != nil {
				return nil, err
			}
			confirmed[o.ProducerID] = found && commit == o.Commit
		}
	}
	return l.recorded(seg, snapshot, math.MaxInt64, confirmed), nil
}

// recorded is Recorded for a caller that needs to know only whether a marker lies below limit. A commit that is
// discarded from there on still shows that none does. confirmed has the producers whose markers were read.
func (l Log) recorded(seg tiers.RemoteSegment, snapshot []byte, limit tiers.Offset, confirmed map[int64]bool) []byte {
	markers := plan.MarkersAfter(seg, l.Lineage, l.Find)
	from := markers.DiscardedFrom
	if from == math.MaxInt64 {
		return snapshot
	}
	producers := load(snapshot)
	changed := undecide(producers, func(o local.Outcome) bool {
		switch {
		case !o.Commit && l.isGivenUp(min(o.Marker, from)):
			return false
		case o.Marker < from:
			return markers.Overruled && !confirmed[o.ProducerID]
		}
		return !o.Commit || from < limit && !markers.Repeated
	})
	if !changed {
		return snapshot
	}
	return producers.Snapshot()
}

// isGivenUp reports whether an offset is in a segment without records, such as an accepted loss. Up to release 0.6.0,
// that got no marker for an abort that a snapshot records, so only the snapshot hides those records.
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
