package view

// An accepted loss is stored as a segment with one empty batch, in the leader epoch of the lost records. A replica
// that still has them therefore does not diverge, and the bucket decides what consumers see. Unlike an outdated
// segment, the local one is not evicted: nothing would copy it back when remote storage is disabled.

import (
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/local"
)

// IsGap reports whether a segment of this size has no records.
func IsGap(size int64) bool { return size == batch.HeaderSize }

// GapEnd returns the end of the last gap that only one of the bucket and the local segments has, or 0 if there
// is none. The bucket has every local offset below the result.
func GapEnd(x *remoteindex.Index, a Authority, segs []local.Segment, localStart tiers.Offset) (end tiers.Offset) {
	for p := range x.Pieces(max(a.Start, localStart), segs[len(segs)-1].Next, a.Between(a.Start, NoLimit)) {
		for len(segs) > 1 && segs[0].Next <= p.From {
			segs = segs[1:]
		}
		for _, seg := range segs {
			if seg.Base >= p.End {
				break
			}
			if seg.Size > 0 && IsGap(seg.Size) != IsGap(p.Segment.Size) {
				end = min(seg.Next, p.End)
			}
		}
	}
	return end
}
