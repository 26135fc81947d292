package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// errFetchTimeout is the cause when a download exceeds FetchTimeout.
var errFetchTimeout = errors.New("download timed out")

const (
	// maxRun limits the chunks of one request to 4 MiB. Requests are priced regardless of size, and
	// at this size the transfer time exceeds the request latency.
	maxRun = 16
	// maxDemand limits the chunks that one reader fetches at once, in concurrent requests.
	maxDemand = 2 * maxRun
)

// findMeta returns the cached metadata or its download. ahead marks a prefetch.
func (c *Cache) findMeta(seg tiers.RemoteSegment, ahead bool) (*SegmentMeta, *flight, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := PieceID{seg.ID, MetaPiece}
	if p := c.lru.get(id); p != nil {
		c.lru.touch(id, false, time.Now())
		if !ahead {
			c.metrics.hits.WithLabelValues("meta").Inc()
		}
		return p.meta, nil, nil
	}
	if c.closed {
		return nil, nil, tiers.E(tiers.Closed, "", "", "%w", errCacheClosed)
	}
	f := c.flights[id]
	switch {
	case f == nil:
		j := &job{seg: seg, size: max(seg.MetaSize, 1), ahead: ahead, disk: c.onDisk(id)}
		f = &flight{job: j, done: make(chan struct{})}
		j.run = []*flight{f}
		c.flights[id] = f
		c.queue.push(j)
		c.metrics.misses.WithLabelValues("meta").Inc()
	case !ahead:
		c.metrics.joined.WithLabelValues("meta").Inc()
		c.queue.promote(f.job)
	}
	c.pump()
	return nil, f, nil
}

func (c *Cache) onDisk(id PieceID) bool { return c.o.Disk != nil && c.o.Disk.Has(id) }

// fetch queues downloads for the missing chunks of [i, end), in as few requests as the size and
// memory limits allow. c.mu is held, and the caller must call pump.
func (c *Cache) fetch(meta *SegmentMeta, i, end int64, ahead bool) {
	most := int(max(1, min(maxRun, c.lru.chunks.limit/4/ChunkSize)))
	var j *job
	flush := func() {
		if j != nil {
			c.queue.push(j)
		}
		j = nil
	}
	for ; i < min(end, int64(len(meta.ChunkCRC))); i++ {
		id := PieceID{meta.Segment.ID, i}
		if f := c.flights[id]; f != nil || c.lru.get(id) != nil {
			flush()
			if f != nil && !ahead {
				c.queue.promote(f.job)
			}
			continue
		}
		disk := c.onDisk(id)
		if j != nil && (len(j.run) == most || j.disk != disk) {
			flush()
		}
		if j == nil {
			j = &job{seg: meta.Segment, meta: meta, first: i, ahead: ahead, disk: disk}
		}
		f := &flight{job: j, done: make(chan struct{}), chunk: c.newChunkBuffer()}
		c.flights[id] = f
		j.run = append(j.run, f)
		j.size += j.bytes(len(j.run) - 1)
	}
	flush()
}

// run executes a job that has been granted a slot and memory.
func (c *Cache) run(j *job) {
	ctx, cancel := WithPatience(c.ctx, c.o.FetchTimeout, errFetchTimeout)
	defer cancel()
	if j.meta == nil {
		c.runMeta(ctx, j)
	} else {
		c.runChunks(ctx, j)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue.end(j)
	c.pump()
}

func (c *Cache) runMeta(ctx context.Context, j *job) {
	f := j.run[0]
	f.meta, f.err = c.loadMeta(ctx, j)
	if f.err != nil {
		c.fail(j, 0, f.err)
		return
	}
	c.land(j, 0, &piece{meta: f.meta, size: metaSize(f.meta)})
}

func (c *Cache) loadMeta(ctx context.Context, j *job) (*SegmentMeta, error) {
	if j.disk {
		if m, err := DecodeMetaOf(c.o.Disk.Get(j.id(0)), j.seg); err == nil {
			return thinned(m), nil
		}
		c.o.Disk.Drop(j.id(0))
	}
	b, m, err := c.fetchMeta(ctx, j.seg)
	if errors.Is(err, ErrChecksum) {
		c.metrics.corrupt.WithLabelValues("meta").Inc()
		b, m, err = c.fetchMeta(ctx, j.seg)
	}
	if err != nil {
		return nil, err
	}
	if c.o.Disk != nil {
		c.o.Disk.Put(j.id(0), b)
	}
	return thinned(m), nil
}

func (c *Cache) fetchMeta(ctx context.Context, seg tiers.RemoteSegment) ([]byte, *SegmentMeta, error) {
	key, size := MetaKey(seg), seg.MetaSize
	if size <= 0 {
		o, err := c.bucket.Stat(ctx, key)
		if err != nil {
			return nil, nil, err
		}
		size = o.Size
	}
	if size > MaxMetaSize {
		return nil, nil, fmt.Errorf("%w: the segment metadata object has %d bytes, more than the limit of %d", ErrChecksum, size, MaxMetaSize)
	}
	b := make([]byte, size)
	n, err := c.bucket.ReadAt(ctx, key, b, 0)
	c.metrics.fetched.WithLabelValues("meta").Add(float64(n))
	if err = shortIsCorrupt(err); err != nil {
		return nil, nil, err
	}
	m, err := DecodeMetaOf(b, seg)
	return b, m, err
}

// shortIsCorrupt maps a premature end of the object to ErrChecksum.
func shortIsCorrupt(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, ErrRange) {
		return fmt.Errorf("%w: object is truncated: %w", ErrChecksum, err)
	}
	return err
}

// runChunks delivers each chunk as soon as it arrives.
func (c *Cache) runChunks(ctx context.Context, j *job) {
	k := 0
	for j.disk && k < len(j.run) {
		b := c.o.Disk.Get(j.id(k))
		if int64(len(b)) != j.bytes(k) || CRC32C(b) != j.meta.ChunkCRC[j.first+int64(k)] {
			c.o.Disk.Drop(j.id(k))
			break // the rest may be missing too, and one request fetches all of it
		}
		c.landChunk(j, k, b)
		k++
	}
	// An interrupted download is requested once more.
	for tries := 0; k < len(j.run); {
		var err error
		if k, err = c.runBody(ctx, j, k); err == nil {
			continue
		}
		if tries++; tries > 1 || ctx.Err() != nil || !interrupted(err) {
			c.fail(j, k, err)
			return
		}
	}
}

// errInterrupted marks a response body that ended early.
var errInterrupted = errors.New("download interrupted")

func interrupted(err error) bool { return errors.Is(err, errInterrupted) }

// runBody downloads the job's chunks from index k on in one request. It returns the index of the
// next chunk to download. The request ends at a corrupt chunk.
func (c *Cache) runBody(ctx context.Context, j *job, k int) (int, error) {
	from := (j.first + int64(k)) * ChunkSize
	want := min(j.meta.Segment.Size, (j.first+int64(len(j.run)))*ChunkSize) - from
	body, _, err := c.bucket.Get(ctx, SegmentKey(j.seg), Range{Off: from, Len: want})
	if err != nil {
		return k, shortIsCorrupt(err)
	}
	closed := sync.OnceFunc(func() { _ = body.Close() }) // it was only read
	defer closed()
	for ; k < len(j.run); k++ {
		b := c.allocate(j.bytes(k))
		n, err := io.ReadFull(body, b)
		c.metrics.fetched.WithLabelValues("chunk").Add(float64(n))
		if err != nil {
			return k, fmt.Errorf("%w: %w", errInterrupted, shortIsCorrupt(err))
		}
		if CRC32C(b) != j.meta.ChunkCRC[j.first+int64(k)] {
			c.metrics.corrupt.WithLabelValues("chunk").Inc()
			closed() // release the lane slot before waiting for another
			return c.repairChunk(ctx, j, k, b)
		}
		c.keepChunk(j, k, b)
	}
	_, _ = io.Copy(io.Discard, body) // at the end of its body a connection can be used again
	return k, nil
}

// repairChunk downloads a corrupt chunk again. A failure affects only that chunk.
func (c *Cache) repairChunk(ctx context.Context, j *job, k int, b []byte) (int, error) {
	err := c.again(ctx, j, k, b)
	switch {
	case err == nil:
		c.keepChunk(j, k, b)
	case ctx.Err() == nil && errors.Is(err, ErrChecksum):
		c.failOne(j, k, err)
	default:
		return k, err
	}
	return k + 1, nil
}

// again downloads a single corrupt chunk a second time.
func (c *Cache) again(ctx context.Context, j *job, k int, b []byte) error {
	i := j.first + int64(k)
	n, err := c.bucket.ReadAt(ctx, SegmentKey(j.seg), b, i*ChunkSize)
	c.metrics.fetched.WithLabelValues("chunk").Add(float64(n))
	if err = shortIsCorrupt(err); err != nil {
		return err
	}
	if got := CRC32C(b); got != j.meta.ChunkCRC[i] {
		c.metrics.corrupt.WithLabelValues("chunk").Inc()
		c.invalidate(PieceID{j.seg.ID, MetaPiece}) // in case it is the metadata object that is wrong
		return fmt.Errorf("%w: chunk %d of the segment has CRC-32C %08x, expected %08x", ErrChecksum, i, got, j.meta.ChunkCRC[i])
	}
	return nil
}

func (c *Cache) invalidate(id PieceID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lru.evict(id)
}

// keepChunk caches a downloaded chunk on disk and in memory.
func (c *Cache) keepChunk(j *job, k int, b []byte) {
	if c.o.Disk != nil {
		c.o.Disk.Put(j.id(k), b)
	}
	c.landChunk(j, k, b)
}

func (c *Cache) landChunk(j *job, k int, b []byte) {
	chunk := j.run[k].chunk
	chunk.bytes = b
	if c.o.Disk != nil {
		chunk.retain() // a PieceStore may keep the bytes
	}
	c.land(j, k, &piece{chunk: chunk, size: int64(len(b))})
}

// land caches a downloaded piece and wakes its readers.
func (c *Cache) land(j *job, k int, p *piece) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.id, p.unread = j.id(k), j.ahead && p.meta == nil // metadata objects are not counted as such
	c.lru.release(p.id, j.bytes(k))
	now := time.Now()
	c.lru.put(p, now)
	delete(c.flights, p.id)
	close(j.run[k].done)
	j.run[k] = nil // lets an evicted chunk be collected before the job ends
}

// fail fails the job's flights from index k on, none of which has completed.
func (c *Cache) fail(j *job, k int, err error) {
	for ; k < len(j.run); k++ {
		c.failOne(j, k, err)
	}
}

func (c *Cache) failOne(j *job, k int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if j.begun {
		c.lru.release(j.id(k), j.bytes(k))
	}
	f := j.run[k]
	f.err = err
	delete(c.flights, j.id(k))
	close(f.done)
}
