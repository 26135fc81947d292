package partition

// Reads of the records that a sealed partition has not consolidated yet.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// maxWALSync limits how long a request waits for the commits of other nodes.
const maxWALSync = 5 * time.Second

// syncLogEnd waits until the View includes every batch that any node has acknowledged. A previous
// leader can still commit, and a client that is given an older log end would detect data loss or
// reset its position (SEAL-W8).
func (o *Owner) syncLogEnd(ctx context.Context, op string) error {
	if o.wal == nil || o.id.alone() || !o.id.Leads() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxWALSync)
	defer cancel()
	err := o.wal.Sync(ctx)
	if err == nil && o.wal.Status().End > o.View().LogEnd {
		err = o.do(ctx, op, func(*state) {}) // any step publishes the WAL's end
	}
	if err != nil {
		return tiers.Unlabeled(tiers.NotLeader, tiers.E(tiers.Other, op, o.place, "cannot determine the end offset of the write-ahead log; retry: %w", err))
	}
	return nil
}

// movedSince reports whether a read under v failed because its records moved to another tier.
func (o *Owner) movedSince(v *View, err error) bool {
	return errors.Is(err, remote.ErrNotFound) && o.View().index != v.index || errors.Is(err, wal.ErrPruned) && o.View() != v
}

// readTail reads at or above the local log start: from disk and, where that ends, from the WAL.
func (o *Owner) readTail(ctx context.Context, v *View, r ReadRequest, from, end tiers.Offset) (ReadResult, error) {
	if v.wal == nil {
		return o.readLocal(v, r, from, end)
	}
	if from >= v.LocalLogEnd {
		return o.readWAL(ctx, v, r, from, end)
	}
	res, err := o.readLocal(v, r, from, v.LocalLogEnd)
	switch {
	case err != nil && from >= v.WAL.Start:
		return o.readWAL(ctx, v, r, from, end)
	case err == nil && v.LocalLogEnd < end && nextAfter(res.Records, tiers.NoOffset) == v.LocalLogEnd:
		// If this fails, the next read starts in the WAL and reports the error.
		if more, _ := v.wal.Read(ctx, wal.ReadRequest{From: v.LocalLogEnd, End: end, MaxBytes: r.MaxBytes - len(res.Records), CachedOnly: true}); len(more) > 0 {
			res.Records = slices.Concat(res.Records, more)
		}
	}
	return res, err
}

func (o *Owner) readWAL(ctx context.Context, v *View, r ReadRequest, from, end tiers.Offset) (ReadResult, error) {
	res := ReadResult{View: v, Remote: !v.wal.Cached(from)}
	records, err := v.wal.Read(ctx, wal.ReadRequest{From: from, End: end, MaxBytes: r.MaxBytes, MinOne: r.MinOne, CachedOnly: r.LocalOnly})
	if err != nil {
		return res, tiers.E(tiers.Other, "read", o.place, "%w", err)
	}
	if len(records) > 0 {
		res.Records = append(allocate(r.Alloc, len(records))[:0], records...)
	}
	return res, nil
}

// findInWAL extends a lookup by timestamp to the unconsolidated records. found is the result for the
// other tiers, and ts is a timestamp or MaxTimestamp.
func (o *Owner) findInWAL(ctx context.Context, v *View, ts int64, found OffsetAt) (OffsetAt, error) {
	from, newest := max(v.LocalLogEnd, v.LogStart), ts == MaxTimestamp
	for first := true; from < v.LogEnd && (newest || found.Offset == tiers.NoOffset); first = false {
		if newest {
			// The first extent may begin below the log start, so its timestamp is only an upper
			// bound. After it, the search jumps to the extent with the largest timestamp.
			if ts = found.Timestamp + 1; !first {
				_, largest := v.wal.Measure(from, v.LogEnd)
				ts = max(ts, largest)
			}
		}
		extent, err := v.wal.SeekTime(ts, from, v.LogEnd)
		if err != nil || extent.From == extent.End {
			return found, err
		}
		err = o.scanWAL(ctx, v, extent.From, extent.End, func(r batch.Record) {
			if r.Timestamp >= ts && (found.Offset == tiers.NoOffset || newest && r.Timestamp > found.Timestamp) {
				found = OffsetAt{r.Offset, r.Timestamp, o.id.Seal.Epoch}
			}
		})
		if err != nil {
			return noMatch(), tiers.E(tiers.Other, "list offsets", o.place, "%w", err)
		}
		from = extent.End
	}
	return found, nil
}

// scanWAL calls f for the records [from, end) of one extent.
func (o *Owner) scanWAL(ctx context.Context, v *View, from, end tiers.Offset, f func(batch.Record)) error {
	records, err := v.wal.Read(ctx, wal.ReadRequest{From: from, End: end, MaxBytes: drainBytes, MinOne: true})
	if err != nil {
		return err
	}
	done, err := o.deps.Disk.Scan(ctx)
	if err != nil {
		return err
	}
	defer done()
	decoder := batch.NewDecoder(maxDecompressed)
	for b, err := range batch.Split(records) {
		if err != nil {
			return err
		}
		err := decoder.Records(b.Bytes, func(r batch.Record) bool {
			if r.Offset >= from {
				f(r)
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	return nil
}
