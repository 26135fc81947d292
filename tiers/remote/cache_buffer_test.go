package remote

import (
	"testing"
	"time"
)

func TestChunkIsNotReusedWhileAReaderHasIt(t *testing.T) {
	var c Cache
	chunk := c.newChunkBuffer()
	chunk.bytes = c.allocate(ChunkSize)
	c.lru, c.metrics = newLRU(ChunkSize, 0), newCacheMetrics(nil, nil, nil)
	c.lru.put(&piece{chunk: chunk, size: ChunkSize}, time.Now())
	read, _, err := c.findChunk(&SegmentMeta{}, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	c.invalidate(PieceID{})
	if &c.allocate(ChunkSize)[0] == &read.bytes[0] {
		t.Error("a download got the buffer")
	}
	read.release()
	if users := chunk.users.Load(); users != 0 {
		t.Errorf("%d users remain", users)
	}
}
