package partition

// Grace period (ER9): a segment that a policy expires leaves the log and the disk immediately.
// Its row and objects are kept for Envelope.Grace and then deleted (remotedelete.go). The log
// start never decreases, so records can be recovered only from the objects, which are Kafka .log
// files.
//
// The start of the period is not stored. A new owner restarts it for unmarked rows below the log
// start, so it can be longer than configured but never shorter.

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// holdCheck is the interval at which segments under a legal hold are checked again. Lifting the
// hold wakes the loop immediately.
const holdCheck = time.Hour

// Trash summarizes the segments that a policy expired and that are still in the bucket.
type Trash struct {
	Segments int
	Bytes    int64     // size of the records
	Next     time.Time // next deletion; zero under a legal hold
}

// graceStart returns the start of the grace period for a segment deleted for the given reason, or
// zero if there is no grace period.
func (*remoteDeleter) graceStart(s *state, reason string) time.Time {
	if reason == reasonPolicy || reason == reasonBelow {
		return s.now()
	}
	return time.Time{}
}

// graceEnd returns the end of a segment's grace period, or zero if it has none. A legal hold
// extends it; deleting the topic's remote data ends it.
func (*remoteDeleter) graceEnd(s *state, d *obsoleteSegment) time.Time {
	r := s.config.Retention
	switch {
	case d.expired.IsZero() || d.phase != unmarked || s.disabler.active(s):
		return time.Time{}
	case r.LegalHold:
		return s.now().Add(holdCheck)
	case r.Envelope.Grace <= 0:
		return time.Time{}
	}
	return d.expired.Add(r.Envelope.Grace)
}

// graceTotals summarizes the segments in their grace period.
func (rd *remoteDeleter) graceTotals(s *state, now time.Time) (t Trash) {
	for _, d := range rd.list {
		until := rd.graceEnd(s, d)
		if !until.After(now) {
			continue
		}
		t.Segments++
		t.Bytes += d.seg.Size
		if !s.config.Retention.LegalHold && (t.Next.IsZero() || until.Before(t.Next)) {
			t.Next = until
		}
	}
	return t
}

// inGrace reports whether a segment is in its grace period.
func (rd *remoteDeleter) inGrace(s *state, id tiers.SegmentID) bool {
	d := rd.byID[id]
	return d != nil && rd.graceEnd(s, d).After(s.now())
}
