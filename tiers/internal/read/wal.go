package read

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Reads of the records that a sealed partition has not consolidated yet.

// MovedSince reports whether a read under v failed because its records moved to another tier.
func (rd *Reader) MovedSince(v *view.View, err error) bool {
	return errors.Is(err, remote.ErrNotFound) && rd.Latest().Index != v.Index || errors.Is(err, wal.ErrPruned) && rd.Latest() != v
}

// readTail reads at or above the local log start: from disk and, where that ends, from the WAL.
func (rd *Reader) readTail(ctx context.Context, v *view.View, r Request, from, end tiers.Offset) (Result, error) {
	if v.WAL == nil {
		return rd.ReadLocal(v, r, from, end)
	}
	committed := r.Isolation == ReadCommitted
	r.Isolation = ReadUncommitted // the disk may lack the markers of its records
	res, err := rd.readSealedTail(ctx, v, r, from, end)
	if err == nil && committed && len(res.Records) > 0 {
		res.Aborted, err = rd.abortedInTail(v, from, NextAfter(res.Records, end))
	}
	return res, err
}

func (rd *Reader) readSealedTail(ctx context.Context, v *view.View, r Request, from, end tiers.Offset) (Result, error) {
	if from >= v.LocalLogEnd {
		return rd.readWAL(ctx, v, r, from, end)
	}
	res, err := rd.ReadLocal(v, r, from, min(end, v.LocalLogEnd))
	switch {
	case err != nil && from >= v.WALStart:
		return rd.readWAL(ctx, v, r, from, end)
	case err == nil && v.LocalLogEnd < end && NextAfter(res.Records, tiers.NoOffset) == v.LocalLogEnd:
		// If this fails, the next read starts in the WAL and reports the error.
		request := wal.ReadRequest{From: v.LocalLogEnd, End: end, MaxBytes: r.MaxBytes - len(res.Records), CachedOnly: true}
		if more, _ := rd.readDecided(ctx, v, request); len(more) > 0 {
			res.Records = slices.Concat(res.Records, more)
		}
	}
	return res, err
}

func (rd *Reader) readWAL(ctx context.Context, v *view.View, r Request, from, end tiers.Offset) (Result, error) {
	res := Result{View: v, Remote: !v.WAL.Cached(from)}
	request := wal.ReadRequest{From: from, End: end, MaxBytes: r.MaxBytes, MinOne: r.MinOne, CachedOnly: r.LocalOnly}
	records, err := rd.readDecided(ctx, v, request)
	if err != nil {
		return res, tiers.E(tiers.Other, "read", rd.Place, "%w", err)
	}
	if len(records) > 0 {
		res.Records = append(allocate(r.Alloc, len(records))[:0], records...)
	}
	return res, nil
}

// readDecided reads the WAL up to a gap that has not been consolidated, because a replica may have its records.
func (rd *Reader) readDecided(ctx context.Context, v *view.View, r wal.ReadRequest) ([]byte, error) {
	records, err := v.WAL.Read(ctx, r)
	if err != nil || !rd.Replicated {
		return records, err
	}
	switch before, gap := CutGap(records); {
	case gap.To <= v.LocalLogEnd:
		return records, nil
	case len(before) > 0:
		return before, nil
	default:
		return nil, tiers.E(tiers.NotLeader, "", "", "the write-ahead log has lost offsets [%d,%d), and the leader is "+
			"looking for them on the other replicas", gap.From, gap.To)
	}
}

// CutGap separates the result of a read of the WAL from the empty batch that may end it. gap is zero without one.
func CutGap(records []byte) (before []byte, gap local.Range) {
	for at := int64(0); at < int64(len(records)); {
		h, err := batch.Parse(records[at:])
		if err != nil {
			break
		}
		if h.Count == 0 {
			return records[:at], local.Range{From: h.BaseOffset, To: h.Next()}
		}
		at += h.Size()
	}
	return records, local.Range{}
}

// findInWAL extends a lookup by timestamp to the unconsolidated records. found is the result for the
// other tiers, and ts is a timestamp or MaxTimestamp.
func (rd *Reader) findInWAL(ctx context.Context, v *view.View, ts int64, end tiers.Offset, found OffsetAt) (OffsetAt, error) {
	from, newest := max(v.LocalLogEnd, v.LogStart), ts == MaxTimestamp
	for first := true; from < end && (newest || found.Offset == tiers.NoOffset); first = false {
		if newest {
			// The first extent may begin below the log start, so its timestamp is only an upper
			// bound. After it, the search jumps to the extent with the largest timestamp.
			if ts = found.Timestamp + 1; !first {
				_, largest := v.WAL.Measure(from, end)
				ts = max(ts, largest)
			}
		}
		extent, err := v.WAL.SeekTime(ts, from, end)
		if err != nil || extent.From == extent.End {
			return found, err
		}
		err = rd.scanWAL(ctx, v, extent.From, extent.End, func(r batch.Record) {
			if r.Timestamp >= ts && (found.Offset == tiers.NoOffset || newest && r.Timestamp > found.Timestamp) {
				found = OffsetAt{r.Offset, r.Timestamp, rd.Seal.Epoch}
			}
		})
		if err != nil {
			return NoMatch(), tiers.E(tiers.Other, "list offsets", rd.Place, "%w", err)
		}
		from = extent.End
	}
	return found, nil
}

// scanWAL calls f for the records [from, end) of one extent.
func (rd *Reader) scanWAL(ctx context.Context, v *view.View, from, end tiers.Offset, f func(batch.Record)) error {
	records, err := v.WAL.Read(ctx, wal.ReadRequest{From: from, End: end, MaxBytes: scanBytes, MinOne: true})
	if err != nil {
		return err
	}
	done, err := rd.Disk.Scan(ctx)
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
