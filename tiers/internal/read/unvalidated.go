package read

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

// Earlier versions stored the max timestamp that the producer claimed, and the time indexes repeat
// it. A lookup by time therefore also reads the unvalidated segments that were written late enough
// to hold a better result. An owner reads each of them once and remembers the wrong headers.

// producerClockSkew is how far a record under a wrong header may be dated after its write time.
const producerClockSkew = time.Minute

// headerAudit holds what lookups have learned about unvalidated batches.
type headerAudit struct {
	end  tiers.Offset  // batches from here on are validated; constant
	lock chan struct{} // guards the fields below; has capacity 1

	remoteEnd tiers.Offset                     // end, lowered by what segment metadata shows
	segments  map[tiers.Offset]*auditedSegment // by base offset
}

func newHeaderAudit(end tiers.Offset) headerAudit {
	return headerAudit{end, make(chan struct{}, 1), end, map[tiers.Offset]*auditedSegment{}}
}

// auditedSegment is the progress in one segment. The retry of a lookup that timed out resumes it.
type auditedSegment struct {
	next  tiers.Offset
	wrong []understated
}

// understated is a range within one read, and the newest timestamp that a header in it hides.
type understated struct {
	Span
	newest int64
}

// correctLookup improves best, which the time indexes gave for ts or MaxTimestamp below end.
func (rd *Reader) correctLookup(ctx context.Context, v *view.View, ts int64, end tiers.Offset, best OffsetAt) (OffsetAt, error) {
	newest := ts == MaxTimestamp
	if newest {
		ts = max(best.Timestamp, 0)
	} else if best.Offset != tiers.NoOffset {
		end = best.Offset
	}
	wrong, err := rd.findUnderstated(ctx, v, ts, min(end, rd.audit.end))
	if newest {
		slices.SortStableFunc(wrong, func(a, b understated) int { return cmp.Compare(b.newest, a.newest) })
	}
	for _, w := range wrong {
		if err != nil || w.newest < ts {
			continue
		}
		err = rd.EachTimestamp(ctx, Span{w.Base, min(w.End, end)}, func(at tiers.Offset, timestamp int64) bool {
			if timestamp < ts || timestamp == best.Timestamp && at > best.Offset {
				return true
			}
			if best = (OffsetAt{at, timestamp, v.Lineage.EpochFor(at)}); newest {
				ts = timestamp
			} else {
				end = at
			}
			return newest
		})
	}
	if err != nil {
		return NoMatch(), tiers.E(tiers.Other, "list offsets", rd.Place, "cannot read the timestamps of records that an earlier release stored without validating them: %w", err)
	}
	return best, nil
}

// findUnderstated returns the wrong headers below end in the segments that were written after ts.
func (rd *Reader) findUnderstated(ctx context.Context, v *view.View, ts int64, end tiers.Offset) (wrong []understated, err error) {
	if end <= v.LogStart {
		return nil, nil
	}
	a := &rd.audit
	select {
	case a.lock <- struct{}{}:
		defer func() { <-a.lock }()
	case <-ctx.Done():
		return nil, tiers.E(tiers.TimedOut, "", "", "%w", context.Cause(ctx))
	}
	for _, seg := range ListDated(v.Index, v.Files.Segments(), v.LogStart, min(end, a.remoteEnd)) {
		if seg.Written.Add(producerClockSkew).UnixMilli() < ts {
			continue
		}
		if a.segments[seg.Base] == nil {
			if p, where := v.Index.Find(max(seg.Base, v.LogStart), v.Readable()); where == remoteindex.Covered && p.From < v.LocalLogStart {
				opened, err := rd.OpenSegment(ctx, p.Segment)
				if err != nil {
					return nil, err
				}
				if opened.meta.Validated {
					a.remoteEnd = seg.Base
					break
				}
			}
			a.segments[seg.Base] = &auditedSegment{next: seg.Base}
		}
		audited := a.segments[seg.Base]
		if err := audited.advance(ctx, rd, min(seg.End, end)); err != nil {
			return nil, err
		}
		wrong = append(wrong, audited.wrong...)
	}
	return wrong, nil
}

// advance compares the headers up to end with their records.
func (a *auditedSegment) advance(ctx context.Context, rd *Reader, end tiers.Offset) error {
	d := batch.NewDecoder(0)
	for a.next = max(a.next, rd.Latest().LogStart); a.next < end; {
		res, err := rd.Read(ctx, Request{From: a.next, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: scanBytes, MinOne: true})
		if err != nil || len(res.Records) == 0 {
			return err
		}
		done, err := rd.Disk.Scan(ctx)
		if err != nil {
			return err
		}
		merge := false
		for b, err := range batch.Split(res.Records) {
			if err != nil {
				done()
				return err
			}
			newest := int64(-1)
			err = d.Timestamps(b.Bytes, func(_ tiers.Offset, timestamp int64) bool {
				newest = max(newest, timestamp)
				return true
			})
			switch {
			case err != nil: // earlier versions also stored batches that no consumer can decode
				merge = false
			case newest <= b.MaxTimestamp:
			case merge:
				last := &a.wrong[len(a.wrong)-1]
				last.End, last.newest = b.Next(), max(last.newest, newest)
			default:
				a.wrong, merge = append(a.wrong, understated{Span{b.BaseOffset, b.Next()}, newest}), true
			}
		}
		done()
		a.next = NextAfter(res.Records, end)
	}
	return nil
}

// Span is the offset range [Base, End).
type Span struct{ Base, End tiers.Offset }

// Dated is a segment of either tier with the two sources of its age.
type Dated struct {
	Span
	Size    int64
	Claimed int64     // max timestamp of its batch headers
	Written time.Time // of its last append, or of its upload
}

// ListDated lists the non-empty segments that overlap [start, end).
func ListDated(index *remoteindex.Index, onDisk []local.Segment, start, end tiers.Offset) (out []Dated) {
	localStart := max(onDisk[0].Base, start)
	for row := range index.All() {
		if row.Base >= min(end, localStart) {
			break
		}
		if row.State == tiers.CopyFinished && row.End > start {
			out = append(out, Dated{Span{row.Base, row.End}, row.Size, row.MaxTimestamp, row.CreatedAt})
		}
	}
	for _, seg := range onDisk {
		if seg.Size > 0 && seg.Next > start && seg.Base < end {
			out = append(out, Dated{Span{seg.Base, seg.Next}, seg.Size, seg.MaxTimestamp, seg.Modified})
		}
	}
	return out
}

// EachTimestamp calls f for each readable record in r until f returns false.
func (rd *Reader) EachTimestamp(ctx context.Context, r Span, f func(tiers.Offset, int64) bool) error {
	d, more := batch.NewDecoder(0), true
	for next := max(r.Base, rd.Latest().LogStart); more && next < r.End; {
		limited, cancel := context.WithTimeout(ctx, scanTimeout)
		res, err := rd.Read(limited, Request{From: next, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: scanBytes, MinOne: true})
		cancel()
		if err != nil || len(res.Records) == 0 {
			return err
		}
		for b, err := range batch.Split(res.Records) {
			if err == nil && more && b.BaseOffset < r.End && !b.Control() {
				err = rd.batchTimestamps(ctx, d, b.Bytes, func(o tiers.Offset, timestamp int64) bool {
					more = o < next || o < r.End && f(o, timestamp)
					return more
				})
			}
			if err != nil {
				return err
			}
			next = b.Next()
		}
	}
	return nil
}

func (rd *Reader) batchTimestamps(ctx context.Context, d *batch.Decoder, b []byte, f func(tiers.Offset, int64) bool) error {
	done, err := rd.Disk.Scan(ctx)
	if err != nil {
		return err
	}
	defer done()
	return d.Timestamps(b, f)
}

// FindIn returns the first record of segments, below end, that is not older than ts. A record
// without a timestamp is dated by its segment's write time.
func (rd *Reader) FindIn(ctx context.Context, segments []Dated, ts int64, end tiers.Offset) (OffsetAt, error) {
	found := NoMatch()
	for _, seg := range segments {
		err := rd.EachTimestamp(ctx, Span{Base: seg.Base, End: min(seg.End, end)}, func(at tiers.Offset, timestamp int64) bool {
			if timestamp < 0 {
				timestamp = seg.Written.UnixMilli()
			}
			if timestamp >= ts {
				found.Offset, found.Timestamp = at, timestamp
			}
			return timestamp < ts
		})
		if err != nil || found.Offset != tiers.NoOffset {
			return found, err
		}
	}
	return found, nil
}
