package remote

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// EvictFromDisk removes the cached copies of deleted segments from the disk cache, so that erased
// records do not remain there. If the disk hangs, the removal continues in the background.
func (c *Cache) EvictFromDisk(ctx context.Context, segs ...tiers.RemoteSegment) {
	if c.o.Disk == nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, seg := range segs {
			for chunk := int64(MetaPiece); chunk*ChunkSize < seg.Size; chunk++ {
				c.o.Disk.Drop(PieceID{seg.ID, chunk})
			}
		}
	}()
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(c.o.FetchTimeout):
	}
}
