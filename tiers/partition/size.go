package partition

import (
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// remoteOnlySize is the size of the remote segments that serve the offsets [from,end).
type remoteOnlySize struct {
	index     *remoteindex.Index
	from, end tiers.Offset
	bytes     int64
}

// TotalBytes returns the size of the local segments plus the segments that are only in the
// bucket, or -1 while the partition is offline. It does not wait for the partition loop.
func (o *Owner) TotalBytes() int64 {
	v, drop := o.pinned()
	defer drop()
	if v.files == nil {
		return -1
	}
	size := o.remoteOnly.Load()
	if size == nil || size.index != v.index || size.from != v.LogStart || size.end != v.LocalLogStart {
		size = &remoteOnlySize{index: v.index, from: v.LogStart, end: v.LocalLogStart}
		for p := range v.index.Pieces(size.from, size.end, v.authority.readable()) {
			size.bytes += p.Segment.Size
		}
		o.remoteOnly.Store(size)
	}
	return size.bytes + v.files.Bytes()
}
