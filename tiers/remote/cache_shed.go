package remote

import (
	"cmp"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// Demand reads evict unread prefetched chunks, starting with those farthest from their reader.
// Waiting for their pins to expire would block the reader that they were fetched for.

// unreadChunk is a prefetched chunk that may be evicted.
type unreadChunk struct {
	p        *piece
	distance int64   // bytes from its reader; negative if the reader is within the chunk
	in       *stream // of its segment, or nil
	head     *stream // of the reader
}

// shed evicts at least n bytes of unread chunks, or nothing if there are fewer. It shrinks the
// windows of the affected readers. c.mu is held.
func (c *Cache) shed(n int64) bool {
	if n > c.lru.unread {
		return false
	}
	for _, u := range c.unreadChunks() {
		if n <= 0 {
			break
		}
		n -= u.p.size
		c.lru.evict(u.p.id)
		if u.in != nil {
			u.in.frontier = min(u.in.frontier, u.p.id.Chunk)
			u.head.shrink = true
		}
	}
	return true
}

// unreadChunks returns all unread chunks, farthest from their reader first.
func (c *Cache) unreadChunks() []unreadChunk {
	readers := c.streams.reaching()
	var all []unreadChunk
	for e := c.lru.held.Front(); e != nil; e = e.Next() {
		p, _ := e.Value.(*piece)
		if p.unread {
			all = append(all, nearest(p, readers[p.id.Segment]))
		}
	}
	slices.SortStableFunc(all, func(a, b unreadChunk) int { return cmp.Compare(b.distance, a.distance) })
	return all
}

// reach locates a reader relative to a segment. skip is the number of bytes that it must read
// before the segment starts, and is negative if it is within the segment.
type reach struct {
	in, head *stream
	skip     int64
}

// reaching returns the current and approaching readers of each segment.
func (t *streams) reaching() map[tiers.SegmentID][]reach {
	all := map[tiers.SegmentID][]reach{}
	for e := t.recent.Back(); e != nil; e = e.Prev() {
		head, _ := e.Value.(*stream)
		if head.to == 0 || head.over() && head.next != nil && head.next.to > 0 {
			continue // no active reader
		}
		skip := -head.to
		for s := head; s != nil; s = s.next {
			id := s.seg.ID
			all[id] = append(all[id], reach{s, head, skip})
			skip += s.seg.Size
		}
	}
	return all
}

// nearest locates a chunk relative to its nearest reader. A chunk without one is the farthest.
func nearest(p *piece, readers []reach) unreadChunk {
	u := unreadChunk{p: p, distance: 1<<63 - 1}
	for _, r := range readers {
		distance := r.skip + p.id.Chunk*ChunkSize
		behind := r.in.to > 0 && p.id.Chunk < r.in.from/ChunkSize
		if !behind && distance < u.distance {
			u.distance, u.in, u.head = distance, r.in, r.head
		}
	}
	return u
}
