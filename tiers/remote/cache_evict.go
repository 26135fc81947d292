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

// Prune removes the segments that list does not report from memory. It keeps those that are added
// after list is called, and does not call list if the cache is empty.
func (c *Cache) Prune(list func(report func(tiers.SegmentID)) error) error {
	c.mu.Lock()
	deleted := map[tiers.SegmentID][]PieceID{}
	for id := range c.lru.pieces {
		deleted[id.Segment] = append(deleted[id.Segment], id)
	}
	c.mu.Unlock()
	if len(deleted) == 0 {
		return nil
	}
	if err := list(func(id tiers.SegmentID) { delete(deleted, id) }); err != nil {
		return err
	}
	for _, pieces := range deleted {
		for _, id := range pieces {
			c.invalidate(id)
		}
	}
	return nil
}
