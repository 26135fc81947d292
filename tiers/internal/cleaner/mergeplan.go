package cleaner

import (
	"math"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
)

// Merging holds a topic's settings for merging small remote segments. The zero value merges nothing.
type Merging struct {
	On        bool
	Span      time.Duration // the longest time that a merged segment may cover
	Bytes     int64         // the largest size of a merged segment
	Retention time.Duration // the age at which records expire; 0 if they do not
	KeepLocal bool          // background merges leave the segments that are on local disk alone
}

const (
	day  = 24 * time.Hour
	week = 7 * day

	// maxMergeSources bounds the transaction that commits a merge. By default, a week has up to 750 uploads.
	maxMergeSources = 1024
	// smallShare is how many segments must fit into a merged one for a background merge to be worth its upload.
	smallShare = 8
)

// windows returns the lengths of the fixed windows of time within which segments merge, in
// milliseconds. The long one is a multiple of the short one.
func (m Merging) windows() (short, long int64) {
	short = max(1, min(m.Span, day).Milliseconds())
	return short, max(short, min(m.Span, week).Milliseconds()/short*short)
}

// MergePlan selects the segments to merge, from their rows alone.
//
// A segment belongs to the window of time that contains its newest timestamp. Neighbors merge when
// their day has ended, and again when their week has, so a record is uploaded at most three times.
// Merging each new segment into its predecessor would instead upload the same bytes again and again.
type MergePlan struct {
	Merging
	Now         int64
	Start, Seal tiers.Offset // Seal is 0 in a classic partition
	LocalStart  tiers.Offset
	Requested   bool                     // an operator asked for it, so age and local copies do not matter
	Skip        map[tiers.SegmentID]bool // segments whose content has prevented a merge
}

// Runs returns the runs of units that each become one segment, in offset order.
func (m MergePlan) Runs(units []Unit) (runs [][]Unit) {
	for len(units) > 0 {
		run := units[:m.runLength(units)]
		units = units[len(run):]
		if !m.Requested && len(run) > 1 {
			run = m.worthwhile(run, units)
		}
		if len(run) > 1 {
			runs = append(runs, run)
		}
	}
	return runs
}

// runLength returns how many of the first units fit into one segment, and at least 1.
func (m MergePlan) runLength(units []Unit) int {
	head := &units[0]
	if !m.eligible(head) {
		return 1
	}
	n, size := 1, head.Size
	for ; n < min(len(units), maxMergeSources); n++ {
		u := &units[n]
		size += u.Size
		fits := size <= m.Bytes && u.End-1-head.Base <= math.MaxInt32
		adjacent := u.Base == units[n-1].End && u.Base != m.Seal
		// Records without timestamps age from their upload, which a neighbor's timestamps would override.
		agesAlike := m.windowEnd(u) == m.windowEnd(head) && (u.MaxTimestamp < 0) == (head.MaxTimestamp < 0)
		if !fits || !adjacent || !agesAlike || !m.eligible(u) {
			break
		}
	}
	return n
}

func (m MergePlan) eligible(u *Unit) bool {
	if u.Base < m.Start || u.Base < m.Seal && m.Seal < u.End || len(u.pieces) == 0 {
		return false
	}
	// The merged segment takes the producer snapshot of the last piece, which must be that of the log.
	if last := u.pieces[len(u.pieces)-1]; last.End != u.End || last.Segment.End != u.End {
		return false
	}
	for _, row := range u.rows {
		if view.IsGap(row) || m.Skip[row.ID] {
			return false
		}
		if (row.MaxTimestamp < 0) != (u.MaxTimestamp < 0) {
			return false
		}
	}
	return m.Requested || u.Size <= m.Bytes/smallShare
}

// windowEnd returns the end of the long window of a unit if that has passed, or else of its short one.
func (m MergePlan) windowEnd(u *Unit) int64 {
	short, long := m.windows()
	at := min(u.MaxTimestamp, Never-long)
	if at < 0 {
		at = u.uploadedAt().UnixMilli()
	}
	if end := at - at%long + long; m.Requested || end <= m.Now {
		return end
	}
	return at - at%short + short
}

// worthwhile returns the part of a run that is worth merging in the background now.
func (m MergePlan) worthwhile(run, following []Unit) []Unit {
	last := &run[len(run)-1]
	end := m.windowEnd(last)
	expiresSoon := m.Retention > 0 && m.Now-end > m.Retention.Milliseconds()/4*3
	if len(following) == 0 { // more segments of the window may be on their way
		short, _ := m.windows()
		end = max(min(end, m.Now), last.uploadedAt().UnixMilli()) + short/12
	}
	if m.Now < end || expiresSoon || m.KeepLocal && last.End > m.LocalStart {
		return nil
	}
	// Records with old timestamps can keep arriving, and must not have their window uploaded each time.
	if run[0].rows[0].Generation > 0 && run[0].Size > 2*sizeOf(run[1:]) {
		return run[1:]
	}
	return run
}

func sizeOf(units []Unit) (bytes int64) {
	for i := range units {
		bytes += units[i].Size
	}
	return bytes
}

// uploadedAt returns when the newest row of a unit was uploaded.
func (u *Unit) uploadedAt() (at time.Time) {
	for _, row := range u.rows {
		if row.CreatedAt.After(at) {
			at = row.CreatedAt
		}
	}
	return at
}
