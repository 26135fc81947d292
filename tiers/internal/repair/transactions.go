package repair

// The records and the marker of a transaction can come from different replicas. The one with the marker may never have
// seen the transaction begin, because it had diverged there (R23) or has begun its log later. Its transaction index
// then lacks an abort, and consumers would get those records. Before a run fills a hole, a repair therefore replays the
// transactions through it and the segments after it, and completes their indexes (R24).

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// replay is the producer state after consecutive batches.
type replay struct {
	*local.Producers
	decoder *batch.Decoder
	next    tiers.Offset
}

// through advances to the end of r, and returns the transactions that r aborts.
func (t *replay) through(ctx context.Context, r segmentRecords) (aborted []local.AbortedTxn, _ salvaged, _ error) {
	found, err := r.salvage(ctx, func(b []byte) error {
		h, err := batch.Parse(b)
		if err != nil {
			return err
		}
		// Compaction or a loss may have removed a marker here, so the next one could end a later transaction.
		if h.BaseOffset != t.next || h.Count == 0 {
			t.Producers, _ = local.LoadProducers("", nil, time.Time{}) // an empty state cannot fail
		}
		t.next = h.Next()
		aborted, err = t.Replay(t.decoder, h, b, aborted)
		return err
	})
	return aborted, found, err
}

// indexRun completes the transaction index of a run that is about to fill a hole, and that of the later segments with
// its markers. After it has changed one of those, v is outdated and the caller must begin again.
func (p *Pass) indexRun(ctx context.Context, v *view.View, r *segmentRecords, found salvaged) (changed bool, _ error) {
	before, err := p.producersBefore(ctx, v, r.offsets.From)
	if err != nil || !found.transactional && len(before.Open()) == 0 {
		return false, err
	}
	t := &replay{Producers: before, decoder: batch.NewDecoder(0), next: r.offsets.From}
	r.replays = true
	aborted, found, err := t.through(ctx, *r)
	if err != nil {
		return false, err
	}
	r.aborted, _ = completeIndex(found.aborted, aborted)
	r.producers = t.Snapshot()
	for end := r.offsets.To; !changed && err == nil && t.FirstUndecided(end) < end; {
		next, ok := p.segmentAt(v, t.next)
		if !ok {
			break
		}
		changed, err = p.indexLater(ctx, v, t, next)
	}
	return changed, err
}

// segmentAt returns the rest of the segment that consumers read at an offset. ok is false at a hole or the log end.
func (p *Pass) segmentAt(v *view.View, at tiers.Offset) (_ segmentRecords, ok bool) {
	if at >= v.Files.Start() {
		seg, _ := v.Files.Holding(at)
		return absent(v, local.Range{From: at, To: min(seg.Next, v.LocalLogEnd)}, Disk(v)), at < v.LocalLogEnd
	}
	piece, where := v.Index.Find(at, v.Whole())
	return absent(v, local.Range{From: at, To: piece.End}, Bucket(v, p.Cache)), where == remoteindex.Covered
}

// indexLater replays r, and rewrites one copy of its segment if that lacks something.
func (p *Pass) indexLater(ctx context.Context, v *view.View, t *replay, r segmentRecords) (changed bool, err error) {
	aborted, found, err := t.through(ctx, r)
	t.next = r.offsets.To
	if err != nil || len(found.lost) > 0 {
		return false, err
	}
	r.producers = t.Snapshot()
	if seg, _ := v.Files.Holding(r.offsets.From); r.offsets == (local.Range{From: seg.Base, To: seg.Next}) {
		r.aborted, changed = completeIndex(found.aborted, aborted)
		switch {
		case changed && seg.Active:
			return true, p.CloseActive(ctx, v)
		case changed:
			return true, p.swapLocal(ctx, v, r, found)
		}
	}
	piece, where := v.Index.Find(r.offsets.From, v.Whole())
	row := piece.Segment
	if !v.Leads || !v.Tiered || where != remoteindex.Covered || r.offsets != (local.Range{From: row.Base, To: row.End}) {
		return false, nil
	}
	stored, err := abortedIn(ctx, p.Cache, row)
	if err != nil {
		return false, err
	}
	r.aborted, changed = completeIndex(stored, aborted)
	// Only the snapshot before a hole shows that a marker may be missing.
	if slices.ContainsFunc(v.Holes(), func(h local.Range) bool { return h.From == row.End }) {
		_, lacksOpen := withOpenTransactions(p.producersAt(ctx, v, row), r.producers)
		changed = changed || lacksOpen
	}
	if !changed {
		return false, nil
	}
	return true, p.replace(ctx, v, row, r, found, "completed the transaction index of the remote segment")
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
