package partition

// ListOffset serves special timestamps from the View. Other timestamps are searched in the remote
// tier up to the local log start, then on disk.

import (
	"context"
	"encoding/binary"
	"sort"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Special timestamps of ListOffsets.
const (
	Latest                = -1
	Earliest              = -2
	MaxTimestamp          = -3 // KIP-734
	EarliestLocal         = -4 // KIP-405
	LatestTiered          = -5 // KIP-1005
	EarliestPendingUpload = -6 // KIP-1023
)

// OffsetAt is the result of ListOffset.
type OffsetAt struct {
	Offset    tiers.Offset // NoOffset if no record matches
	Timestamp int64        // -1 if there is none
	Epoch     tiers.LeaderEpoch
}

// noMatch returns the result for a lookup that matches no record.
func noMatch() OffsetAt { return OffsetAt{tiers.NoOffset, -1, tiers.NoEpoch} }

// ListOffset resolves a special timestamp, or finds the first record in any tier with a timestamp
// >= ts.
func (o *Owner) ListOffset(ctx context.Context, ts int64, iso Isolation, current tiers.LeaderEpoch) (OffsetAt, error) {
	if ts >= Latest || ts == MaxTimestamp {
		if err := o.syncLogEnd(ctx, "list offsets"); err != nil {
			return noMatch(), err
		}
	}
	for {
		v, drop := o.pinned()
		at, err := o.listUnder(ctx, v, ts, iso, current)
		drop()
		if o.movedSince(v, err) {
			continue // a segment was deleted after the View was loaded; retry with the newest
		}
		return at, err
	}
}

// listUnder performs the lookup using v, and then validates the result against the newest View.
func (o *Owner) listUnder(ctx context.Context, v *View, ts int64, iso Isolation, current tiers.LeaderEpoch) (OffsetAt, error) {
	if err := o.admit("list offsets", v, current); err != nil {
		return noMatch(), err
	}
	at, err := o.lookUp(ctx, v, ts, iso)
	if err == nil && (ts >= 0 || ts == MaxTimestamp) {
		at, err = o.correctLookup(ctx, v, ts, v.readable(iso), at)
	}
	if err == nil && v.wal != nil && (ts >= 0 || ts == MaxTimestamp) {
		at, err = o.findInWAL(ctx, v, ts, at)
	}
	if err != nil {
		return noMatch(), err
	}
	newest := o.View()
	if err := o.admit("list offsets", newest, current); err != nil {
		return noMatch(), err
	}
	if v.highWatermarkLags() && (ts == Latest || at.Offset == tiers.NoOffset && (ts >= 0 || ts == MaxTimestamp)) {
		return noMatch(), tiers.E(tiers.OffsetNotAvailable, "list offsets", o.place, "the new leader's high watermark has not caught up yet: retry")
	}
	if newest.History != v.History || at.Timestamp >= 0 && at.Offset < newest.LogStart {
		return noMatch(), tiers.Unlabeled(tiers.NotLeader, tiers.E(tiers.Other, "list offsets", o.place, "the log was truncated or replaced during the search: retry"))
	}
	return at, nil
}

func (o *Owner) lookUp(ctx context.Context, v *View, ts int64, iso Isolation) (OffsetAt, error) {
	switch {
	case ts >= 0:
		return o.findTime(ctx, v, ts, min(v.readable(iso), v.LocalLogEnd))
	case ts == MaxTimestamp:
		return o.findNewest(ctx, v, min(v.readable(iso), v.LocalLogEnd))
	}
	at, err := v.special(ts, iso)
	if err != nil {
		return noMatch(), tiers.E(tiers.UnsupportedVersion, "list offsets", o.place, "%w", err)
	}
	return at, nil
}

// highWatermarkLags reports whether a new leader's high watermark may still be below the one that the
// previous leader exposed (KIP-207).
func (v *View) highWatermarkLags() bool {
	last := len(v.Lineage) - 1
	return last >= 0 && v.Lineage[last].Epoch == v.Epoch && v.HighWatermark < v.Lineage[last].Start
}

// special resolves the special timestamps that depend only on the watermarks.
func (v *View) special(ts int64, iso Isolation) (OffsetAt, error) {
	covered := v.RemoteEnd > v.LogStart
	switch ts {
	case Latest:
		return v.named(v.readable(iso)), nil
	case Earliest:
		return v.named(v.LogStart), nil
	case EarliestLocal:
		return v.named(v.LocalLogStart), nil
	case LatestTiered:
		if !covered {
			return noMatch(), nil
		}
		return v.named(v.RemoteEnd - 1), nil
	case EarliestPendingUpload:
		if !covered && v.index.Rows() == 0 && !v.tiered {
			return noMatch(), nil
		}
		return v.named(max(v.RemoteEnd, v.LogStart)), nil
	}
	return noMatch(), tiers.Unlabeled(tiers.UnsupportedVersion, tiers.E(tiers.Other, "", "", "unsupported timestamp %d: a negative timestamp must be a special value such as -1 (latest) or -2 (earliest)", ts))
}

// named returns the result for an offset that has no associated timestamp.
func (v *View) named(o tiers.Offset) OffsetAt {
	return OffsetAt{o, -1, v.Lineage.EpochFor(o)}
}

// findTime returns the first record in [LogStart, end) with timestamp >= ts.
func (o *Owner) findTime(ctx context.Context, v *View, ts int64, end tiers.Offset) (OffsetAt, error) {
	searched := v.LogStart
	for p := range v.index.Pieces(v.LogStart, min(v.localReadStart(), end), v.authority.readable()) {
		searched = p.End
		if p.Segment.MaxTimestamp < ts {
			continue
		}
		s, err := o.openSegment(ctx, p.Segment)
		if err != nil {
			return noMatch(), err
		}
		found, err := s.firstAt(ctx, ts, p.From, p.End)
		if err != nil {
			return noMatch(), err
		}
		if found.Offset != tiers.NoOffset {
			found.Epoch = v.Lineage.EpochFor(found.Offset)
			return found, nil
		}
	}
	if err := o.hidden(searched, min(v.localReadStart(), end)); err != nil {
		return noMatch(), err
	}
	done, err := o.deps.Disk.Scan(ctx)
	if err != nil {
		return noMatch(), err
	}
	defer done()
	off, at, ok, err := v.files.FindTime(ts, max(v.LogStart, v.localReadStart()), end)
	if err != nil || !ok {
		return noMatch(), o.searchFailed(err)
	}
	return OffsetAt{off, at, v.Lineage.EpochFor(off)}, nil
}

// hidden fails a remote search that reached at if there is a gap before end, where the true first
// match could be (R15).
func (o *Owner) hidden(at, end tiers.Offset) error {
	if at >= end {
		return nil
	}
	return tiers.E(tiers.OffsetNotAvailable, "list offsets", o.place,
		"the search cannot complete because offset %d is missing from both the local disk and the bucket: restore its objects, or delete the records up to the end of the gap with `strandline topic trim`", at)
}

func (o *Owner) searchFailed(err error) error {
	if err == nil {
		return nil
	}
	kind := tiers.KindOf(err)
	if kind == tiers.Other {
		kind = tiers.StorageFailed
	}
	return tiers.E(kind, "list offsets", o.place, "search the local log: %w", err)
}

// findNewest returns the first record that has the largest timestamp in any tier.
func (o *Owner) findNewest(ctx context.Context, v *View, end tiers.Offset) (OffsetAt, error) {
	best, err := o.newestOnDisk(ctx, v, end)
	if err != nil {
		return noMatch(), err
	}
	searched := v.LogStart
	for p := range v.index.Pieces(v.LogStart, min(v.localReadStart(), end), v.authority.readable()) {
		searched = p.End
		if p.Segment.MaxTimestamp < max(best.Timestamp, 0) {
			continue
		}
		s, err := o.openSegment(ctx, p.Segment)
		if err != nil {
			return noMatch(), err
		}
		found, err := s.newest(ctx, p, max(best.Timestamp, 0))
		if err != nil {
			return noMatch(), err
		}
		if found.Timestamp > best.Timestamp || found.Timestamp == best.Timestamp && found.Timestamp >= 0 && found.Offset < best.Offset {
			best = found
		}
	}
	if err := o.hidden(searched, min(v.localReadStart(), end)); err != nil {
		return noMatch(), err
	}
	if best.Offset != tiers.NoOffset {
		best.Epoch = v.Lineage.EpochFor(best.Offset)
	}
	return best, nil
}

func (o *Owner) newestOnDisk(ctx context.Context, v *View, end tiers.Offset) (OffsetAt, error) {
	done, err := o.deps.Disk.Scan(ctx)
	if err != nil {
		return noMatch(), err
	}
	defer done()
	off, at, ok, err := v.files.MaxTimestamp(max(v.LogStart, v.localReadStart()), end)
	if err != nil || !ok {
		return noMatch(), o.searchFailed(err)
	}
	return OffsetAt{off, at, tiers.NoEpoch}, nil
}

// timeEntry is the size of an entry of a .timeindex file: the newest timestamp so
// far, 8 bytes, and its offset relative to the segment's base, 4 bytes.
const timeEntry = 12

// timeFrom returns an offset below which every record is older than ts.
func (s remoteSegment) timeFrom(ts int64) tiers.Offset {
	ix := s.meta.TimeIndex
	n := sort.Search(len(ix)/timeEntry, func(i int) bool {
		return int64(binary.BigEndian.Uint64(ix[i*timeEntry:])) >= ts
	})
	if n == 0 {
		return s.seg.Base
	}
	return s.seg.Base + tiers.Offset(binary.BigEndian.Uint32(ix[(n-1)*timeEntry+8:]))
}

// firstAt returns the first record in [from, end) with timestamp >= ts.
func (s remoteSegment) firstAt(ctx context.Context, ts int64, from, end tiers.Offset) (OffsetAt, error) {
	found := noMatch()
	err := s.batches(ctx, max(from, s.timeFrom(ts)), end, func() int64 { return ts }, func(r batch.Record) bool {
		if r.Offset >= from && r.Offset < end && r.Timestamp >= ts {
			found = OffsetAt{r.Offset, r.Timestamp, tiers.NoEpoch}
		}
		return found.Offset == tiers.NoOffset
	})
	return found, err
}

// newest returns the first record with the piece's largest timestamp, provided that the timestamp
// is at least least. It first tries the row's MaxTimestamp. If that record is outside the piece,
// the chunk timestamps in the segment metadata narrow the search.
func (s remoteSegment) newest(ctx context.Context, p remoteindex.Piece, least int64) (OffsetAt, error) {
	if p.End == p.Segment.End {
		found, err := s.firstAt(ctx, max(p.Segment.MaxTimestamp, 0), p.From, p.End)
		if err != nil || found.Offset != tiers.NoOffset {
			return found, err
		}
	}
	pos, _, ok, err := s.find(ctx, p.From)
	if err != nil || !ok {
		return noMatch(), err
	}
	if sure := s.meta.NewestBehind(pos); sure > least && p.End == p.Segment.End {
		found, err := s.newestSince(ctx, sure, p)
		if err != nil || found.Offset != tiers.NoOffset { // otherwise the timestamp belongs to a control batch
			return found, err
		}
	}
	return s.newestSince(ctx, least, p)
}

// newestSince is like newest, but scans all batches that have a timestamp of at least least.
func (s remoteSegment) newestSince(ctx context.Context, least int64, p remoteindex.Piece) (OffsetAt, error) {
	found := noMatch()
	err := s.batches(ctx, p.From, p.End, func() int64 { return max(least, found.Timestamp+1) }, func(r batch.Record) bool {
		if r.Offset >= p.From && r.Offset < p.End && r.Timestamp >= least && r.Timestamp > found.Timestamp {
			found = OffsetAt{r.Offset, r.Timestamp, tiers.NoEpoch}
		}
		return true
	})
	return found, err
}

// maxDecompressed limits the decompressed size of a batch during a search.
const maxDecompressed = 256 << 20

// batches calls f for the records of each batch that overlaps [from, end) and has a timestamp of at
// least least(), until f returns false. It skips chunks without such a batch.
func (s remoteSegment) batches(ctx context.Context, from, end tiers.Offset, least func() int64, f func(batch.Record) bool) error {
	pos, h, ok, err := s.find(ctx, from)
	dec := batch.NewDecoder(maxDecompressed)
	for more := true; more && ok && err == nil && h.BaseOffset < end; {
		if h.MaxTimestamp >= least() && !h.Control() {
			if more, err = s.records(ctx, dec, pos, h, f); err != nil || !more {
				return err
			}
		}
		pos = s.meta.Skip(pos+h.Size(), least())
		h, ok, err = s.headerAt(ctx, pos)
	}
	return err
}

// records calls f for the records of one batch; more is false once f stops. The decompression
// permit is taken after the download, so local lookups never wait for the bucket.
func (s remoteSegment) records(ctx context.Context, dec *batch.Decoder, pos int64, h batch.Header, f func(batch.Record) bool) (more bool, err error) {
	b := make([]byte, h.Size())
	if err = s.fill(ctx, b, pos); err != nil {
		return false, err
	}
	done, err := s.disk.Scan(ctx)
	if err != nil {
		return false, err
	}
	defer done()
	more = true
	err = dec.Records(b, func(r batch.Record) bool {
		more = f(r)
		return more
	})
	if err != nil {
		return false, tiers.E(tiers.CorruptMessage, "list offsets", remote.SegmentKey(s.seg), "decode the batch at byte %d: %w", pos, err)
	}
	return more, nil
}
