package repair

// The records and the marker of a transaction can come from different replicas. The one with the marker may never have
// seen the transaction begin, because it had diverged there (R23) or has begun its log later. Its transaction index
// then lacks an abort, and consumers would get those records. Before a run fills a hole, a repair therefore replays the
// transactions through it and the segments after it, and completes their indexes (R24).

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/scanner"
)

// replay is the producer state after consecutive batches, and the transactions that they abort.
type replay struct {
	*local.Producers
	decoder *batch.Decoder
	next    tiers.Offset
	aborted []local.AbortedTxn
	broken  bool // it has forgotten its state at a missing batch
}

func (t *replay) add(b []byte) error {
	h, err := batch.Parse(b)
	if err != nil {
		return err
	}
	// Compaction or a loss may have removed a marker here, so the next one could end a later transaction.
	if h.BaseOffset != t.next || h.Count == 0 {
		t.Producers, _ = local.LoadProducers("", nil, time.Time{}) // an empty state cannot fail
		t.broken = true
	}
	t.next = h.Next()
	t.aborted, err = t.Replay(t.decoder, h, b, t.aborted)
	return err
}

// indexRun completes the transaction index of a run that is about to fill a hole, and that of the later segments with
// its markers. After it has changed one of those, v is outdated and the caller must begin again.
func (p *Pass) indexRun(ctx context.Context, v *view.View, r *segmentRecords, found salvaged) (changed bool, _ error) {
	before, err := p.openTxns(v).ProducersAt(ctx, r.offsets.From)
	if err != nil || !found.transactional && len(before.Open()) == 0 {
		return false, err
	}
	_, where := v.Index.Find(r.offsets.From-1, v.Whole())
	knowsEarlier := where != remoteindex.Covered || before.Len() > 0 && before.Damage == nil
	t := &replay{Producers: before.Producers, decoder: batch.NewDecoder(0), next: r.offsets.From}
	r.replayed = true
	confirmed, err := r.salvage(ctx, t.add)
	if err != nil {
		return false, err
	}
	r.replayed = found.unconfirmed && knowsEarlier && !t.broken
	if r.replayed {
		found = confirmed
	}
	r.aborted, _ = completeIndex(slices.Concat(r.aborted, found.aborted), t.aborted)
	r.producers, t.aborted = t.Snapshot(), nil
	if err := p.replayLater(ctx, v, t); err != nil {
		return false, err
	}
	if err := awaitOpenTransactions(v, t, r.offsets); err != nil {
		return false, err
	}
	if changed, err = p.indexLocal(ctx, v, t.aborted); changed || err != nil {
		return changed, err
	}
	return p.indexRemote(ctx, v, t, r.offsets.To)
}

var errReplayed = errors.New("the replay has ended")

// replayLater continues through what consumers read, until the transactions that are open now have ended. It also
// stops at the log end, and at offsets that are unreadable.
func (p *Pass) replayLater(ctx context.Context, v *view.View, t *replay) error {
	from := t.next
	for at := tiers.NoOffset; at < t.next && t.FirstUndecided(from) < from; {
		at = t.next
		var r segmentRecords
		end := v.LocalLogEnd
		if at >= v.LocalReadStart() {
			r = localRecords(v.Files, at, v.LocalLineage)
		} else if piece, where := v.Index.Find(at, v.Whole()); where == remoteindex.Covered {
			row := piece.Segment
			r.ReaderAt, r.size = scanner.Open(ctx, p.Cache.Bucket(), row), row.Size
			r.offsets, end = local.Range{From: row.Base, To: row.End}, min(piece.End, v.LocalReadStart())
		} else {
			break
		}
		err := local.Salvage(r, r.size, r.offsets, func(h batch.Header, b []byte) error {
			switch {
			case h.Next() <= at:
				return ctx.Err()
			case h.BaseOffset >= end || t.FirstUndecided(from) == from:
				return errReplayed
			}
			return cmp.Or(ctx.Err(), t.add(b))
		}, func(local.Range) error { return nil }) // the next batch shows the gap
		if err != nil && !errors.Is(err, errReplayed) && !fault.InObject(err) {
			return err
		}
	}
	return nil
}

// awaitOpenTransactions fails if a run has a transaction that is still open, and that the local log does not know.
// Consumers would get its records at once, and its abort would get no index entry.
func awaitOpenTransactions(v *view.View, t *replay, run local.Range) error {
	first := t.FirstUndecided(run.To)
	if first == run.To || t.next < v.LocalLogEnd || v.WAL != nil {
		return nil
	}
	own, err := v.Files.Producers(v.LocalLogEnd)
	if _, unknown := withOpenTransactions(own, t.Snapshot()); err != nil || !unknown {
		return err
	}
	return tiers.E(tiers.Conflict, opRestore, v.Place, "offsets [%d,%d) are not restored yet, because the transaction "+
		"from offset %d is still open; verify again once it has ended", run.From, run.To, first)
}

// indexLocal adds the aborted transactions to the first local segment that lacks one of its own, if there is one.
func (p *Pass) indexLocal(ctx context.Context, v *view.View, aborted []local.AbortedTxn) (changed bool, _ error) {
	for _, seg := range v.Files.Segments() {
		own := abortedWithin(slices.Clone(aborted), local.Range{From: seg.Base, To: seg.Next})
		if len(own) == 0 || seg.Base < v.OutdatedEnd {
			continue
		}
		r := localRecords(v.Files, seg.Base, v.LocalLineage)
		if r.aborted, changed = completeIndex(r.aborted, own); !changed {
			continue
		}
		if seg.Active {
			return true, p.CloseActive(ctx, v)
		}
		if found, err := r.salvage(ctx, nil); err != nil || len(found.lost) > 0 {
			return false, errDamagedMarker(v, r.offsets, err)
		}
		return true, p.swapLocal(ctx, v, r, salvaged{})
	}
	return false, nil
}

// indexRemote is indexLocal for the bucket. It also completes the snapshot before a hole at which the replay has
// stopped, because only that shows that a marker may be missing. Each segment is rewritten from its own records.
func (p *Pass) indexRemote(ctx context.Context, v *view.View, t *replay, from tiers.Offset) (changed bool, _ error) {
	if !v.Leads || !v.Tiered {
		return false, nil
	}
	beforeHole := slices.ContainsFunc(v.Holes(), func(h local.Range) bool { return h.From == t.next })
	for piece := range v.Index.Pieces(from, t.next, v.Whole()) {
		row, own := piece.Segment, abortedWithin(slices.Clone(t.aborted), local.Range{From: piece.From, To: piece.End})
		isLast := beforeHole && row.End == t.next
		if len(own) == 0 && !isLast {
			continue
		}
		r, part, ok, err := p.remoteRecords(ctx, v, row)
		if err != nil {
			return false, err
		}
		r.aborted, changed = completeIndex(r.aborted, own)
		if isLast {
			r.producers = t.Snapshot()
			_, lacksOpen := withOpenTransactions(p.producersAt(ctx, v, row), r.producers)
			changed = changed || lacksOpen
		}
		if !ok || !r.indexed || !changed { // a segment without its index serves no consumer with read_committed
			continue
		}
		if found, err := r.salvage(ctx, nil); err != nil || len(found.lost) > 0 {
			return false, errDamagedMarker(v, r.offsets, err)
		}
		return true, p.replace(ctx, v, part, r, salvaged{}, "completed the transaction index of the remote segment")
	}
	return false, nil
}

func errDamagedMarker(v *view.View, segment local.Range, cause error) error {
	return tiers.E(tiers.StorageFailed, opRestore, v.Place, "a transaction in the missing offsets ends in the segment "+
		"at offset %d, so repair that first: %w", segment.From, cmp.Or(cause, errors.New("it is corrupt")))
}

// completeIndex adds to a transaction index what a replay has found, and reports whether that changes it. Either can
// have missed the start of a transaction, so the lower offsets are right.
func completeIndex(stored, replayed []local.AbortedTxn) (out []local.AbortedTxn, changed bool) {
	out = slices.Clone(stored)
	for _, a := range replayed {
		i := slices.IndexFunc(out, func(b local.AbortedTxn) bool { return b.Last == a.Last })
		if i < 0 {
			out, changed = append(out, a), true
			continue
		}
		a.First, a.LastStable = min(a.First, out[i].First), min(a.LastStable, out[i].LastStable)
		out[i], changed = a, changed || a != out[i]
	}
	slices.SortFunc(out, func(a, b local.AbortedTxn) int { return cmp.Compare(a.Last, b.Last) })
	return out, changed
}

// withOpenTransactions adds those of a replay to a producer snapshot, and reports whether it lacked any. The replay
// takes the place of a snapshot that is missing or corrupt.
func withOpenTransactions(snapshot, replayed []byte) (_ []byte, added bool) {
	if replayed == nil {
		return snapshot, false
	}
	open, _ := local.LoadProducers("", replayed, time.Time{}) // it has just been encoded
	stored, err := local.LoadProducers("", snapshot, time.Time{})
	if err != nil || snapshot == nil {
		return replayed, len(open.Open()) > 0
	}
	if !stored.AddOpen(open) {
		return snapshot, false
	}
	return stored.Snapshot(), true
}
