package repair

// Replicas roll at different offsets, so the uploads of two leaders overlap, and a lookup finds only one of them. If
// that one is damaged, the other still has some of its records. Fetches fall back to it, reports leave those offsets
// out, and a repair copies them. The damaged segment keeps its row until all of it is repaired or given up, because
// its objects may be put back. Copies can differ in a compacted log, where only a checksum proves a repair.

import (
	"cmp"
	"context"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
)

// overlapping returns the other remote segments that have offsets of row.
func (p *Pass) overlapping(v *view.View, row tiers.RemoteSegment) (others []Source) {
	for other := range v.Index.All() {
		if other.ID == row.ID || other.State != tiers.CopyFinished || other.End <= row.Base || other.Base >= row.End {
			continue
		}
		alone := *v
		alone.Index, _ = remoteindex.New(other.Partition, other.Gen, []tiers.RemoteSegment{other}) // it is a valid row
		read := Bucket(&alone, p.Cache)
		others = append(others, func(ctx context.Context, want local.Range) (Page, error) {
			want.From = max(want.From, other.Base) // like a disk, it returns its first batches if it begins later
			if want.From >= want.To {
				return Page{}, nil
			}
			return read(ctx, want)
		})
	}
	return others
}

// Unreadable is Current without the offsets at either end of a remote segment that another one serves in its place,
// unless that is reported too.
func (l *Log) Unreadable(v *view.View) []Damage {
	out := l.Current(v)
	var damaged []tiers.SegmentID
	for _, d := range out {
		if d.Tier == tierRemote {
			damaged = append(damaged, d.segment)
		}
	}
	if len(damaged) == 0 || v.Compacted {
		return out
	}
	intact := v.Without(damaged...).Index
	served := func(o tiers.Offset) (from, end tiers.Offset) {
		row, ok := intact.ByEpochOffset(v.Lineage.EpochFor(o), o)
		if !ok {
			return 0, 0
		}
		return remoteindex.SafeRange(row, v.Readable())
	}
	for i, d := range out {
		if d.Tier != tierRemote {
			continue
		}
		_, from := served(d.From)
		end, after := served(d.End - 1)
		if after < d.End {
			end = d.End
		}
		from = max(from, d.From)
		if from < end { // a segment that others cover completely stays reported until its repair
			out[i].From, out[i].End = from, end
		}
	}
	slices.SortStableFunc(out, func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
	return out
}
