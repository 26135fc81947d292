package remote

import (
	"github.com/strandline-io/strandline/tiers"
)

// Prefetch starts to load the metadata of seg and the chunk at which a reader will begin. It never
// blocks, yields to demand reads, and does nothing while half of the cache is waiting for readers.
func (c *Cache) Prefetch(seg tiers.RemoteSegment, position func(*SegmentMeta) int64) {
	c.mu.Lock()
	full := c.halfUnread()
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

// PrefetchStart is Prefetch of the first chunk, for callers that already have the metadata. It returns
// false if read-ahead is disabled or has no room.
func (c *Cache) PrefetchStart(meta *SegmentMeta) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.o.ReadAhead == 0 || c.halfUnread() {
		return false
	}
	c.fetch(meta, 0, 1, true)
	c.pump()
	return true
}

// halfUnread reports whether another download could leave half of the cache waiting for readers. c.mu is held.
func (c *Cache) halfUnread() bool {
	return c.lru.unread+int64(len(c.flights)+1)*ChunkSize > c.lru.chunks.limit/2
}
