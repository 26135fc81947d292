package plan

import (
	"iter"
	"math"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// AppendLayout appends the log as the contiguous sequence of segments, across tiers, that a
// policy sees. Segments are clipped by the log start, other epochs and overlapping copies. rows
// replaces the rows of f, is ordered by base offset and is not copied.
func AppendLayout(dst []plugins.Segment, f PassFacts, rows iter.Seq[tiers.RemoteSegment]) []plugins.Segment {
	t := f.Total
	truth := remoteindex.Truth{Lineage: t.Lineage, Start: t.Floor, Bound: t.LogEnd}
	l := layout{facts: f, next: t.Floor, out: dst}
	local := t.Local
	for r := range rows {
		from, end := remoteindex.SafeRange(r, truth)
		if r.State != tiers.CopyFinished || end <= l.next || end <= from {
			continue
		}
		for len(local) > 0 && local[0].Base < from { // the part that no row covers
			l.add(onDisk(local[0], t.Copying), min(local[0].Next, from))
			if local[0].Next > from {
				break
			}
			local = local[1:]
		}
		l.add(plugins.Segment{Size: r.Size, MaxTimestamp: r.MaxTimestamp, Flags: plugins.InBucket | plugins.Sealed, Tier: plugins.Remote}, end)
	}
	for _, s := range local {
		l.add(onDisk(s, t.Copying), s.Next)
	}
	return l.out
}

// layout accumulates contiguous segments.
type layout struct {
	facts PassFacts
	next  tiers.Offset // where the next segment begins
	out   []plugins.Segment
}

// add appends s with the offsets from the end of the previous segment to end. An empty segment is
// omitted unless it is active.
func (l *layout) add(s plugins.Segment, end tiers.Offset) {
	if end < l.next || end == l.next && !s.Has(plugins.Active) {
		return
	}
	s.Base, s.End, s.FirstTimestamp = l.next, end, -1
	s.Records = uint32(min(end-s.Base, math.MaxUint32))
	lineage := l.facts.Total.Lineage
	s.FirstEpoch, s.LastEpoch = lineage.EpochFor(s.Base), lineage.EpochFor(max(s.Base, end-1))
	if local := l.facts.Total.Local; len(local) > 0 && local[0].Base <= s.Base {
		s.Flags |= plugins.OnDisk
		s.Tier = plugins.Local
	}
	l.next = end
	l.out = append(l.out, s)
}

func onDisk(s LocalSegment, copying tiers.Offset) plugins.Segment {
	out := plugins.Segment{Size: s.Size, MaxTimestamp: s.MaxTimestamp, Flags: plugins.OnDisk | plugins.Sealed}
	if s.Active {
		out.Flags = plugins.OnDisk | plugins.Active
	}
	if s.Base == copying {
		out.Flags |= plugins.Uploading
	}
	return out
}

// Protect limits the log start so that no segment ending above protected is deleted.
func (p *Pass) Protect(f PassFacts, protected tiers.Offset) {
	if p.LogStart <= protected {
		return
	}
	start := f.Total.Floor
	for _, s := range AppendLayout(nil, f, slices.Values(f.Total.Rows)) {
		if s.End > min(protected, p.LogStart) {
			break
		}
		start = s.End
	}
	p.LogStart = start
	p.Dated = slices.DeleteFunc(p.Dated, func(d Future) bool { return d.Next > start })
}
