package remote

import (
	"github.com/strandline-io/strandline/tiers"
)

// Prefetch starts to load the metadata of seg and the chunk at which a reader will begin. It never
// blocks, yields to demand reads, and does nothing while half of the cache is waiting for readers.
func (c *Cache) Prefetch(seg tiers.RemoteSegment, position func(*SegmentMeta) int64) {
	c.mu.Lock()
	full := c.lru.unread+int64(len(c.flights)+1)*ChunkSize > c.lru.chunks.limit/2
	loading := c.flights[PieceID{seg.ID, MetaPiece}] != nil
	c.mu.Unlock()
	if full || loading {
		return
	}
	meta, f, _ := c.findMeta(seg, true) // the reader receives any error
	load := func(meta *SegmentMeta) {
		if meta != nil && !c.closed {
			i := position(meta) / ChunkSize
			c.fetch(meta, i, i+1, true)
			c.pump()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if load(meta); f != nil && !c.closed {
		c.wg.Go(func() {
			<-f.done
			c.mu.Lock()
			defer c.mu.Unlock()
			load(f.meta)
		})
	}
}
