package opentxn

// A segment that is indexed after a gap does not know the transactions that were open there, so its index lacks their
// aborts. The gap can be filled later. No index therefore proves that a transaction without a recorded outcome was
// committed, and readers follow it to its marker (R26). Only recoveries, repairs and unclean elections leave such
// transactions.

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/local"
)

// UndecidedError means that the outcome of a transaction is unknown. The records before it can still be read.
type UndecidedError struct {
	Err  error
	From tiers.Offset
}

func (e UndecidedError) Error() string { return e.Err.Error() }
func (e UndecidedError) Unwrap() error { return e.Err }

// lead is a transaction whose marker is not below from.
type lead struct {
	transaction
	epoch int16 // of its batches
	from  tiers.Offset
}

// leads returns the transactions that begin below end, and that n leaves open without an outcome, oldest first.
func (l Log) leads(ctx context.Context, n Named, end tiers.Offset) (out []lead, _ error) {
	diverged := n.Served < n.Segment.End // its snapshot is of a discarded end
	if diverged && !local.HasTransactions(n.Snapshot) || !diverged && !local.HasOpen(n.Snapshot, end) {
		return nil, nil
	}
	var writers map[int64]bool
	if l.Writers != nil {
		if writers = l.Writers(); len(writers) == 0 {
			return nil, nil
		}
	}
	if diverged {
		open, err := l.openAtServedEnd(ctx, n)
		if err != nil {
			return nil, err
		}
		for producer, t := range open {
			if t.end > n.From {
				out = append(out, lead{transaction{producer, t.first.BaseOffset}, t.first.ProducerEpoch, n.Served})
			}
		}
	} else {
		state := l.judged(n.Segment, n.Snapshot)
		for _, p := range state.Undecided() {
			t := transaction{p.ID, p.OpenFrom}
			out = append(out, lead{t, p.Epoch, max(n.Served, state.openUntil[t])})
		}
	}
	slices.SortFunc(out, func(a, b lead) int { return cmp.Compare(a.first, b.first) })
	unread := func(t lead) bool { return t.first >= end || writers != nil && !writers[t.producer] }
	return slices.DeleteFunc(out, unread), nil
}

// openAtServedEnd returns the transactions that have records in the served part of n and no marker there.
// If that part is damaged, a read relies on the indexes, so that its intact batches are still served.
func (l Log) openAtServedEnd(ctx context.Context, n Named) (Unended, error) {
	key, from := scanKey{segment: n.Segment.ID, lead: lead{from: n.Served}}, n.From
	if l.Scans != nil { // one scan serves all reads
		from = max(n.Segment.Base, l.Truth.Start)
	}
	done := l.resume(key, from)
	err := l.Scan(ctx, local.Range{From: done.next, To: n.Served}, func(b batch.Batch) error {
		done.open.Add(b.Header)
		done.next = b.Next()
		return nil
	})
	l.save(key, done)
	if !l.Removing && fault.InObject(err) {
		return nil, nil
	}
	return done.open, err
}

// follow reports whether a transaction that a segment leaves open is aborted, and if so, where it ends.
func (l Log) follow(ctx context.Context, seg tiers.SegmentID, t lead) (last tiers.Offset, aborted bool, _ error) {
	key, wanted := scanKey{seg, t}, ending{t.producer, t.epoch, math.MaxInt64}
	at := l.resume(key, t.from).next
	defer func() { l.save(key, scanned{next: at}) }()
	for {
		p, uploaded := l.Find(at)
		if uploaded {
			open, err := l.stillOpen(ctx, p, t.producer, at)
			if err != nil || open.decided {
				return open.last, open.aborted, err
			}
			if open.until > at {
				at = open.until
				continue
			}
		} else {
			p.End = math.MaxInt64
		}
		met, stop, err := l.search(ctx, wanted, local.Range{From: at, To: p.End})
		at = stop
		switch {
		case err != nil:
			return 0, false, err
		case met == metLoss:
			return stop - 1, true, nil
		case met != metNothing:
			return stop, met == metAbort, nil
		case !uploaded:
			return stop - 1, l.Abandoned(t.first, stop), nil
		case 0 < l.ScanEnd && l.ScanEnd < p.End:
			return 0, false, tiers.E(tiers.NotLeader, "read", "",
				"the marker of the transaction at offset %d is not known to be committed yet", t.first)
		}
		at = p.End
	}
}

// recorded is what a later snapshot shows about a transaction.
type recorded struct {
	until            tiers.Offset // it has no marker below this offset
	decided, aborted bool
	last             tiers.Offset // if it is aborted
}

// stillOpen asks the snapshot of a piece about the transaction that a producer has open at an offset of that piece.
// The answer saves a scan, and may be an outcome whose marker is lost.
func (l Log) stillOpen(ctx context.Context, p remoteindex.Piece, producer int64, at tiers.Offset) (recorded, error) {
	meta, err := l.Meta(ctx, p.Segment)
	if fault.InObject(err) || err == nil && p.End < p.Segment.End {
		return recorded{}, nil
	}
	if err != nil {
		return recorded{}, err
	}
	state := l.judged(meta.Segment, meta.Producers)
	s, _ := state.State(producer)
	if s.OpenFrom == tiers.NoOffset || s.OpenFrom >= at {
		return recorded{}, nil
	}
	aborts, err := l.named(ctx, Named{Segment: meta.Segment, Served: p.End, Snapshot: meta.Producers}, at)
	if i := slices.IndexFunc(aborts, func(a local.AbortedTxn) bool { return a.ProducerID == producer }); i >= 0 {
		return recorded{decided: true, aborted: true, last: aborts[i].Last}, nil
	}
	return recorded{until: max(p.End, state.openUntil[transaction{producer, s.OpenFrom}]), decided: s.Committed}, err
}
