package partition

// Earlier versions stored the max timestamp that the producer claimed, and the time indexes repeat
// it. A lookup by time therefore also reads the unvalidated segments that were written late enough
// to hold a better result. An owner reads each of them once and remembers the wrong headers.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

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

// validatedFrom returns the offset from which batch headers are known to be correct.
func (s *state) validatedFrom() tiers.Offset { return s.id.replicated(s.local.ValidatedFrom()) }

// auditedSegment is the progress in one segment. The retry of a lookup that timed out resumes it.
type auditedSegment struct {
	next  tiers.Offset
	wrong []understated
}

// understated is a range within one read, and the newest timestamp that a header in it hides.
type understated struct {
	offsetRange
	newest int64
}

// correctLookup improves best, which the time indexes gave for ts or MaxTimestamp below end.
func (o *Owner) correctLookup(ctx context.Context, v *View, ts int64, end tiers.Offset, best OffsetAt) (OffsetAt, error) {
	newest := ts == MaxTimestamp
	if newest {
		ts = max(best.Timestamp, 0)
	} else if best.Offset != tiers.NoOffset {
		end = best.Offset
	}
	wrong, err := o.findUnderstated(ctx, v, ts, min(end, o.audit.end))
	if newest {
		slices.SortStableFunc(wrong, func(a, b understated) int { return cmp.Compare(b.newest, a.newest) })
	}
	for _, w := range wrong {
		if err != nil || w.newest < ts {
			continue
		}
		err = o.tools().eachTimestamp(ctx, offsetRange{w.base, min(w.end, end)}, func(at tiers.Offset, timestamp int64) bool {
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
		return noMatch(), tiers.E(tiers.Other, "list offsets", o.place, "cannot read the timestamps of records that an earlier release stored without validating them: %w", err)
	}
	return best, nil
}

// findUnderstated returns the wrong headers below end in the segments that were written after ts.
func (o *Owner) findUnderstated(ctx context.Context, v *View, ts int64, end tiers.Offset) (wrong []understated, err error) {
	if end <= v.LogStart {
		return nil, nil
	}
	a := &o.audit
	select {
	case a.lock <- struct{}{}:
		defer func() { <-a.lock }()
	case <-ctx.Done():
		return nil, tiers.E(tiers.TimedOut, "", "", "%w", context.Cause(ctx))
	}
	for _, seg := range listDated(v.index, v.files.Segments(), v.LogStart, min(end, a.remoteEnd)) {
		if seg.written.Add(producerClockSkew).UnixMilli() < ts {
			continue
		}
		if a.segments[seg.base] == nil {
			if p, where := v.index.Find(max(seg.base, v.LogStart), v.authority.readable()); where == remoteindex.Covered && p.From < v.LocalLogStart {
				remote, err := o.openSegment(ctx, p.Segment)
				if err != nil {
					return nil, err
				}
				if remote.meta.Validated {
					a.remoteEnd = seg.base
					break
				}
			}
			a.segments[seg.base] = &auditedSegment{next: seg.base}
		}
		audited := a.segments[seg.base]
		if err := audited.advance(ctx, o.tools(), min(seg.end, end)); err != nil {
			return nil, err
		}
		wrong = append(wrong, audited.wrong...)
	}
	return wrong, nil
}

// advance compares the headers up to end with their records.
func (a *auditedSegment) advance(ctx context.Context, t tools, end tiers.Offset) error {
	d := batch.NewDecoder(0)
	for a.next = max(a.next, t.log.View().LogStart); a.next < end; {
		res, err := t.log.Read(ctx, ReadRequest{From: a.next, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: verifyReadBytes, MinOne: true})
		if err != nil || len(res.Records) == 0 {
			return err
		}
		done, err := t.scan(ctx)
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
				last.end, last.newest = b.Next(), max(last.newest, newest)
			default:
				a.wrong, merge = append(a.wrong, understated{offsetRange{b.BaseOffset, b.Next()}, newest}), true
			}
		}
		done()
		a.next = nextAfter(res.Records, end)
	}
	return nil
}
