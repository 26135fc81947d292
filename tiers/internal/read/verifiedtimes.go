package read

import (
	"context"
	"iter"
	"maps"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
)

const (
	verifyJobBytes = 64 << 20  // a job takes segments until it has this much
	verifyRetry    = time.Hour // after a segment could not be read
)

// VerifiedTimes holds the newest record timestamps of the unvalidated segments that have been read.
// They replace the values of the batch headers. The zero value is ready.
type VerifiedTimes struct{ results map[Span]verifiedTime }

type verifiedTime struct {
	newest  int64
	retryAt time.Time // set if the records were unreadable and newest is the write time
}

// Suspects returns the next segments that must be read before they expire. age is the retention
// time, or plan.Forever if a policy decides.
func (t *VerifiedTimes) Suspects(segments []Dated, now time.Time, age time.Duration) (out []Dated) {
	// Every segment is written somewhat after its newest record was created.
	tolerance := time.Hour
	if age >= 0 {
		tolerance = min(max(age/100, time.Minute), tolerance)
	}
	var size int64
	for _, seg := range segments {
		_, verified := t.results[seg.Span]
		expiredAnyway := age >= 0 && now.Sub(seg.Written) >= age
		// A segment without any timestamp ages by its write time already.
		suspect := seg.Claimed >= 0 && seg.Written.Sub(time.UnixMilli(seg.Claimed)) > tolerance
		if suspect && !verified && !expiredAnyway && size < verifyJobBytes {
			out, size = append(out, seg), size+seg.Size
		}
	}
	return out
}

// Prune forgets the segments below the log start, and the failures that are due for a retry.
func (t *VerifiedTimes) Prune(start tiers.Offset, now time.Time) {
	maps.DeleteFunc(t.results, func(r Span, v verifiedTime) bool {
		return r.End <= start || !v.retryAt.IsZero() && now.After(v.retryAt)
	})
}

// newest returns a segment's max timestamp, raised to the verified one if that is known.
func (t *VerifiedTimes) newest(base, end tiers.Offset, claimed int64) int64 {
	if v, ok := t.results[Span{base, end}]; ok {
		return max(claimed, v.newest)
	}
	return claimed
}

// Correct applies the verified timestamps to the segments of f, in place.
func (t *VerifiedTimes) Correct(f plan.PassFacts) plan.PassFacts {
	for i := range f.Total.Rows {
		r := &f.Total.Rows[i]
		r.MaxTimestamp = t.newest(r.Base, r.End, r.MaxTimestamp)
	}
	for i, l := range f.Total.Local {
		f.Total.Local[i].MaxTimestamp = t.newest(l.Base, l.Next, l.MaxTimestamp)
	}
	return f
}

// CorrectRows applies the verified timestamps to a sequence of remote segments.
func (t *VerifiedTimes) CorrectRows(rows iter.Seq[tiers.RemoteSegment]) iter.Seq[tiers.RemoteSegment] {
	return func(yield func(tiers.RemoteSegment) bool) {
		rows(func(r tiers.RemoteSegment) bool {
			r.MaxTimestamp = t.newest(r.Base, r.End, r.MaxTimestamp)
			return yield(r)
		})
	}
}

// ScannedTimes is the result of ScanTimes.
type ScannedTimes struct {
	segments []Dated
	newest   []int64 // of the first segments
	err      error   // of the segment after those
}

// ScanTimes reads the newest record timestamp of each segment, up to the first that fails.
func (rd *Reader) ScanTimes(ctx context.Context, segments []Dated) ScannedTimes {
	out := ScannedTimes{segments: segments}
	for _, seg := range segments {
		newest := int64(-1)
		out.err = rd.EachTimestamp(ctx, seg.Span, func(_ tiers.Offset, timestamp int64) bool {
			newest = max(newest, timestamp)
			return true
		})
		if out.err != nil {
			break
		}
		out.newest = append(out.newest, newest)
	}
	return out
}

// Add records the result of a scan.
func (t *VerifiedTimes) Add(r ScannedTimes, now time.Time, log hclog.Logger) {
	if t.results == nil {
		t.results = map[Span]verifiedTime{}
	}
	for i, newest := range r.newest {
		seg := r.segments[i]
		t.results[seg.Span] = verifiedTime{newest: newest}
		if newest > seg.Claimed {
			log.Info("batch headers of a segment have older timestamps than its records; "+
				"retention uses the records' timestamps",
				"base_offset", seg.Base, "end_offset", seg.End, "max_timestamp", time.UnixMilli(newest).UTC())
		}
	}
	if r.err != nil {
		seg := r.segments[len(r.newest)]
		t.results[seg.Span] = verifiedTime{seg.Written.UnixMilli(), now.Add(verifyRetry)}
		log.Warn("cannot verify the record timestamps of a segment; retention uses the time when the segment was written",
			"base_offset", seg.Base, "end_offset", seg.End, "err", r.err)
	}
}
