package wal

// Recovery with a Store that has outlasted its bucket. The Store's index is newer than the commit log of a backup: it
// knows every assigned offset and every producer, but most of its objects are lost. Those stay in the index like any
// damaged object, so that the leaders replace them with the records on the nodes' disks.

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

// FromStore returns the index of a Store as the successor of r, which was recovered from b. checkpoint and entries
// are the result of reading the whole Store. It returns nil if the Store has no index.
//
// The objects that only r has are released, so the caller must first save the records that it needs from them.
func (r *Recovery) FromStore(
	ctx context.Context, b remote.Bucket, checkpoint []byte, entries [][]byte,
) (next *Recovery, err error) {
	if len(checkpoint)+len(entries) == 0 {
		return nil, nil
	}
	x := newIndex()
	if len(checkpoint) > 0 {
		if x, err = decodeCheckpoint(checkpoint); err != nil {
			return nil, unreadable(err)
		}
	}
	for _, raw := range entries {
		e, err := decodeEntry(raw)
		if err == nil && e.seq != x.seq+1 {
			err = tiers.E(tiers.Other, "", "", "entry %d follows entry %d", e.seq, x.seq)
		}
		if err != nil {
			return nil, unreadable(err)
		}
		x.apply(e, time.Now())
	}
	x.generation, x.extended = r.index.generation, x.extended || r.index.extended // the claim continues the backup's
	for id, o := range r.index.objects {
		if x.objects[id] == nil {
			x.addObject(id, o.size)
		}
	}
	next = &Recovery{index: x, unreadable: map[*object]bool{}}
	listed, err := listData(ctx, b, remote.ListOptions{Prefix: dataPrefix})
	if err != nil {
		return nil, err
	}
	return next, next.statUnlisted(ctx, b, listed)
}

// Release drops the offsets of a partition below o, which its leader had uploaded and could have pruned. A readable
// extent that crosses o stays whole. The partition must have an open WAL.
func (r *Recovery) Release(id tiers.PartitionID, o tiers.Offset) {
	l := r.index.logs[id]
	l.prune(o, r.index.seq)
	if len(l.extents) > 0 && l.start < o && !r.readable(l.extents[0]) {
		l.start, l.extents[0].base = o, o
	}
}

// Readable returns the offsets that can be read from the WAL of a partition, in order.
func (r *Recovery) Readable(id tiers.PartitionID, gen tiers.HistoryGen) (ranges []seal.Range) {
	if _, ok := r.Bounds(id, gen); !ok {
		return nil
	}
	for _, e := range r.index.logs[id].extents {
		switch n := len(ranges); {
		case !r.readable(e), e.object == nil && e.marker == nil && len(r.missing) > 0:
		case n > 0 && ranges[n-1].End == e.base:
			ranges[n-1].End = e.next
		default:
			ranges = append(ranges, seal.Range{From: e.base, End: e.next})
		}
	}
	return ranges
}

// ReadLog returns the next batches within a range that Readable has, as the local log stores them: with transaction
// markers and accepted losses. The first batch holds want.From. next is the offset after the last one.
func (r *Recovery) ReadLog(
	ctx context.Context, b remote.Bucket, id tiers.PartitionID, want seal.Range,
) (batches []byte, next tiers.Offset, _ error) {
	l := r.index.logs[id]
	extents := l.extents[l.find(want.From) : l.find(want.End-1)+1]
	extents = extents[:min(len(extents), parallelReads)]
	parts, err := readExtents(ctx, b, extents, l.Seal.Epoch)
	if err != nil {
		return nil, 0, err
	}
	for i, e := range extents {
		next = min(e.next, want.End)
		if e.marker != nil {
			parts[i] = make([]byte, markerSize)
			if err := e.marker.build(parts[i], l.Seal.Epoch); err != nil {
				return nil, 0, err
			}
		} else if e.object == nil { // one batch spans at most 2^31 offsets
			from := max(e.base, want.From)
			next = min(next, from+math.MaxInt32)
			parts = append(parts[:i], batch.Gap(from, next, l.Seal.Epoch))
			break
		}
	}
	return trim(slices.Concat(parts...), ReadRequest{From: want.From, End: want.End, MaxBytes: math.MaxInt}), next, nil
}
