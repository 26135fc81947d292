package view

// An accepted loss is stored as a segment with one empty batch, in the leader epoch of the lost records. A replica
// that still has them therefore does not diverge, and the bucket decides what consumers see. Unlike an outdated
// segment, the local one is evicted early only for an erase request.

import (
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// IsGap reports whether a segment consists of one batch without records.
func IsGap(row tiers.RemoteSegment) bool { return row.Size == batch.HeaderSize && row.MaxTimestamp < 0 }

// Gaps returns the range from the first to the last gap in the bucket for which the local segments may have
// records. It is empty if there is none. The bucket has every local offset below its end.
func Gaps(x *remoteindex.Index, a Authority, segs []local.Segment, localStart tiers.Offset) (gaps local.Range) {
	for p := range x.Pieces(max(a.Start, localStart), segs[len(segs)-1].Next, a.Between(a.Start, NoLimit)) {
		for len(segs) > 1 && segs[0].Next < p.End {
			segs = segs[1:]
		}
		if !IsGap(p.Segment) || SameRecords(segs[0], p.Segment) {
			continue
		}
		if gaps.To == 0 {
			gaps.From = p.From
		}
		gaps.To = p.End
	}
	return gaps
}
