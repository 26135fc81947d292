package remote

import (
	"fmt"
	"weak"
)

// Books returns what does not add up in the cache's accounts, nil if all does. It is
// for tests only.
func (c *Cache) Books() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.lru
	var chunks, metas, idle, idleMetas, unread int64
	for id, p := range s.pieces {
		switch {
		case p.id != id:
			return fmt.Errorf("%v is filed as %v", p.id, id)
		case p.meta != nil:
			metas, idleMetas = metas+p.size, idleMetas+p.size
			continue
		case p.in == s.chunks.idle:
			idle += p.size
		}
		chunks += p.size
		if p.unread {
			unread += p.size
		}
	}
	for _, b := range []struct {
		what      string
		have, are int64
	}{
		{"chunks", s.chunks.used, chunks},
		{"metadata objects", s.metas.used, metas},
		{"idle chunks", s.chunks.idleBytes, idle},
		{"idle metadata objects", s.metas.idleBytes, idleMetas},
		{"unread chunks", s.unread, unread},
	} {
		if b.have != b.are {
			return fmt.Errorf("the accounting has %d bytes of %s, there are %d", b.have, b.what, b.are)
		}
	}
	if len(s.pieces) != s.held.Len()+s.chunks.idle.Len()+s.metas.idle.Len() {
		return fmt.Errorf("%d pieces, %d held, %d and %d idle", len(s.pieces), s.held.Len(), s.chunks.idle.Len(), s.metas.idle.Len())
	}
	if c.queue.running == 0 && (s.chunks.reserved != 0 || s.wire.reserved != 0) {
		return fmt.Errorf("%d and %d bytes are kept for fetches, and none runs", s.chunks.reserved, s.wire.reserved)
	}
	return nil
}

// Weakly returns a weak reference to the memory of a cached chunk.
func (c *Cache) Weakly(id PieceID) weak.Pointer[byte] {
	c.mu.Lock()
	defer c.mu.Unlock()
	return weak.Make(&c.lru.get(id).chunk.bytes[0])
}

// Forget evicts a piece, as memory pressure would.
func (c *Cache) Forget(id PieceID) { c.invalidate(id) }
