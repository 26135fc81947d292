package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// PassFacts is the input of a retention pass over both tiers.
type PassFacts struct {
	Total         TotalFacts // Local, Floor and LogEnd are those of the local tier too
	HighWatermark tiers.Offset
	RemoteEnd     tiers.Offset // exclusive end of the verified uploads
	Copied        bool         // uploads are enabled
	Local         Limits       // local.retention.*; only if Copied
}

// Pass holds the next retention actions. LogStart must be published before DropBefore can rise, so
// a pass that raises LogStart is followed by another.
type Pass struct {
	LogStart   tiers.Offset // to persist and publish
	DropBefore tiers.Offset // delete local segments that end at or below it
	Roll       bool         // the active segment has expired and must be closed
	ByAge      bool         // the age limit, not the size limit, determined LogStart
	Dated      []Future     // see LocalDrop.Dated
	Held       *Future      // segment of either tier retained only by a future timestamp
}

// Retention plans one pass from the published state (R6-R10). With uploads off, the total limits
// also apply to local segments, but only after older remote segments are deleted.
func Retention(f PassFacts, now time.Time) Pass {
	total := TotalRetention(f.Total, now)
	p := Pass{LogStart: total.Floor, ByAge: total.ByAge}
	if h := total.Held; h != nil {
		p.Held = &Future{h.Base, h.End, h.MaxTimestamp}
	}
	local := LocalFacts{
		Segments: f.Total.Local, LogStart: f.Total.Floor, HighWatermark: f.HighWatermark, RemoteEnd: f.RemoteEnd, Copied: f.Copied, Limits: f.Local,
	}
	if f.Copied {
		d := LocalRetention(local, now)
		p.DropBefore, p.Roll = d.Before, d.Roll
		return p
	}
	local.Limits = Limits{Bytes: Forever, Age: Forever}
	p.DropBefore = LocalRetention(local, now).Before
	if total.Left > 0 || f.Total.Suspended {
		return p
	}
	local.LogStart, local.Limits = total.Floor, f.Total.Limits
	d := LocalRetention(local, now)
	p.Roll, p.Dated, p.Held = d.Roll, d.Dated, d.Held
	if d.LogStart > p.LogStart {
		p.LogStart, p.ByAge = d.LogStart, d.ByAge
	}
	return p
}

// Settle returns the log start offset after repeated passes without appends, including the rolls
// and uploads that they need. Segments ending above protected are kept.
func Settle(f PassFacts, protected tiers.Offset, now time.Time) tiers.Offset {
	f.Total.Local, f.Total.Rows = slices.Clone(f.Total.Local), slices.Clone(f.Total.Rows)
	for {
		if f.Copied {
			f.copyClosed(now)
		}
		p := Retention(f, now)
		p.Protect(f, protected)
		moved := p.LogStart > f.Total.Floor
		f.Total.Floor = p.LogStart
		f.Total.Lineage = f.Total.Lineage.TruncateStart(p.LogStart)
		f.RemoteEnd = max(f.RemoteEnd, p.LogStart)
		f.Total.Local = slices.DeleteFunc(f.Total.Local, func(s LocalSegment) bool { return !s.Active && s.Next <= p.DropBefore })
		switch {
		case p.Roll:
			f.closeActive()
		case !moved:
			return f.Total.Floor
		}
	}
}

// DueOnceCopied reports whether a retention pass would have work to do after every closed segment
// is uploaded.
func DueOnceCopied(f PassFacts, now time.Time) bool {
	f.Total.Rows = slices.Clone(f.Total.Rows)
	f.copyClosed(now)
	p := Retention(f, now)
	return p.Roll || p.LogStart > f.Total.Floor || p.DropBefore > f.Total.Local[0].Base
}

// closeActive simulates a roll by appending an empty active segment.
func (f *PassFacts) closeActive() {
	local := f.Total.Local
	last := &local[len(local)-1]
	last.Active = false
	f.Total.Local = append(local, LocalSegment{Base: last.Next, Next: last.Next, Active: true})
}

// copyClosed simulates the upload of all closed segments by adding their rows.
func (f *PassFacts) copyClosed(now time.Time) {
	t := &f.Total
	for _, s := range t.Local {
		if s.Active || s.Size == 0 || s.Next <= f.RemoteEnd {
			continue
		}
		t.Rows = append(t.Rows, tiers.RemoteSegment{
			Base: s.Base, End: s.Next, Size: s.Size, MaxTimestamp: s.MaxTimestamp, CreatedAt: now,
			Epochs: SegmentLineage(t.Lineage, s.Base, s.Next), State: tiers.CopyFinished,
		})
		f.RemoteEnd = s.Next
	}
	slices.SortStableFunc(t.Rows, func(a, b tiers.RemoteSegment) int { return cmp.Compare(a.Base, b.Base) })
}
