package local

import "sync"

// keptBuffer is the capacity of the largest buffer that the pool keeps. It fits a group commit plus
// one batch, so an exceptionally large batch does not pin memory.
const keptBuffer = 8 << 20

// Buffers is a pool of byte slices. The zero value is valid and safe for concurrent use.
type Buffers struct{ pool sync.Pool }

// Get returns a buffer with arbitrary contents.
func (b *Buffers) Get() *[]byte {
	if buf, ok := b.pool.Get().(*[]byte); ok {
		return buf
	}
	return new([]byte)
}

// Put returns a buffer to the pool. The caller must not use the buffer or its bytes afterwards.
func (b *Buffers) Put(buf *[]byte) {
	if cap(*buf) <= keptBuffer {
		b.pool.Put(buf)
	}
}
