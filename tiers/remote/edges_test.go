package remote_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// However much read-ahead waits for an unresponsive store, a slot remains for a demand read.
func TestReadersAheadLeaveAPlace(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		z := &zeros{Bucket: memory.New()}
		c := remote.NewCache(z, remote.CacheOptions{Concurrency: 4, Bytes: 1 << 30})
		defer c.Close()
		const step = 256 << 10
		buf := make([]byte, step)
		start := time.Now()
		var reads []func()
		for i := range int32(4) {
			seg, off := z.segments(t, i, 1, 64<<20)[0], int64(0)
			reads = append(reads, func() {
				_, err := c.ReadOn(t.Context(), seg, buf, off, following(nil))
				must(t, err)
				synctest.Wait()
				off += step
			})
			for range 8 {
				reads[i]()
			}
		}
		z.slow(time.Minute)
		steps := 0 // of the prefetched data, until more is requested
		for i, read := range reads {
			before, _ := z.requested()
			after := before
			for n := 0; i == 0 && len(after) == len(before) || n < steps; n++ {
				read()
				after, _ = z.requested()
				steps = max(steps, n+1)
			}
			if more := len(after) - len(before); more > 0 != (i < 3) {
				t.Errorf("reader %d: %d more requests", i, more)
			}
		}
		if took := time.Since(start); took != 0 {
			t.Fatalf("a reader waited for the store for %v", took)
		}
		z.slow(0)
		if _, err := c.ReadOn(t.Context(), z.segments(t, 100, 1, 1<<20)[0], buf, 0, following(nil)); err != nil || time.Since(start) != 0 {
			t.Errorf("a reader of another partition waited for %v: %v", time.Since(start), err)
		}
	})
}
