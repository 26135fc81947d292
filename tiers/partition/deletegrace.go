package partition

// Grace period (ER9): what a policy lets expire is out of the log at once, and its file off
// the disk. Its row and its objects in the bucket stay for Envelope.Grace, and go then
// like everything else below the log start (remotedelete.go). A log start never falls, so
// nothing comes back into the log; the objects are Kafka's .log byte for byte.
//
// When the grace began is not stored. A new owner finds rows below the log start that
// nobody has marked, takes them for trash, and the grace begins anew: it may be longer
// than it says, never shorter.

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// holdCheck is when trash on legal hold is looked at again. What ends the hold wakes
// the loop before.
const holdCheck = time.Hour

// Trash is what expired by a policy and is in the bucket still.
type Trash struct {
	Segments int
	Bytes    int64     // of records
	Next     time.Time // when the first of them goes, zero if none does: a legal hold keeps them
}

// graceStart is the time from which the grace of a segment counts that goes for reason,
// zero if it has none.
func (*remoteDeleter) graceStart(s *state, reason string) time.Time {
	if reason == reasonPolicy || reason == reasonBelow {
		return s.now()
	}
	return time.Time{}
}

// graceEnd is until when a segment is trash, zero if it is none. A legal hold keeps it.
// Whoever has a topic leave the bucket means the trash, too.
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

// graceTotals sums up what is in the trash.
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

// inGrace reports whether a segment is in the trash.
func (rd *remoteDeleter) inGrace(s *state, id tiers.SegmentID) bool {
	d := rd.byID[id]
	return d != nil && rd.graceEnd(s, d).After(s.now())
}
