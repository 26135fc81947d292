package kafka

import (
	"math/bits"
	"sync"
)

// Pooled buffers have sizes between two powers of two. Larger buffers are left to the garbage
// collector, and smaller ones are not worth pooling.
const (
	minPooled = 12 // 4 KiB
	maxPooled = 24 // 16 MiB
	// Each doubling has 1<<classBits size classes. Memory budgets count lengths, so a buffer must not be
	// much larger than its length.
	classBits = 3
)

// buffers is a pool of byte slices by size class.
type buffers struct {
	classes [(maxPooled-minPooled)<<classBits + 1]sync.Pool
}

// buffer is a pooled slice. The zero value holds no slice.
type buffer struct{ b *[]byte }

// get returns a buffer of length n with arbitrary content.
func (p *buffers) get(n int) buffer {
	if n > 1<<maxPooled {
		b := make([]byte, n)
		return buffer{&b}
	}
	class, size := classOf(n)
	if b, ok := p.classes[class].Get().(*[]byte); ok {
		*b = (*b)[:n]
		return buffer{b}
	}
	b := make([]byte, n, size)
	return buffer{&b}
}

// put returns a buffer to the pool. The caller must not use it afterwards.
func (p *buffers) put(b buffer) {
	if b.b == nil {
		return
	}
	if class, size := classOf(cap(*b.b)); size <= 1<<maxPooled && size == cap(*b.b) {
		p.classes[class].Put(b.b)
	}
}

func (b buffer) bytes() []byte {
	if b.b == nil {
		return nil
	}
	return *b.b
}

// classOf returns the smallest class that holds n bytes, and the size of its buffers.
func classOf(n int) (class, size int) {
	if n <= 1<<minPooled {
		return 0, 1 << minPooled
	}
	power := bits.Len(uint(n-1)) - 1 // the largest power of two below n
	step := 1 << (power - classBits)
	steps := (n - 1<<power + step - 1) / step
	return (power-minPooled)<<classBits + steps, 1<<power + steps*step
}
