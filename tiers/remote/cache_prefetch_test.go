package remote_test

import (
	"testing"
	"testing/synctest"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestPrefetchLoadsOneChunkWithinItsShare(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, remote.CacheOptions{Bytes: 8 * remote.ChunkSize, MetaBytes: 4 * remote.ChunkSize})
		for _, chunk := range []int64{3, 3, 1, 5} {
			f.c.Prefetch(f.seg, func(*remote.SegmentMeta) int64 { return chunk*remote.ChunkSize + 7 })
			synctest.Wait()
		}
		f.read(t, 3*remote.ChunkSize+7, 100)
		if calls := f.b.Calls(memory.OpGet, ".log"); len(calls) != 2 || calls[0].Off != 3*remote.ChunkSize || calls[1].Off != remote.ChunkSize {
			t.Fatalf("requests %+v, want chunks 3 and 1, which fill half of the cache", calls)
		}
	})
}
