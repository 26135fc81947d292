package local

// A log cannot compare a record that eviction or compaction has removed with another copy. It still knows how late
// that record can have been dated, so a copy with a later timestamp is from another history.

import (
	"math"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// evictedTimes says that no record below End is dated after Latest. It counts only while the local log starts at End.
type evictedTimes struct {
	End    tiers.Offset `json:"end"`
	Latest int64        `json:"latest"`
}

// LatestTimestamp returns a limit for the timestamps of all records up to the log end, including evicted ones. It is
// at least the time of the last eviction, and math.MaxInt64 if no limit is known.
func (l *Log) LatestTimestamp() int64 { return max(l.currentTimes().Latest, l.latestIn(l.segs)) }

// currentTimes covers the offsets below the local log. After a restart, a repair, a crash or an earlier release, the
// log has not counted their timestamps.
func (l *Log) currentTimes() evictedTimes {
	times, start := l.times, l.LocalLogStart()
	if times.End != start {
		return evictedTimes{End: start, Latest: max(times.Latest, l.latestAllowed(l.o.Now()))}
	}
	return times
}

// latestAllowed is the limit for any record that was written until a time.
func (l *Log) latestAllowed(until time.Time) int64 {
	if l.o.Config.TimestampAfter == 0 {
		return math.MaxInt64
	}
	return until.Add(l.o.Config.TimestampAfter).UnixMilli()
}

// latestIn is the limit for some segments, including the records that a rewrite has removed from them.
func (l *Log) latestIn(segments []*segment) (latest int64) {
	for _, s := range segments {
		facts := s.facts(tiers.NoOffset)
		latest = max(latest, facts.MaxTimestamp)
		if facts.SwappedCRC != 0 {
			latest = max(latest, l.latestAllowed(facts.Modified))
		}
	}
	return latest
}

// noteEvicted extends the times to the first n segments, which are about to leave the log. The clock covers records
// that are missing from them, as after an accepted loss.
func (l *Log) noteEvicted(n int) {
	latest := max(l.currentTimes().Latest, l.latestIn(l.segs[:n]), l.o.Now().UnixMilli())
	l.times = evictedTimes{End: l.segs[n].base, Latest: latest}
}

// forgetRemoved drops the evictedTimes and the trimmedEpochs. It precedes a restart, after which the same offsets can
// name other records.
func (l *Log) forgetRemoved() error {
	l.times = evictedTimes{}
	if l.integrity.Times == l.times && l.integrity.Trimmed == (trimmedEpochs{}) {
		return nil
	}
	next := l.integrity
	next.Times, next.Trimmed = l.times, trimmedEpochs{}
	if err := l.o.Disk.ForDeletion(func() error { return l.writeState(integrityFile, next) }); err != nil {
		return err
	}
	l.integrity = next
	return nil
}
