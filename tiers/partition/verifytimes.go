package partition

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

// timestampVerifier keeps a wrong batch header from expiring records. Earlier versions stored
// the max timestamp that the producer claimed. So if a segment
// predates this owner, and its headers make it clearly older than its write time does, its
// records are read before it expires. Results live in memory and replace the headers' value.
type timestampVerifier struct {
	oneJob
	read.VerifiedTimes
	validatedFrom tiers.Offset // batches from here on passed validation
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
	unvalidated := s.datedSegments(min(end, tv.validatedFrom))
	job := verifyTimesJob{s.tokens(), s.id.Name, tv.Suspects(unvalidated, s.ageTime(now), age)}
	if len(job.segments) == 0 {
		return end
	}
	if !tv.busy {
		tv.busy = true
		s.todo = append(s.todo, job)
	}
	return job.segments[0].Base
}

func (tv *timestampVerifier) tick(s *state, now time.Time) { tv.Prune(s.authority().Start, now) }

type verifyTimesJob struct {
	tokens   tokens
	name     tiers.TopicPartition
	segments []read.Dated
}

func (j verifyTimesJob) point() Point { return pointAt("times.verify", j.name, j.segments[0].Base) }

func (j verifyTimesJob) run(ctx context.Context, t tools) outcome {
	return verifyTimesDone{j.tokens, t.reader.ScanTimes(ctx, j.segments)}
}

type verifyTimesDone struct {
	tokens  tokens
	scanned read.ScannedTimes
}

func (r verifyTimesDone) on(s *state) {
	tv := &s.timestamps
	if tv.busy = false; s.offline() != nil || s.closing {
		return
	}
	s.retention.scheduleBy(s.now())
	if r.tokens == s.tokens() {
		tv.Add(r.scanned, s.now(), s.log)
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
