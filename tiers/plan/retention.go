package plan

import (
	"math/bits"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// Limits are a log's retention limits. A negative value (Forever) means no limit.
type Limits struct {
	Bytes int64
	Age   time.Duration
}

// Young reports whether a remote segment has neither reached the age limit nor has a future
// timestamp.
func (l Limits) Young(r tiers.RemoteSegment, now time.Time) bool {
	t := remoteTime(r)
	return l.Age < 0 || !t.After(now) && now.Sub(t) < l.Age
}

// DropOldest applies the size limit of any tier (R9, R13). It returns how many of the oldest
// units can be deleted without total falling below limit.
func DropOldest(sizes []int64, total, limit int64) int {
	if limit < 0 {
		return 0
	}
	over := total - limit
	for i, s := range sizes {
		if over -= s; over < 0 {
			return i
		}
	}
	return len(sizes)
}

// LocalFacts is the input of LocalRetention.
type LocalFacts struct {
	Segments      []LocalSegment // in offset order, with the active segment last
	LogStart      tiers.Offset
	HighWatermark tiers.Offset
	RemoteEnd     tiers.Offset // exclusive end of the verified uploads
	// Copied means that uploads are on, so segments are kept until uploaded. Otherwise deleting a
	// local segment advances LogStart.
	Copied bool
	Limits Limits // local.retention.* if Copied, retention.* if not
}

// LocalDrop is the result of local retention.
type LocalDrop struct {
	Before   tiers.Offset // delete the segments that end at or below this offset
	LogStart tiers.Offset // must be published before any deletion
	Roll     bool         // close the expired active segment, which a later pass deletes
	ByAge    bool         // the last deleted segment expired by age rather than size
	// Dated lists segments deleted by file modification time because they contain a future
	// timestamp. The caller logs them. It is empty if Copied.
	Dated []Future
	// Held is such a segment whose modification time blocks the deletion of later, expired ones.
	// It is nil if there is none or if Copied.
	Held *Future
}

// Future is a segment with a record that is dated in the future.
type Future struct {
	Base, Next   tiers.Offset
	MaxTimestamp int64 // milliseconds since 1970
}

// LocalRetention selects local segments to delete (R6), oldest first. It stops at one that is
// unexpired, uncommitted or still to be uploaded. Segments below LogStart are always expired. Age
// is measured from the newest timestamp, or from the file's modification time if that timestamp
// is missing or in the future.
func LocalRetention(f LocalFacts, now time.Time) LocalDrop {
	d := LocalDrop{LogStart: f.LogStart}
	if len(f.Segments) == 0 {
		return d
	}
	d.Before = f.Segments[0].Base
	over := overBy(f.Segments, f.Limits.Bytes)
	for i, s := range f.Segments {
		bySize := f.Limits.Bytes >= 0 && over-s.Size >= 0
		due := s.Next <= f.LogStart || bySize || f.old(s, now)
		if !due && !f.Copied && slices.ContainsFunc(f.Segments[i+1:], func(s LocalSegment) bool { return f.old(s, now) }) {
			d.Held = future(s, now)
		}
		if s.Size == 0 && s.Active || !due || f.HighWatermark < s.Next {
			return d
		}
		if s.Active {
			d.Roll = true
			return d
		}
		if f.Copied && s.Next > f.RemoteEnd && s.Next > f.LogStart {
			return d
		}
		over -= s.Size
		d.Before = s.Next
		if !f.Copied && s.Next > d.LogStart {
			d.LogStart, d.ByAge = s.Next, !bySize
			if dated := future(s, now); dated != nil && !bySize {
				d.Dated = append(d.Dated, *dated)
			}
		}
	}
	return d
}

// old reports whether a segment has reached the age limit.
func (f LocalFacts) old(s LocalSegment, now time.Time) bool {
	return f.Limits.Age >= 0 && (s.Size > 0 || !s.Active) && now.Sub(localTime(s, now)) >= f.Limits.Age
}

// future describes a segment that has a future timestamp. It returns nil for any other segment.
func future(s LocalSegment, now time.Time) *Future {
	if s.Size == 0 || !time.UnixMilli(s.MaxTimestamp).After(now) {
		return nil
	}
	return &Future{s.Base, s.Next, s.MaxTimestamp}
}

func overBy(segs []LocalSegment, limit int64) int64 {
	var total int64
	for _, s := range segs {
		total += s.Size
	}
	return total - limit
}

func localTime(s LocalSegment, now time.Time) time.Time {
	if t := time.UnixMilli(s.MaxTimestamp); s.MaxTimestamp >= 0 && !t.After(now) {
		return t
	}
	return s.Modified
}

// TotalFacts is the input of TotalRetention.
type TotalFacts struct {
	Rows     []tiers.RemoteSegment // in any state, ordered by base offset
	Local    []LocalSegment        // in offset order; each offset counts in one tier only
	Lineage  tiers.Lineage         // authoritative
	Floor    tiers.Offset          // log start offset; the cross-tier start after a switch
	LogEnd   tiers.Offset
	Copying  tiers.Offset // base offset of the segment being uploaded, or NoOffset
	Switched bool         // the partition is object-first, so old epochs alone never delete a segment (R10)
	// Suspended disables the age and size limits while upload progress is unknown or a rebuild is in
	// progress (N1).
	Suspended bool
	Limits    Limits // retention.*
}

// TotalDrop is the result of retention across all tiers.
type TotalDrop struct {
	Retry  []tiers.RemoteSegment // deletions that have started; finish these first
	Delete []tiers.RemoteSegment // in deletion order
	Floor  tiers.Offset          // must be published before any object is deleted (R8)
	Left   int                   // number of remote segments that remain in the log
	ByAge  bool                  // the age limit, not the size limit, determined Floor
	// Held is the segment retained only by a future timestamp, or nil.
	Held *tiers.RemoteSegment
}

// TotalRetention selects remote segments to delete (R7, R10): those below the floor or from
// epochs before the lineage, then the oldest ones while they exceed the age or size limit.
func TotalRetention(f TotalFacts, now time.Time) TotalDrop {
	d := TotalDrop{Floor: f.Floor}
	for _, r := range f.Rows {
		switch {
		case r.State == tiers.DeleteStarted:
			d.Retry = append(d.Retry, r)
		case r.State == tiers.CopyFinished && f.before(r) && obsolete(r, f):
			d.Delete = append(d.Delete, r)
		}
	}
	live := f.live()
	d.Left = len(live.rows)
	if f.Suspended {
		return d
	}
	due := f.due(live, now)
	d.Left, d.ByAge, d.Held = len(live.rows)-due.n, due.byAge, due.held
	for _, r := range live.rows[:due.n] {
		d.Delete = append(d.Delete, *r)
		d.Floor = max(d.Floor, r.End)
	}
	return d
}

// before reports whether a segment precedes the one being uploaded, if any.
func (f TotalFacts) before(r tiers.RemoteSegment) bool {
	return f.Copying == tiers.NoOffset || r.Base < f.Copying
}

// obsolete reports whether a segment is deleted regardless of age: it is below the floor, or all
// its epochs precede the lineage. The latter does not apply to a switched partition, whose
// lineage may be empty during a rebuild. Kafka can leak a segment below the floor if it ends in
// an epoch newer than the lineage's first.
func obsolete(r tiers.RemoteSegment, f TotalFacts) bool {
	if r.End <= f.Floor {
		return true
	}
	return !f.Switched && len(f.Lineage) > 0 && r.Epochs.Last() < f.Lineage[0].Epoch
}

// living holds the part of a log to which the age and size limits apply.
type living struct {
	rows  []*tiers.RemoteSegment // readable segments of the lineage above the floor, ordered by base offset
	ready int                    // number of leading rows that neither local-only records nor an upload precede
	local int64                  // bytes of local segments that no row covers
}

// live collects the remote segments of the log and the size of its local-only segments.
func (f TotalFacts) live() living {
	l := living{rows: make([]*tiers.RemoteSegment, 0, len(f.Rows))}
	truth := remoteindex.Truth{Lineage: f.Lineage, Start: f.Floor, Bound: f.LogEnd}
	reach, gap := f.Floor, false
	local := f.Local
	for i, r := range f.Rows {
		if r.State != tiers.CopyFinished || obsolete(r, f) {
			continue
		}
		from, end := remoteindex.SafeRange(r, truth)
		if end <= from {
			continue
		}
		for len(local) > 0 && local[0].Next <= from { // local segments that precede this row
			if local[0].Base >= reach && local[0].Next > f.Floor {
				l.local += local[0].Size
			}
			gap = gap || local[0].Next > reach && local[0].Size > 0
			local = local[1:]
		}
		gap = gap || len(local) > 0 && local[0].Base < from && from > reach && local[0].Size > 0
		reach = max(reach, end)
		if remoteindex.Within(r, f.Lineage, f.Floor, f.LogEnd) {
			l.rows = append(l.rows, &f.Rows[i])
			if !gap && f.before(r) {
				l.ready = len(l.rows)
			}
		}
	}
	for _, s := range local {
		if s.Base >= reach && s.Next > f.Floor {
			l.local += s.Size
		}
	}
	return l
}

// overdue is the result of applying the age and size limits to the remote segments.
type overdue struct {
	n     int
	byAge bool
	held  *tiers.RemoteSegment
}

// due determines how many of the oldest segments have expired. Overlapping offsets count once.
func (f TotalFacts) due(l living, now time.Time) overdue {
	sizes, total := make([]int64, len(l.rows)), l.local
	reach := f.Floor
	for i, r := range l.rows {
		if fresh := r.End - max(r.Base, min(reach, r.End)); i > 0 && fresh < r.End-r.Base {
			sizes[i] = share(r.Size, fresh, r.End-r.Base)
		} else {
			sizes[i] = r.Size
		}
		reach = max(reach, r.End)
		total += sizes[i]
	}
	bySize := min(DropOldest(sizes, total, f.Limits.Bytes), l.ready)
	if f.Limits.Age < 0 {
		return overdue{n: bySize}
	}
	ready := l.rows[:l.ready]
	byAge := slices.IndexFunc(ready, func(r *tiers.RemoteSegment) bool { return now.Sub(remoteTime(*r)) < f.Limits.Age })
	if byAge < 0 {
		byAge = len(ready)
	}
	d := overdue{n: max(bySize, byAge), byAge: byAge > bySize}
	if d.n == byAge && byAge < len(ready) && remoteTime(*ready[byAge]).After(now) {
		d.held = ready[byAge]
	}
	return d
}

// share returns size * part / whole without overflow. part must be less than whole.
func share(size int64, part, whole tiers.Offset) int64 {
	hi, lo := bits.Mul64(uint64(size), uint64(part))
	q, _ := bits.Div64(hi, lo, uint64(whole))
	return int64(q)
}

// remoteTime returns the time from which a remote segment ages: its largest timestamp, or its
// upload time if no record has a timestamp.
func remoteTime(r tiers.RemoteSegment) time.Time {
	if r.MaxTimestamp >= 0 {
		return time.UnixMilli(r.MaxTimestamp)
	}
	return r.CreatedAt
}
