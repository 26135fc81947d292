package eviction

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// Use is the reason why a segment is on disk.
type Use uint8

// The uses. Those before Untiered end without outside help.
const (
	Uploaded    Use = iota // it is in the bucket and can be evicted
	Uploading              // it is closed and awaits its upload
	Active                 // it must be rolled first
	Busy                   // its partition did not respond in time
	Unconfirmed            // its upload waits for a follower, which may itself be waiting for space
	Retrying               // its upload or eviction has begun to fail

	Untiered      // its topic has no remote storage
	Paused        // its topic has remote.log.copy.disable=true
	UploadFails   // the uploads of its partition keep failing
	EvictionFails // the verification of a remote copy or a file operation keeps failing
	Transaction   // an open transaction delays its upload
	Replicas      // its upload has long been waiting for other nodes
	Switch        // a follower needs it during a switch to object-first
	TakeOver      // the node is verifying the bucket after a take-over
	Suspended     // the node has lost the bucket's claim or the control database
	Disabled      // disk.evict is false

	// Uses is the number of uses.
	Uses
)

// Held reports whether segments with this use stay on disk for an unknown time.
func (u Use) Held() bool { return u >= Untiered }

// Limits on Log.Waited.
const (
	unconfirmedAfter = 250 * time.Millisecond // other segments are rolled instead
	overdueAfter     = 500 * time.Millisecond // see Step.Overdue
)

// maxFailures is how often an operation may fail while writes wait for it. With the backoff of a
// partition, that takes up to 15 s.
const maxFailures = 4

// Failing returns the use of segments whose upload or eviction has failed some times in a row.
func Failing(failures int, lasting Use) Use {
	if failures > maxFailures {
		return lasting
	}
	return Retrying
}

// Segment is a local segment.
type Segment struct {
	End     tiers.Offset
	Bytes   int64
	Written time.Time // the last append
}

// Log describes the local segments of one replica.
type Log struct {
	Segments []Segment // in offset order; the last is the active segment
	Leads    bool

	UploadedEnd  tiers.Offset // the bucket has the records below it
	CommittedEnd tiers.Offset // the high watermark, at most the end of the local log
	StableEnd    tiers.Offset // below CommittedEnd if a transaction is open
	SwitchFrom   tiers.Offset // followers need the segments that end above it

	Whole          Use // unless it is Uploaded, the use of every segment
	UploadFailures int // in a row

	Waited  time.Duration // since the upload of Awaited was requested
	Stalled bool          // writes should no longer wait for that upload
}

// Awaited returns the end of the next segment to upload, if that depends on another node: the
// leader uploads for a follower, and followers must confirm the records of a leader.
func (l *Log) Awaited() (end tiers.Offset, ok bool) {
	for _, s := range l.Segments[:max(len(l.Segments)-1, 0)] {
		if s.End > l.UploadedEnd {
			return s.End, !l.Leads || s.End > l.CommittedEnd
		}
	}
	return 0, false
}

// use classifies segment i, given the use of the segment before it. Segments leave the disk in
// offset order, so a held segment holds all later ones.
func (l *Log) use(i int, previous Use) Use {
	s, active := l.Segments[i], i == len(l.Segments)-1
	switch {
	case l.Whole != Uploaded:
		return l.Whole
	case previous.Held(), previous == Unconfirmed:
		return previous
	case s.End > l.SwitchFrom:
		return Switch
	case s.End <= l.UploadedEnd && !active:
		return Uploaded
	case l.UploadFailures > 0:
		return Failing(l.UploadFailures, UploadFails)
	case active:
		return Active
	case s.End > l.StableEnd && l.StableEnd < l.CommittedEnd:
		return Transaction
	case l.Stalled:
		return Replicas
	case l.Waited >= unconfirmedAfter && s.End > l.CommittedEnd:
		return Unconfirmed
	}
	return Uploading
}
