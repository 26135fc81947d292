package wal

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/strandline-io/strandline/tiers/remote"
)

// blockSize is the unit of reads from the bucket. Partitions that share a block share its request.
const blockSize = 1 << 20

var errNotCached = errors.New("the records are not in the write-ahead log's memory cache")

type blockKey struct {
	object objectID
	number int64
}

type block struct {
	blockKey
	data []byte
}

// fetchFunc reads the part of an object that begins at pos into dst.
type fetchFunc func(id objectID, dst []byte, pos int64) error

// blockCache holds the most recently written or fetched blocks. Eviction is in insertion order:
// readers move forward through the WAL, and the blocks of a written object share one allocation.
type blockCache struct {
	limit   int64
	fetches singleflight.Group

	mu     sync.Mutex
	blocks map[blockKey]*list.Element
	order  list.List
	bytes  int64
}

func newBlockCache(limit int64) *blockCache {
	return &blockCache{limit: limit, blocks: map[blockKey]*list.Element{}}
}

func (c *blockCache) addObject(id objectID, data []byte) {
	for pos := 0; pos < len(data); pos += blockSize {
		c.add(block{blockKey{id, int64(pos / blockSize)}, data[pos:min(pos+blockSize, len(data))]})
	}
}

// cost is the memory that b occupies, including the cache's bookkeeping.
func (b block) cost() int64 { return int64(len(b.data)) + 160 }

func (c *blockCache) add(b block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(c.blocks[b.blockKey])
	c.blocks[b.blockKey] = c.order.PushBack(b)
	for c.bytes += b.cost(); c.bytes > c.limit; {
		c.remove(c.order.Front())
	}
}

func (c *blockCache) remove(e *list.Element) {
	if e != nil {
		b := c.order.Remove(e).(block)
		delete(c.blocks, b.blockKey)
		c.bytes -= b.cost()
	}
}

func (c *blockCache) get(k blockKey) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.blocks[k]; e != nil {
		return e.Value.(block).data
	}
	return nil
}

// blocks yields the blocks that e lies in.
func (e extent) blocks(yield func(blockKey) bool) {
	for n := e.pos / blockSize; n*blockSize < e.pos+e.size; n++ {
		if !yield(blockKey{e.object.id, n}) {
			return
		}
	}
}

func (c *blockCache) has(e extent) bool {
	for k := range e.blocks {
		if c.get(k) == nil {
			return false
		}
	}
	return true
}

func (c *blockCache) evict(e extent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for k := range e.blocks {
		c.remove(c.blocks[k])
	}
}

// read copies the bytes of e to dst.
func (c *blockCache) read(ctx context.Context, e extent, dst []byte, fetch fetchFunc) error {
	skip := e.pos % blockSize
	for k := range e.blocks {
		data, err := c.load(ctx, k, e.object.size, fetch)
		if err != nil {
			return err
		}
		dst, skip = dst[copy(dst, data[skip:]):], 0
	}
	return nil
}

// load returns a block. A fetch outlives ctx, so a consumer with a short timeout makes progress.
func (c *blockCache) load(ctx context.Context, k blockKey, objectSize int64, fetch fetchFunc) ([]byte, error) {
	if data := c.get(k); data != nil {
		return data, nil
	}
	if fetch == nil {
		return nil, errNotCached
	}
	result := c.fetches.DoChan(fmt.Sprint(k), func() (any, error) {
		data := make([]byte, min(blockSize, objectSize-k.number*blockSize))
		err := fetch(k.object, data, k.number*blockSize)
		if err == nil {
			c.add(block{k, data})
		}
		return data, err
	})
	select {
	case r := <-result:
		return r.Val.([]byte), r.Err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (w *WAL) fetchBlock(id objectID, dst []byte, pos int64) error {
	w.metrics.misses.Inc()
	switch n, err := w.o.Bucket.ReadAt(w.life, id.key(), dst, pos); {
	case err != nil && !errors.Is(err, io.EOF):
		return err
	case n < len(dst):
		return fmt.Errorf("the object is truncated at byte %d: %w", pos+int64(n), remote.ErrChecksum)
	}
	return nil
}
