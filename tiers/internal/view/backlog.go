package view

import (
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/eviction"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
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

// DiskOnly sums the local segments with records below end that the bucket lacks. The caller holds a
// reference to v.Files.
func (v *View) DiskOnly(end tiers.Offset) (d DiskOnly) {
	for _, seg := range v.Files.Segments() {
		if v.Uploaded(max(seg.Base, v.RemoteEnd), min(seg.Next, end)) {
			continue
		}
		first := seg.FirstAppend
		if first.IsZero() || first.After(seg.Modified) {
			first = seg.Modified
		}
		d.Add(DiskOnly{Bytes: seg.Size, Oldest: first})
	}
	return d
}

// Stranded returns the local ranges, from an offset on, that are neither in the WAL nor in a remote
// segment. They arise when the WAL skips lost commits. A follower reports none, because its index may
// be older than the WAL's start.
func (v *View) Stranded(from tiers.Offset) []local.Range {
	from, end := max(from, v.LocalLogStart, v.RemoteEnd), min(v.WALStart, v.LocalLogEnd)
	if v.WAL == nil || !v.Leads || from >= end {
		return nil
	}
	return v.NotUploaded(from, end)
}

// DiskUsage describes the local segments for an eviction plan. The caller adds the limits that only
// the loop knows. evictions is the backoff of failed evictions.
func (v *View) DiskUsage(onDisk []local.Segment, evictions jobs.Backoff, now time.Time) eviction.Log {
	l := eviction.Log{Leads: v.Leads, CommittedEnd: min(v.HighWatermark, v.LocalLogEnd), StableEnd: v.LastStable}
	for _, seg := range onDisk {
		l.Segments = append(l.Segments, eviction.Segment{End: seg.Next, Bytes: seg.Size, Written: seg.Modified})
	}
	switch {
	case !v.Tiered:
		l.Whole = eviction.Paused
	case !evictions.Due(now):
		l.Whole = eviction.Failing(evictions.Failures, eviction.EvictionFails)
	}
	return l
}

// OutcomesInWAL returns how the transactions that are open at an offset end, if the local log may lack
// their markers. An upload must not wait for those: the records before them may not fit on the disk.
func (v *View) OutcomesInWAL(at tiers.Offset) ([]local.Outcome, error) {
	if v.WAL == nil || v.LocalLogEnd >= v.LogEnd {
		return nil, nil
	}
	return v.WAL.Outcomes(at)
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
