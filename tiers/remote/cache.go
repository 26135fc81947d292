package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/tiers"
)

// CacheOptions configures a Cache.
type CacheOptions struct {
	// Bytes limits the memory for chunks, decoded metadata and downloads in flight. The default is
	// 192 MiB.
	Bytes int64
	// MetaBytes is the share of Bytes for metadata: a third by default, and at most half.
	MetaBytes int64
	// Disk is an optional second cache tier.
	Disk       PieceStore
	Registerer prometheus.Registerer

	// FetchTimeout limits the time for which a download makes no progress, including retries but
	// excluding rate-limit waits. The default is 60 s.
	FetchTimeout time.Duration
	// Concurrency limits concurrent downloads. Neither read-ahead nor one partition may use more
	// than three quarters. The default is 16.
	Concurrency int
	// ReadAhead limits the bytes prefetched for a sequential reader. The default is 16 MiB; a
	// negative value disables read-ahead.
	ReadAhead int64
}

func (o CacheOptions) withDefaults() CacheOptions {
	if o.Bytes <= 0 {
		o.Bytes = 192 << 20
	}
	o.Bytes = max(o.Bytes, 4*ChunkSize)
	if o.MetaBytes <= 0 {
		o.MetaBytes = o.Bytes / 3
	}
	o.MetaBytes = min(o.MetaBytes, o.Bytes/2)
	if o.FetchTimeout <= 0 {
		o.FetchTimeout = time.Minute
	}
	if o.Concurrency <= 0 {
		o.Concurrency = 16
	}
	if o.ReadAhead == 0 {
		o.ReadAhead = 16 << 20
	}
	o.ReadAhead = max(0, o.ReadAhead)
	return o
}

// PieceID identifies a cache entry: a chunk of a segment's records, or its metadata object.
type PieceID struct {
	Segment tiers.SegmentID
	Chunk   int64 // MetaPiece: the metadata object
}

// MetaPiece is the Chunk of a metadata object.
const MetaPiece = -1

// PieceStore is a best-effort cache outside of memory. It may drop any piece at any time, but must
// verify those that it returns. All methods are safe for concurrent use.
type PieceStore interface {
	// Has reports whether the piece is probably cached, without disk I/O.
	Has(id PieceID) bool
	// Get returns the piece, or nil if it is missing or corrupt.
	Get(id PieceID) []byte
	// Put stores b asynchronously. The caller must not modify b afterwards.
	Put(id PieceID, b []byte)
	// Drop removes a piece that the caller found to be invalid.
	Drop(id PieceID)
}

// Cache serves remote reads from chunks and metadata held in memory and, optionally, on disk. It is
// safe for concurrent use.
//
// Concurrent readers share one download. The download continues if they cancel, so clients with
// short timeouts still make progress on a slow store. Data that fails its checksum is downloaded
// once more, then reported as ErrChecksum. It is never cached.
//
// Sequential reads trigger read-ahead across segments. Partitions take turns, and demand reads
// precede read-ahead. Chunks in use are pinned briefly, so that under memory pressure readers wait
// instead of evicting each other's chunks.
type Cache struct {
	bucket  Bucket
	o       CacheOptions
	metrics cacheMetrics
	spare   sync.Pool // see chunkBuffer

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	lru     lru
	flights map[PieceID]*flight
	queue   queue
	streams streams
	alarm   *time.Timer // wakes the queue when the next pin expires; may be nil
}

// flight is a download of one piece, shared by any number of readers. Its result fields are set
// before done is closed.
type flight struct {
	job   *job
	done  chan struct{}
	chunk *chunkBuffer // nil for metadata
	meta  *SegmentMeta
	err   error
}

func (f *flight) wait(ctx context.Context) error {
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// NewCache returns a cache over b.
func NewCache(b Bucket, o CacheOptions) *Cache {
	o = o.withDefaults()
	c := &Cache{
		bucket: b, o: o,
		lru:     newLRU(o.Bytes-o.MetaBytes, o.MetaBytes),
		flights: map[PieceID]*flight{},
		queue:   newQueue(o.Concurrency),
		streams: newStreams(),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.metrics = newCacheMetrics(o.Registerer, c.gauge(func(s *lru) int64 { return s.chunks.used }), c.gauge(func(s *lru) int64 { return s.metas.used }))
	return c
}

func (c *Cache) gauge(of func(*lru) int64) func() float64 {
	return func() float64 {
		c.mu.Lock()
		defer c.mu.Unlock()
		return float64(of(&c.lru))
	}
}

// Bucket returns the underlying bucket.
func (c *Cache) Bucket() Bucket { return c.bucket }

// Meta returns the metadata of seg, with sparser indexes than the stored ones. The caller must not
// modify it.
func (c *Cache) Meta(ctx context.Context, seg tiers.RemoteSegment) (*SegmentMeta, error) {
	m, f, err := c.findMeta(seg, false)
	if err == nil && f != nil {
		if err = f.wait(ctx); err == nil {
			m = f.meta
		}
	}
	if err != nil {
		return nil, Fail("read segment metadata", MetaKey(seg), err)
	}
	return m, nil
}

// ReadAt reads the records of seg at off into dst, without read-ahead. A short read occurs only at
// the end and returns io.EOF.
func (c *Cache) ReadAt(ctx context.Context, seg tiers.RemoteSegment, dst []byte, off int64) (int, error) {
	meta, err := c.Meta(ctx, seg)
	if err != nil {
		return 0, err
	}
	return c.ReadAtWith(ctx, meta, dst, off)
}

// ReadAtWith is ReadAt for callers that already have the metadata.
func (c *Cache) ReadAtWith(ctx context.Context, meta *SegmentMeta, dst []byte, off int64) (int, error) {
	return c.read(ctx, meta, dst, off, nil)
}

// Following returns the remote segment that starts where seg ends, if there is one.
type Following func(seg tiers.RemoteSegment) (next tiers.RemoteSegment, ok bool)

// ReadOn is ReadAt with read-ahead. If the read continues a recent one, it prefetches later chunks,
// using follow to find the next segments. follow may be nil.
//
// Deprecated: Use ReadOnWith.
func (c *Cache) ReadOn(ctx context.Context, seg tiers.RemoteSegment, dst []byte, off int64, follow Following) (int, error) {
	meta, err := c.Meta(ctx, seg)
	if err != nil {
		return 0, err
	}
	return c.ReadOnWith(ctx, meta, dst, off, follow)
}

// ReadOnWith is ReadOn for callers that already have the metadata.
func (c *Cache) ReadOnWith(ctx context.Context, meta *SegmentMeta, dst []byte, off int64, follow Following) (int, error) {
	if follow == nil {
		follow = func(tiers.RemoteSegment) (none tiers.RemoteSegment, ok bool) { return none, false }
	}
	return c.read(ctx, meta, dst, off, follow)
}

func (c *Cache) read(ctx context.Context, meta *SegmentMeta, dst []byte, off int64, follow Following) (int, error) {
	if off < 0 {
		return 0, Fail("read segment", SegmentKey(meta.Segment), fmt.Errorf("%w: negative position %d", ErrRange, off))
	}
	want := dst[:max(0, min(int64(len(dst)), meta.Segment.Size-off))]
	var passed int64
	if follow != nil && len(want) > 0 {
		passed = c.sequential(meta, off, int64(len(want)), follow)
	}
	n, err := c.readChunks(ctx, meta, want, off, passed)
	c.metrics.served.Add(float64(n))
	switch {
	case err != nil:
		return n, Fail("read segment", SegmentKey(meta.Segment), err)
	case n < len(dst):
		return n, io.EOF
	}
	return n, nil
}

// readChunks copies chunks into dst and unpins those that end at or before passed.
func (c *Cache) readChunks(ctx context.Context, meta *SegmentMeta, dst []byte, off, passed int64) (int, error) {
	n := 0
	for n < len(dst) {
		at := off + int64(n)
		i := at / ChunkSize
		chunk, err := c.chunk(ctx, meta, i, (off+int64(len(dst))-1)/ChunkSize)
		if err != nil {
			return n, err
		}
		n += copy(dst[n:], chunk.bytes[at%ChunkSize:])
		c.took(PieceID{meta.Segment.ID, i}, i*ChunkSize+int64(len(chunk.bytes)) <= passed)
		chunk.release()
	}
	return n, nil
}

// chunk returns chunk i for a reader that will continue to chunk last, and must release it.
func (c *Cache) chunk(ctx context.Context, meta *SegmentMeta, i, last int64) (*chunkBuffer, error) {
	b, f, err := c.findChunk(meta, i, last)
	if err != nil || f == nil {
		return b, err
	}
	if err = f.wait(ctx); err != nil {
		b.release()
		return nil, err
	}
	return b, nil
}

// findChunk retains a chunk, and also returns its download unless it is cached.
func (c *Cache) findChunk(meta *SegmentMeta, i, last int64) (*chunkBuffer, *flight, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := PieceID{meta.Segment.ID, i}
	if e := c.lru.get(id); e != nil {
		c.metrics.hits.WithLabelValues("chunk").Inc()
		return e.chunk.retain(), nil, nil
	}
	if c.closed {
		return nil, nil, tiers.E(tiers.Closed, "", "", "%w", errCacheClosed)
	}
	if c.flights[id] == nil {
		c.metrics.misses.WithLabelValues("chunk").Inc()
		c.fetch(meta, i, min(last+1, i+maxDemand), false)
	} else {
		c.metrics.joined.WithLabelValues("chunk").Inc()
		c.queue.promote(c.flights[id].job)
	}
	f := c.flights[id]
	c.pump()
	return f.chunk.retain(), f, nil
}

// took records that a reader has used a piece. passed means that the reader no longer needs it.
func (c *Cache) took(id PieceID, passed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lru.touch(id, passed, time.Now()) {
		c.pump()
	}
}

// Want starts downloading n bytes at off that the caller is about to read.
func (c *Cache) Want(meta *SegmentMeta, off, n int64) {
	end := min(off+n, meta.Segment.Size)
	if off < 0 || off >= end {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	first := off / ChunkSize
	c.fetch(meta, first, min((end-1)/ChunkSize+1, first+maxDemand), false)
	c.pump()
}

// Close stops fetches in flight and waits for them.
func (c *Cache) Close() {
	c.mu.Lock()
	c.closed = true
	waiting := c.queue.empty()
	if c.alarm != nil {
		c.alarm.Stop()
	}
	c.mu.Unlock()
	c.cancel()
	for _, j := range waiting {
		c.fail(j, 0, tiers.E(tiers.Closed, "", "", "%w", errCacheClosed))
	}
	c.wg.Wait()
}

var errCacheClosed = errors.New("the remote segment cache is closed")
