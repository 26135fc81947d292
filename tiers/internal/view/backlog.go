package view

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
)

// DiskOnly describes the records that are on local disk and not in the bucket.
type DiskOnly struct {
	Bytes int64
	// Oldest is when the oldest of them was appended, or zero if there are none. For a segment from
	// before the last startup, it is estimated from the first timestamp or the file time.
	Oldest time.Time
}

// Add includes other in d.
func (d *DiskOnly) Add(other DiskOnly) {
	if other.Bytes > 0 && (d.Bytes == 0 || other.Oldest.Before(d.Oldest)) {
		d.Oldest = other.Oldest
	}
	d.Bytes += other.Bytes
}

// Age returns the age of the oldest record, or 0 if there is none.
func (d DiskOnly) Age(now time.Time) time.Duration {
	if d.Bytes == 0 {
		return 0
	}
	return max(0, now.Sub(d.Oldest))
}

// Lag describes the closed segments waiting for upload. It excludes the active segment.
type Lag struct {
	Bytes    int64
	Segments int
	Oldest   time.Time // last write to the oldest segment; zero if there is none
}

// LagOf summarizes the closed segments that end above at.
func LagOf(segs []local.Segment, at tiers.Offset) (l Lag) {
	for _, seg := range segs {
		if seg.Next <= at || seg.Active {
			continue
		}
		if l.Segments++; l.Segments == 1 {
			l.Oldest = seg.Modified
		}
		l.Bytes += seg.Size
	}
	return l
}
