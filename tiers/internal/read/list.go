package read

import (
	"cmp"
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
)

// ListOffset serves special timestamps from the View. Other timestamps are searched in the remote
// tier up to the local log start, then on disk.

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

// NoMatch returns the result for a lookup that matches no record.
func NoMatch() OffsetAt { return OffsetAt{tiers.NoOffset, -1, tiers.NoEpoch} }

// ListOffset resolves a special timestamp, or finds the first record in any tier with a timestamp
// >= ts.
func (rd *Reader) ListOffset(ctx context.Context, ts int64, iso Isolation, current tiers.LeaderEpoch) (OffsetAt, error) {
	if ts >= Latest || ts == MaxTimestamp {
		if err := rd.SyncEnd(ctx, "list offsets"); err != nil {
			return NoMatch(), err
		}
	}
	for {
		v, drop := rd.Latest.Pin()
		at, err := rd.listUnder(ctx, v, ts, iso, current)
		drop()
		if rd.MovedSince(v, err) {
			continue // a segment was deleted after the View was loaded; retry with the newest
		}
		return at, err
	}
}

// listUnder performs the lookup using v, and then validates the result against the newest View.
func (rd *Reader) listUnder(ctx context.Context, v *view.View, ts int64, iso Isolation, current tiers.LeaderEpoch) (OffsetAt, error) {
	if err := rd.Admit("list offsets", v, current); err != nil {
		return NoMatch(), err
	}
	at, err := rd.lookUp(ctx, v, ts, iso)
	if err == nil && (ts >= 0 || ts == MaxTimestamp) {
		at, err = rd.correctLookup(ctx, v, ts, visibleEnd(v, iso), at)
	}
	if err == nil && v.WAL != nil && (ts >= 0 || ts == MaxTimestamp) {
		at, err = rd.findInWAL(ctx, v, ts, visibleEnd(v, iso), at)
	}
	if err != nil {
		return NoMatch(), err
	}
	newest := rd.Latest()
	if err := rd.Admit("list offsets", newest, current); err != nil {
		return NoMatch(), err
	}
	if highWatermarkLags(v) && (ts == Latest || at.Offset == tiers.NoOffset && (ts >= 0 || ts == MaxTimestamp)) {
		return NoMatch(), rd.laggingErr("list offsets")
	}
	if newest.Tokens.History != v.Tokens.History || at.Timestamp >= 0 && at.Offset < newest.LogStart {
		return NoMatch(), tiers.Unlabeled(tiers.NotLeader, tiers.E(tiers.Other, "list offsets", rd.Place, "the log was truncated or replaced during the search: retry"))
	}
	return at, nil
}

func (rd *Reader) lookUp(ctx context.Context, v *view.View, ts int64, iso Isolation) (OffsetAt, error) {
	switch {
	case ts >= 0:
		return rd.findTime(ctx, v, ts, min(visibleEnd(v, iso), v.LocalLogEnd))
	case ts == MaxTimestamp:
		return rd.findNewest(ctx, v, min(visibleEnd(v, iso), v.LocalLogEnd))
	}
	at, err := special(v, ts, iso)
	if err != nil {
		return NoMatch(), tiers.E(tiers.UnsupportedVersion, "list offsets", rd.Place, "%w", err)
	}
	return at, nil
}

// highWatermarkLags reports whether a new leader's high watermark may still be below the one that the
// previous leader exposed (KIP-207).
func highWatermarkLags(v *view.View) bool {
	last := len(v.Lineage) - 1
	return !v.Settled && last >= 0 && v.Lineage[last].Epoch == v.Epoch && v.HighWatermark < v.Lineage[last].Start
}

func (rd *Reader) laggingErr(op string) error {
	return tiers.E(tiers.OffsetNotAvailable, op, rd.Place, "the new leader's high watermark has not caught up yet: retry")
}

// SyncHighWatermark implements partition.Owner.SyncHighWatermark.
func (rd *Reader) SyncHighWatermark(ctx context.Context, op string, upTo tiers.Offset) error {
	if upTo != tiers.NoOffset && upTo <= rd.Latest().HighWatermark {
		return nil
	}
	if err := rd.SyncEnd(ctx, op); err != nil {
		return err
	}
	if v := rd.Latest(); v.Leads && v.Err == nil && highWatermarkLags(v) && upTo <= v.LogEnd {
		return rd.laggingErr(op)
	}
	return nil
}

// special resolves the special timestamps that depend only on the watermarks.
func special(v *view.View, ts int64, iso Isolation) (OffsetAt, error) {
	covered := v.RemoteEnd > v.LogStart
	switch ts {
	case Latest:
		return named(v, visibleEnd(v, iso)), nil
	case Earliest:
		return named(v, v.LogStart), nil
	case EarliestLocal:
		return named(v, v.LocalLogStart), nil
	case LatestTiered:
		if !covered {
			return NoMatch(), nil
		}
		return named(v, v.RemoteEnd-1), nil
	case EarliestPendingUpload:
		if !covered && v.Index.Rows() == 0 && !v.Tiered {
			return NoMatch(), nil
		}
		return named(v, max(v.RemoteEnd, v.LogStart)), nil
	}
	return NoMatch(), tiers.Unlabeled(tiers.UnsupportedVersion, tiers.E(tiers.Other, "", "", "unsupported timestamp %d: a negative timestamp must be a special value such as -1 (latest) or -2 (earliest)", ts))
}

// named returns the result for an offset that has no associated timestamp.
func named(v *view.View, o tiers.Offset) OffsetAt {
	return OffsetAt{o, -1, v.Lineage.EpochFor(o)}
}

// findTime returns the first record in [LogStart, end) with timestamp >= ts.
func (rd *Reader) findTime(ctx context.Context, v *view.View, ts int64, end tiers.Offset) (OffsetAt, error) {
	searched := v.LogStart
	for p := range v.Index.Pieces(v.LogStart, min(v.LocalReadStart(), end), v.Readable()) {
		searched = p.End
		if p.Segment.MaxTimestamp < ts {
			continue
		}
		s, err := rd.OpenSegment(ctx, p.Segment)
		if err != nil {
			return NoMatch(), err
		}
		found, err := s.firstAt(ctx, ts, p.From, p.End)
		if err != nil {
			return NoMatch(), err
		}
		if found.Offset != tiers.NoOffset {
			found.Epoch = v.Lineage.EpochFor(found.Offset)
			return found, nil
		}
	}
	if err := rd.hidden(searched, min(v.LocalReadStart(), end)); err != nil {
		return NoMatch(), err
	}
	done, err := rd.Disk.Scan(ctx)
	if err != nil {
		return NoMatch(), err
	}
	defer done()
	off, at, ok, err := v.Files.FindTime(ts, max(v.LogStart, v.LocalReadStart()), end)
	if err != nil || !ok {
		return NoMatch(), rd.searchFailed(err)
	}
	return OffsetAt{off, at, v.Lineage.EpochFor(off)}, nil
}

// hidden fails a remote search that reached at if there is a gap before end, where the true first
// match could be (R15).
func (rd *Reader) hidden(at, end tiers.Offset) error {
	if at >= end {
		return nil
	}
	return tiers.E(tiers.OffsetNotAvailable, "list offsets", rd.Place,
		"the search cannot complete because offset %d is missing from both the local disk and the bucket: restore its objects, or delete the records up to the end of the gap with `strandline topic trim`", at)
}

func (rd *Reader) searchFailed(err error) error {
	if err == nil {
		return nil
	}
	return tiers.E(cmp.Or(tiers.KindOf(err), tiers.StorageFailed), "list offsets", rd.Place, "search the local log: %w", err)
}

// findNewest returns the first record that has the largest timestamp in any tier.
func (rd *Reader) findNewest(ctx context.Context, v *view.View, end tiers.Offset) (OffsetAt, error) {
	best, err := rd.newestOnDisk(ctx, v, end)
	if err != nil {
		return NoMatch(), err
	}
	searched := v.LogStart
	for p := range v.Index.Pieces(v.LogStart, min(v.LocalReadStart(), end), v.Readable()) {
		searched = p.End
		if p.Segment.MaxTimestamp < max(best.Timestamp, 0) {
			continue
		}
		s, err := rd.OpenSegment(ctx, p.Segment)
		if err != nil {
			return NoMatch(), err
		}
		found, err := s.newest(ctx, p, max(best.Timestamp, 0))
		if err != nil {
			return NoMatch(), err
		}
		if found.Timestamp > best.Timestamp || found.Timestamp == best.Timestamp && found.Timestamp >= 0 && found.Offset < best.Offset {
			best = found
		}
	}
	if err := rd.hidden(searched, min(v.LocalReadStart(), end)); err != nil {
		return NoMatch(), err
	}
	if best.Offset != tiers.NoOffset {
		best.Epoch = v.Lineage.EpochFor(best.Offset)
	}
	return best, nil
}

func (rd *Reader) newestOnDisk(ctx context.Context, v *view.View, end tiers.Offset) (OffsetAt, error) {
	done, err := rd.Disk.Scan(ctx)
	if err != nil {
		return NoMatch(), err
	}
	defer done()
	off, at, ok, err := v.Files.MaxTimestamp(max(v.LogStart, v.LocalReadStart()), end)
	if err != nil || !ok {
		return NoMatch(), rd.searchFailed(err)
	}
	return OffsetAt{off, at, tiers.NoEpoch}, nil
}
