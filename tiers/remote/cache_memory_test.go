package remote_test

import (
	"context"
	"io"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// trickle is a store of zeros whose bodies hang after some bytes until they are
// released.
type trickle struct {
	*zeros
	after   int64
	release chan struct{}
}

func (s *trickle) Get(ctx context.Context, key string, r remote.Range) (io.ReadCloser, remote.Object, error) {
	body, o, err := s.zeros.Get(ctx, key, r)
	return &hangs{body, s.after, s.release}, o, err
}

type hangs struct {
	io.ReadCloser
	left    int64
	release chan struct{}
}

func (h *hangs) Read(p []byte) (int, error) {
	if h.left == 0 {
		<-h.release
		return h.ReadCloser.Read(p)
	}
	n, err := h.ReadCloser.Read(p[:min(int64(len(p)), h.left)])
	h.left -= int64(n)
	return n, err
}

// An evicted chunk can be collected while the request that downloaded it continues. Otherwise slow
// requests would hold several times the cache's memory.
func TestMemoryOfARunningFetchIsGivenBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &trickle{zeros: &zeros{Bucket: memory.New()}, after: 3 * remote.ChunkSize, release: make(chan struct{})}
		seg := s.segments(t, 0, 1, 4*remote.ChunkSize)[0]
		c := remote.NewCache(s, remote.CacheOptions{Bytes: 64 << 20})
		defer c.Close()
		c.Want(mustMeta(t, c, seg), 0, seg.Size)
		synctest.Wait()
		id := remote.PieceID{Segment: seg.ID, Chunk: 1}
		chunk := c.Weakly(id)
		if chunk.Value() == nil {
			t.Fatal("it is gone already")
		}
		c.Forget(id)
		for range 3 {
			runtime.GC()
		}
		if chunk.Value() != nil {
			t.Error("the fetch holds what it has brought")
		}
		close(s.release)
		time.Sleep(time.Second)
		if err := c.Books(); err != nil {
			t.Error(err)
		}
	})
}
