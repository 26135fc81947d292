package partition

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

const (
	verifyJobBytes    = 64 << 20 // a job takes segments until it has this much
	verifyReadBytes   = 4 << 20
	verifyReadTimeout = time.Minute
	verifyRetry       = time.Hour // after a segment could not be read
)

// timestampVerifier keeps a wrong batch header from expiring records. Earlier versions stored
// the max timestamp that the producer claimed. So if a segment
// predates this owner, and its headers make it clearly older than its write time does, its
// records are read before it expires. Results live in memory and replace the headers' value.
type timestampVerifier struct {
	noActivity
	validatedFrom tiers.Offset // batches from here on passed validation
	busy          bool
	results       map[offsetRange]verifiedTime
}

type offsetRange struct{ base, end tiers.Offset }

type verifiedTime struct {
	newest  int64
	retryAt time.Time // set if the records were unreadable and newest is the write time
}

// datedSegment is a segment of either tier with the two sources of its age.
type datedSegment struct {
	offsetRange
	size    int64
	claimed int64     // max timestamp of its batch headers
	written time.Time // of its last append, or of its upload
}

func (*timestampVerifier) jobBudget() int { return 1 }

// datedSegments lists the non-empty segments that overlap [log start, end).
func (s *state) datedSegments(end tiers.Offset) []datedSegment {
	return listDated(s.index, s.local.Segments(), s.authority().start, end)
}

func listDated(index *remoteindex.Index, onDisk []local.Segment, start, end tiers.Offset) (out []datedSegment) {
	localStart := max(onDisk[0].Base, start)
	for row := range index.All() {
		if row.Base >= min(end, localStart) {
			break
		}
		if row.State == tiers.CopyFinished && row.End > start {
			out = append(out, datedSegment{offsetRange{row.Base, row.End}, row.Size, row.MaxTimestamp, row.CreatedAt})
		}
	}
	for _, seg := range onDisk {
		if seg.Size > 0 && seg.Next > start && seg.Base < end {
			out = append(out, datedSegment{offsetRange{seg.Base, seg.Next}, seg.Size, seg.MaxTimestamp, seg.Modified})
		}
	}
	return out
}

// expirable returns how far towards end the log may expire now, and starts to verify the
// segments in the way. age is the retention time, or plan.Forever if a policy decides.
func (tv *timestampVerifier) expirable(s *state, now time.Time, end tiers.Offset, age time.Duration) tiers.Offset {
	if min(end, tv.validatedFrom) <= s.authority().start {
		return end
	}
	// Every segment is written somewhat after its newest record was created.
	tolerance := time.Hour
	if age >= 0 {
		tolerance = min(max(age/100, time.Minute), tolerance)
	}
	job, size := verifyTimesJob{tokens: s.tokens(), name: s.id.Name}, int64(0)
	for _, seg := range s.datedSegments(min(end, tv.validatedFrom)) {
		_, verified := tv.results[seg.offsetRange]
		expiredAnyway := age >= 0 && now.Sub(seg.written) >= age
		// A segment without any timestamp ages by its write time already.
		suspect := seg.claimed >= 0 && seg.written.Sub(time.UnixMilli(seg.claimed)) > tolerance
		if suspect && !verified && !expiredAnyway && size < verifyJobBytes {
			job.segments, size = append(job.segments, seg), size+seg.size
		}
	}
	if len(job.segments) == 0 {
		return end
	}
	if !tv.busy {
		tv.busy = true
		s.todo = append(s.todo, job)
	}
	return job.segments[0].base
}

func (tv *timestampVerifier) tick(s *state, now time.Time) {
	maps.DeleteFunc(tv.results, func(r offsetRange, v verifiedTime) bool {
		return r.end <= s.authority().start || !v.retryAt.IsZero() && now.After(v.retryAt)
	})
}

// newest returns a segment's max timestamp, raised to the verified one if that is known.
func (tv *timestampVerifier) newest(base, end tiers.Offset, claimed int64) int64 {
	if v, ok := tv.results[offsetRange{base, end}]; ok {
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
	segments []datedSegment
}

func (j verifyTimesJob) point() Point { return Point{"times.verify", j.name, j.segments[0].base} }

func (j verifyTimesJob) run(ctx context.Context, t tools) outcome {
	done := verifyTimesDone{verifyTimesJob: j}
	for _, seg := range j.segments {
		newest := int64(-1)
		done.err = t.eachTimestamp(ctx, seg.offsetRange, func(_ tiers.Offset, timestamp int64) bool {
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
		tv.results = map[offsetRange]verifiedTime{}
	}
	for i, newest := range r.newest {
		seg := r.segments[i]
		if tv.results[seg.offsetRange] = (verifiedTime{newest: newest}); newest > seg.claimed {
			s.log.Info("batch headers of a segment have older timestamps than its records; retention uses the records' timestamps",
				"base_offset", seg.base, "end_offset", seg.end, "max_timestamp", time.UnixMilli(newest).UTC())
		}
	}
	if r.err != nil {
		seg := r.segments[len(r.newest)]
		tv.results[seg.offsetRange] = verifiedTime{seg.written.UnixMilli(), s.now().Add(verifyRetry)}
		s.log.Warn("cannot verify the record timestamps of a segment; retention uses the time when the segment was written", "base_offset", seg.base, "end_offset", seg.end, "err", r.err)
	}
}

// eachTimestamp calls f for each readable record in r until f returns false.
func (t tools) eachTimestamp(ctx context.Context, r offsetRange, f func(tiers.Offset, int64) bool) error {
	d, more := batch.NewDecoder(0), true
	for next := max(r.base, t.log.View().LogStart); more && next < r.end; {
		limited, cancel := context.WithTimeout(ctx, verifyReadTimeout)
		res, err := t.log.Read(limited, ReadRequest{From: next, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: verifyReadBytes, MinOne: true})
		cancel()
		if err != nil || len(res.Records) == 0 {
			return err
		}
		for b, err := range batch.Split(res.Records) {
			if err == nil && more && b.BaseOffset < r.end && !b.Control() {
				err = t.batchTimestamps(ctx, d, b.Bytes, func(o tiers.Offset, timestamp int64) bool {
					more = o < next || o < r.end && f(o, timestamp)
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

func (t tools) batchTimestamps(ctx context.Context, d *batch.Decoder, b []byte, f func(tiers.Offset, int64) bool) error {
	done, err := t.scan(ctx)
	if err != nil {
		return err
	}
	defer done()
	return d.Timestamps(b, f)
}

// FindUnindexed complements ListOffset for callers that delete by time. It returns the first
// record below end that is not older than ts among those that the time index can miss, or
// NoOffset. These are records under an unvalidated batch header, and segments without
// timestamps. A record without a timestamp is dated by its segment's write time.
func (o *Owner) FindUnindexed(ctx context.Context, ts int64, end tiers.Offset) (OffsetAt, error) {
	const op = "verify timestamps"
	var segments []datedSegment
	var failed error
	if err := o.do(ctx, op, func(s *state) {
		if failed = s.checkLeader(op); failed == nil {
			segments = slices.DeleteFunc(s.datedSegments(end), func(seg datedSegment) bool {
				return seg.written.UnixMilli() < ts || seg.base >= s.timestamps.validatedFrom && seg.claimed >= 0
			})
		}
	}); err != nil {
		return noMatch(), err
	}
	found := noMatch()
	for _, seg := range segments {
		err := o.tools().eachTimestamp(ctx, offsetRange{seg.base, min(seg.end, end)}, func(at tiers.Offset, timestamp int64) bool {
			if timestamp < 0 {
				timestamp = seg.written.UnixMilli()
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
	return found, failed
}
