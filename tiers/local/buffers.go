package local

import "sync"

// keptBuffer is the largest buffer that is kept for the next user: a group commit
// with room for one batch. An exceptional batch must not pin more.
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
