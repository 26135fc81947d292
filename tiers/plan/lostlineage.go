package plan

// A segment's metadata object has the lineage of the whole log below it. If that object is lost, the
// lineage is assembled from the other segments.

import (
	"cmp"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// LineageBelow derives the lineage from the log start to the end of seg, whose metadata object is lost.
// It begins with the segments of seg's uploader. The other uploaders then fill what is still unknown,
// in order of precedence, each as far as its log fits.
func (u Uploads) LineageBelow(seg tiers.RemoteSegment) tiers.Lineage {
	logs := u.logsBeyond(u.LogStart)
	if i := slices.IndexFunc(logs, func(l leaderLog) bool { return l[0].CopierEpoch == seg.CopierEpoch }); i > 0 {
		own := logs[i]
		logs = slices.Insert(slices.Delete(logs, i, i+1), 0, own)
	}
	known := epochSpans(nil).with(seg.Epochs, min(u.LogStart, seg.End-1), seg.End)
	proven := u.LogStart // a metadata object has given the epochs below this offset
	for _, log := range logs {
		if log[0].End <= proven || proven >= seg.End {
			continue
		}
		lineage, end := u.lastLineage(log, proven)
		spans := epochSpans(nil).with(lineage, u.LogStart, end)
		for _, s := range log {
			spans = spans.with(s.Epochs, end, s.End)
		}
		var fitsBelow tiers.Offset
		known, fitsBelow = known.merge(spans)
		proven = max(proven, min(end, fitsBelow))
	}
	lineage := make(tiers.Lineage, len(known))
	for i, s := range known {
		lineage[i] = tiers.EpochStart{Epoch: s.epoch, Start: s.From}
	}
	if len(lineage) > 0 {
		lineage[0].Start = min(lineage[0].Start, u.LogStart)
	}
	return lineage.TruncateEnd(seg.End)
}

// epochSpan has offsets that are known to belong to a leader epoch. The epoch may have others.
type epochSpan struct {
	epoch tiers.LeaderEpoch
	Range
}

// epochSpans is a partly known lineage, with one span for each epoch in ascending order.
type epochSpans []epochSpan

func (k epochSpans) search(e tiers.LeaderEpoch) (int, bool) {
	return slices.BinarySearchFunc(k, e, func(s epochSpan, e tiers.LeaderEpoch) int { return cmp.Compare(s.epoch, e) })
}

// with adds the offsets [from, end) of a lineage of the same log.
func (k epochSpans) with(l tiers.Lineage, from, end tiers.Offset) epochSpans {
	l = l.Slice(from, end)
	for i, e := range l {
		span := epochSpan{e.Epoch, Range{e.Start, end}}
		if i+1 < len(l) {
			span.End = l[i+1].Start
		}
		k = k.add(span)
	}
	return k
}

func (k epochSpans) add(s epochSpan) epochSpans {
	i, found := k.search(s.epoch)
	if !found {
		return slices.Insert(k, i, s)
	}
	k[i].Range = Range{min(k[i].From, s.From), max(k[i].End, s.End)}
	return k
}

// merge adds the spans of another log up to the first offset at which it contradicts k. It also returns
// the end of what it has added.
func (k epochSpans) merge(other epochSpans) (_ epochSpans, end tiers.Offset) {
	for _, s := range other {
		next, found := k.search(s.epoch)
		if next > 0 && s.From < k[next-1].End {
			break // an earlier epoch was still running in k
		}
		if found {
			next++
		}
		diverges := next < len(k) && s.End > k[next].From // a later epoch has already begun in k
		if diverges {
			s.End = k[next].From
		}
		if s.From < s.End {
			k, end = k.add(s), s.End
		}
		if diverges {
			break
		}
	}
	return k, end
}
