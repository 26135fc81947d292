package partition

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/plan"
)

const (
	verifyJobBytes = 64 << 20  // a job takes segments until it has this much
	verifyRetry    = time.Hour // after a segment could not be read
)

// timestampVerifier keeps a wrong batch header from expiring records. Earlier versions stored
// the max timestamp that the producer claimed. So if a segment
// predates this owner, and its headers make it clearly older than its write time does, its
// records are read before it expires. Results live in memory and replace the headers' value.
type timestampVerifier struct {
	oneJob
	validatedFrom tiers.Offset // batches from here on passed validation
	results       map[read.Span]verifiedTime
}

type verifiedTime struct {
	newest  int64
	retryAt time.Time // set if the records were unreadable and newest is the write time
}

func (tv *timestampVerifier) trustFrom(o tiers.Offset) { tv.validatedFrom = o }

// datedSegments lists the non-empty segments that overlap [log start, end).
func (s *state) datedSegments(end tiers.Offset) []read.Dated {
	return read.ListDated(s.index(), s.local.Segments(), s.authority().Start, end)
}

// expirable returns how far towards end the log may expire now, and starts to verify the
// segments in the way. age is the retention time, or plan.Forever if a policy decides.
func (tv *timestampVerifier) expirable(s *state, now time.Time, end tiers.Offset, age time.Duration) tiers.Offset {
	if min(end, tv.validatedFrom) <= s.authority().Start {
		return end
	}
	// Every segment is written somewhat after its newest record was created.
	tolerance := time.Hour
	if age >= 0 {
		tolerance = min(max(age/100, time.Minute), tolerance)
	}
	job, size := verifyTimesJob{tokens: s.tokens(), name: s.id.Name}, int64(0)
	for _, seg := range s.datedSegments(min(end, tv.validatedFrom)) {
		_, verified := tv.results[seg.Span]
		expiredAnyway := age >= 0 && s.ageTime(now).Sub(seg.Written) >= age
		// A segment without any timestamp ages by its write time already.
		suspect := seg.Claimed >= 0 && seg.Written.Sub(time.UnixMilli(seg.Claimed)) > tolerance
		if suspect && !verified && !expiredAnyway && size < verifyJobBytes {
			job.segments, size = append(job.segments, seg), size+seg.Size
		}
	}
	if len(job.segments) == 0 {
		return end
	}
	if !tv.busy {
		tv.busy = true
		s.todo = append(s.todo, job)
	}
	return job.segments[0].Base
}

func (tv *timestampVerifier) tick(s *state, now time.Time) {
	maps.DeleteFunc(tv.results, func(r read.Span, v verifiedTime) bool {
		return r.End <= s.authority().Start || !v.retryAt.IsZero() && now.After(v.retryAt)
	})
}

// newest returns a segment's max timestamp, raised to the verified one if that is known.
func (tv *timestampVerifier) newest(base, end tiers.Offset, claimed int64) int64 {
	if v, ok := tv.results[read.Span{Base: base, End: end}]; ok {
		return max(claimed, v.newest)
	}
	return claimed
}

// correct applies newest to the segments of f, in place.
func (tv *timestampVerifier) correct(f plan.PassFacts) plan.PassFacts {
	for i := range f.Total.Rows {
		r := &f.Total.Rows[i]
		r.MaxTimestamp = tv.newest(r.Base, r.End, r.MaxTimestamp)
	}
	for i, l := range f.Total.Local {
		f.Total.Local[i].MaxTimestamp = tv.newest(l.Base, l.Next, l.MaxTimestamp)
	}
	return f
}

// correctRows applies newest to a sequence of remote segments.
func (tv *timestampVerifier) correctRows(rows iter.Seq[tiers.RemoteSegment]) iter.Seq[tiers.RemoteSegment] {
	return func(yield func(tiers.RemoteSegment) bool) {
		rows(func(r tiers.RemoteSegment) bool {
			r.MaxTimestamp = tv.newest(r.Base, r.End, r.MaxTimestamp)
			return yield(r)
		})
	}
}

type verifyTimesJob struct {
	tokens   tokens
	name     tiers.TopicPartition
	segments []read.Dated
}

func (j verifyTimesJob) point() Point { return pointAt("times.verify", j.name, j.segments[0].Base) }

func (j verifyTimesJob) run(ctx context.Context, t tools) outcome {
	done := verifyTimesDone{verifyTimesJob: j}
	for _, seg := range j.segments {
		newest := int64(-1)
		done.err = t.reader.EachTimestamp(ctx, seg.Span, func(_ tiers.Offset, timestamp int64) bool {
			newest = max(newest, timestamp)
			return true
		})
		if done.err != nil {
			break
		}
		done.newest = append(done.newest, newest)
	}
	return done
}

type verifyTimesDone struct {
	verifyTimesJob
	newest []int64 // of the first segments
	err    error   // of the segment after those
}

func (r verifyTimesDone) on(s *state) {
	tv := &s.timestamps
	if tv.busy = false; s.offline() != nil || s.closing {
		return
	}
	s.retention.scheduleBy(s.now())
	if r.tokens != s.tokens() {
		return
	}
	if tv.results == nil {
		tv.results = map[read.Span]verifiedTime{}
	}
	for i, newest := range r.newest {
		seg := r.segments[i]
		if tv.results[seg.Span] = (verifiedTime{newest: newest}); newest > seg.Claimed {
			s.log.Info("batch headers of a segment have older timestamps than its records; retention uses the records' timestamps",
				"base_offset", seg.Base, "end_offset", seg.End, "max_timestamp", time.UnixMilli(newest).UTC())
		}
	}
	if r.err != nil {
		seg := r.segments[len(r.newest)]
		tv.results[seg.Span] = verifiedTime{seg.Written.UnixMilli(), s.now().Add(verifyRetry)}
		s.log.Warn("cannot verify the record timestamps of a segment; retention uses the time when the segment was written", "base_offset", seg.Base, "end_offset", seg.End, "err", r.err)
	}
}

// FindUnindexed complements ListOffset for callers that delete by time. It returns the first
// record below end that is not older than ts among those that the time index can miss, or
// NoOffset. These are records under an unvalidated batch header, and segments without
// timestamps. A record without a timestamp is dated by its segment's write time.
func (o *Owner) FindUnindexed(ctx context.Context, ts int64, end tiers.Offset) (OffsetAt, error) {
	const op = "verify timestamps"
	segments, err := query(ctx, o, op, func(s *state) ([]read.Dated, error) {
		if err := s.checkLeader(op); err != nil {
			return nil, err
		}
		return slices.DeleteFunc(s.datedSegments(end), func(seg read.Dated) bool {
			return seg.Written.UnixMilli() < ts || seg.Base >= s.timestamps.validatedFrom && seg.Claimed >= 0
		}), nil
	})
	if err != nil {
		return read.NoMatch(), err
	}
	return o.reader.FindIn(ctx, segments, ts, end)
}

// validatedFrom returns the offset from which batch headers are known to be correct.
func (s *state) validatedFrom() tiers.Offset { return s.id.replicated(s.local.ValidatedFrom()) }
