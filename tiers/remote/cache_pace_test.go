package remote_test

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestReadAheadFollowsTheReadersSpeed(t *testing.T) {
	t.Parallel()
	for pause, want := range map[time.Duration]int64{time.Second: 5 << 20, 30 * time.Second: 0} {
		bubble.Test(t, func(t *testing.T) {
			z := &zeros{Bucket: memory.New()}
			c := remote.NewCache(z, remote.CacheOptions{})
			defer c.Close()
			var far int64
			scan(t, c, z.segments(t, 0, 1, 24<<20), 1<<20, 0, func(_ int, off int64, _ time.Duration) {
				time.Sleep(pause)
				_, bytes := z.requested()
				far = max(far, bytes-off-1<<20)
			})
			if far > want || far < want/2 {
				t.Errorf("up to %d bytes ahead of a reader of 1 MiB per %v", far, pause)
			}
		})
	}
}
