package local

// A log that has evicted an offset cannot compare its record with another copy. It still knows how late that record
// can have been dated, so a copy with a later timestamp is from another history.

import (
	"github.com/strandline-io/strandline/tiers"
)

// EvictedTimes limits the timestamps of the records that a log has evicted. The zero value covers no offset.
type EvictedTimes struct {
	From tiers.Offset `json:"from"`
	End  tiers.Offset `json:"end"`
	// Latest is at least every timestamp in [From, End), even of the records that compaction has removed. It is also at
	// least the time of the last eviction, which allows for records that the log has never had.
	Latest int64 `json:"latest"`
}

// EvictedTimes returns what the log knows about the offsets before LocalLogStart.
func (l *Log) EvictedTimes() EvictedTimes {
	times, start := l.integrity.Times, l.LocalLogStart()
	if times.End != start { // a crash, a repair or an earlier release has moved the start
		times.From, times.End = start, start
	}
	return times
}

// noteRemoval raises the limit for segments whose records are about to be removed.
func (l *Log) noteRemoval(segments []*segment) {
	for _, s := range segments {
		l.integrity.Times.Latest = max(l.integrity.Times.Latest, s.facts(s.base).MaxTimestamp)
	}
}

// timesWithout returns the EvictedTimes that follow an eviction of the first n segments.
func (l *Log) timesWithout(n int) EvictedTimes {
	l.noteRemoval(l.segs[:n])
	times := l.EvictedTimes()
	times.End, times.Latest = l.segs[n].base, max(times.Latest, l.o.Now().UnixMilli())
	return times
}

func (st Start) evictedTimes() (unknown EvictedTimes) {
	if st.Latest == 0 || st.LogStart == st.At {
		return unknown
	}
	return EvictedTimes{From: st.LogStart, End: st.At, Latest: st.Latest}
}

// forgetEvictedTimes precedes a restart, after which the same offsets can name other records.
func (l *Log) forgetEvictedTimes() error {
	if l.integrity.Times == (EvictedTimes{}) {
		return nil
	}
	next := l.integrity
	next.Times = EvictedTimes{}
	if err := l.o.Disk.ForDeletion(func() error { return l.writeState(integrityFile, next) }); err != nil {
		return err
	}
	l.integrity = next
	return nil
}
