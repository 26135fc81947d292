package kafka

import "testing"

func TestABufferIsAtMostAnEighthLargerThanAsked(t *testing.T) {
	var pool buffers
	for n := 1 << minPooled; n <= 1<<maxPooled+1<<20; n += n / 20 {
		for _, n := range []int{n, n + 1} {
			b := pool.get(n)
			if got := b.bytes(); len(got) != n || cap(got) > n+n/8 {
				t.Fatalf("asked for %d bytes, and got %d of %d", n, len(got), cap(got))
			}
			pool.put(b)
		}
	}
	pool.put(pool.get(1 << maxPooled))
}
