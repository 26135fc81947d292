package opentxn

// A segment that is indexed after a gap does not know the transactions that were open there, so its index lacks their
// aborts. The gap can be filled later. No index therefore proves that a transaction without a recorded outcome was
// committed, and readers follow it to its marker (R26). Only recoveries, repairs and unclean elections leave such
// transactions.

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"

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
	switch {
	case n.Served < n.Segment.End && local.HasTransactions(n.Snapshot): // the snapshot is of a discarded end
		open, err := l.openAtServedEnd(ctx, n)
		if err != nil {
			return nil, err
		}
		for producer, t := range open {
			if t.end > n.From {
				out = append(out, lead{transaction{producer, t.first.BaseOffset}, t.first.ProducerEpoch, n.Served})
			}
		}
	case local.HasOpen(n.Snapshot, end):
		state := l.judged(n.Segment, n.Snapshot)
		for _, p := range state.Undecided() {
			t := transaction{p.ID, p.OpenFrom}
			out = append(out, lead{t, p.Epoch, max(n.Served, state.openUntil[t])})
		}
	}
	slices.SortFunc(out, func(a, b lead) int { return cmp.Compare(a.first, b.first) })
	return slices.DeleteFunc(out, func(t lead) bool { return t.first >= end }), nil
}

// openAtServedEnd returns the transactions that have records in the served part of n and no marker there.
// If that part is damaged, a read relies on the indexes, so that its intact batches are still served.
func (l Log) openAtServedEnd(ctx context.Context, n Named) (Unended, error) {
	key := scanKey{segment: n.Segment.ID, from: n.From, end: n.Served}
	if l.Scans != nil { // one scan serves all reads
		key.from = n.Segment.Base
	}
	done := l.Scans.resume(key, max(key.from, l.Truth.Start))
	err := l.Scan(ctx, local.Range{From: done.next, To: n.Served}, func(b batch.Batch) error {
		done.open.Add(b.Header)
		done.next = b.Next()
		return nil
	})
	l.Scans.save(key, done)
	if !l.Removing && fault.InObject(err) {
		return nil, nil
	}
	return done.open, err
}

// follow reports whether a transaction is aborted, and if so, where it ends.
func (l Log) follow(ctx context.Context, t lead) (last tiers.Offset, aborted bool, _ error) {
	wanted := ending{t.producer, t.epoch, math.MaxInt64}
	for at := t.from; ; {
		p, uploaded := l.Find(at)
		if !uploaded {
			met, stop, err := l.search(ctx, wanted, local.Range{From: at, To: math.MaxInt64})
			if met == metNothing {
				return stop - 1, err == nil && l.Abandoned(t.first, stop), err
			}
			return met.lastBefore(stop)
		}
		meta, err := l.Meta(ctx, p.Segment)
		if err != nil && !fault.InObject(err) {
			return 0, false, err
		}
		// A snapshot in which the transaction is still open saves the scan, and may have an outcome without a marker.
		if err == nil && p.End == p.Segment.End {
			state := l.judged(meta.Segment, meta.Producers)
			if s, _ := state.State(t.producer); 0 <= s.OpenFrom && s.OpenFrom < at {
				aborts, err := l.named(ctx, Named{Segment: meta.Segment, Served: p.End, Snapshot: meta.Producers}, at)
				if i := slices.IndexFunc(aborts, func(a local.AbortedTxn) bool { return a.ProducerID == s.ID }); i >= 0 {
					return aborts[i].Last, true, nil
				}
				if err != nil || s.Committed {
					return 0, false, err
				}
				at = max(p.End, state.openUntil[transaction{s.ID, s.OpenFrom}])
				continue
			}
		}
		key := scanKey{p.Segment.ID, wanted, at, p.End}
		done := l.Scans.resume(key, at)
		met, stop, err := l.search(ctx, wanted, local.Range{From: done.next, To: p.End})
		l.Scans.save(key, scanned{next: stop})
		if l.Final && fault.InObject(err) {
			met = metLoss
		} else if err != nil {
			return 0, false, err
		}
		if met != metNothing {
			return met.lastBefore(stop)
		}
		at = p.End
	}
}

// lastBefore returns the results of follow for a search that has stopped at an offset.
func (f finding) lastBefore(stop tiers.Offset) (last tiers.Offset, aborted bool, _ error) {
	if f == metLoss {
		stop--
	}
	return stop, f != metCommit, nil
}

// Scans remembers how far segments were searched, so that no fetch repeats the work of an earlier one, even if that has
// timed out. Segments never change. The zero value is ready, and a nil one remembers nothing.
type Scans struct {
	mu   sync.Mutex
	done map[scanKey]scanned
}

// maxScans bounds the memory of a Scans.
const maxScans = 1024

type scanKey struct {
	segment   tiers.SegmentID
	wanted    ending // zero for openAtServedEnd
	from, end tiers.Offset
}

type scanned struct {
	next tiers.Offset
	open Unended
}

// resume returns the caller's own copy of the progress of a scan that needs the offsets from the given one on.
func (s *Scans) resume(key scanKey, from tiers.Offset) scanned {
	own := scanned{next: from, open: Unended{}}
	if s == nil {
		return own
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if done := s.done[key]; done.next > from {
		own.next = done.next
		maps.Copy(own.open, done.open)
	}
	return own
}

func (s *Scans) save(key scanKey, done scanned) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done == nil || len(s.done) >= maxScans {
		s.done = map[scanKey]scanned{}
	}
	s.done[key] = done
}
