package partition

import (
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Prefetch starts to load the records at an offset if only the bucket has them. It does not block.
func (o *Owner) Prefetch(from tiers.Offset) {
	v := o.View()
	if o.deps.Cache == nil || o.admit("read", v, tiers.NoEpoch) != nil || from >= v.localReadStart() {
		return
	}
	if p, where := v.index.Find(from, v.authority.readable()); where == remoteindex.Covered {
		o.deps.Cache.Prefetch(p.Segment, func(meta *remote.SegmentMeta) int64 { return remoteSegment{seg: p.Segment, meta: meta}.position(from) })
	}
}
