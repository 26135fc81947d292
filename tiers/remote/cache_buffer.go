package remote

import (
	"sync"
	"sync/atomic"
)

// chunkBuffer is the memory of one chunk. It is reused once the cache and all readers have released
// it, because allocating every chunk takes a seventh of the CPU time of a sequential read. A buffer
// that is never released is left to the garbage collector.
type chunkBuffer struct {
	pool  *sync.Pool // of *[ChunkSize]byte
	bytes []byte     // set before the chunk's flight is done
	users atomic.Int32
}

// newChunkBuffer returns an empty buffer whose only user is the cache.
func (c *Cache) newChunkBuffer() *chunkBuffer { return (&chunkBuffer{pool: &c.spare}).retain() }

// retain adds a user. The cache must still be one, which holding Cache.mu ensures.
func (b *chunkBuffer) retain() *chunkBuffer {
	b.users.Add(1)
	return b
}

func (b *chunkBuffer) release() {
	if b != nil && b.users.Add(-1) == 0 && len(b.bytes) == ChunkSize {
		b.pool.Put((*[ChunkSize]byte)(b.bytes))
	}
}

// allocate returns n bytes with arbitrary content.
func (c *Cache) allocate(n int64) []byte {
	if n == ChunkSize {
		if b, ok := c.spare.Get().(*[ChunkSize]byte); ok {
			return b[:]
		}
	}
	return make([]byte, n)
}
