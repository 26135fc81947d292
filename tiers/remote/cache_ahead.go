package remote

import (
	"container/list"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// This file implements read-ahead.
//
// A stream tracks one reader of one segment. Readers are anonymous, so a stream is matched by where
// its last read ended. The first read prefetches nothing, which keeps lookups cheap. Later reads
// open a window that doubles whenever a quarter of it is consumed. The quarters are requested
// concurrently to hide latency.
//
// All windows share three quarters of the cache's memory, and none exceeds what its reader consumes
// within activeFor.

const (
	// firstWindow is the initial window of a sequential reader.
	firstWindow = 2 * ChunkSize
	// usefulPiece is the preferred minimum size of a read-ahead request.
	usefulPiece = 4 * ChunkSize
	// maxStreams limits the number of tracked readers.
	maxStreams = 4096
	// maxIdle is how long an idle reader is tracked.
	maxIdle = time.Minute
	// activeFor is how long after its last read a stream counts as a reader.
	activeFor = 5 * time.Second
)

// stream is the state of one reader, guarded by Cache.mu. It does not reference the segment
// metadata, because many readers would then exceed the cache's memory limit.
type stream struct {
	seg      tiers.RemoteSegment
	count    int64 // number of chunks in the segment
	from, to int64 // bytes of the last read
	window   int64 // in bytes; 0 until the reader is sequential
	overlap  int64 // estimated overlap of consecutive reads, in bytes
	frontier int64 // the first chunk that has not been requested
	next     *stream
	crossing bool // the next segment is being looked up, or is linked in next
	shrink   bool // part of the window was evicted unread

	last  time.Time
	place *list.Element
}

// border is the offset at which one segment of a partition ends and the next begins.
type border struct {
	partition tiers.PartitionID
	at        tiers.Offset
}

func (s *stream) end() border { return border{s.seg.Partition, s.seg.End} }

func newStream(meta *SegmentMeta, now time.Time) *stream {
	return &stream{seg: meta.Segment, count: int64(len(meta.ChunkCRC)), last: now}
}

// demand estimates the bytes that a reader of n bytes at a time consumes within activeFor. A consumer
// of many partitions returns to each of them rarely, and would find prefetched chunks evicted.
func (s *stream) demand(n int64, now time.Time) int64 {
	if s.to == 0 { // last is when read-ahead entered the segment
		return s.window
	}
	return n * activeFor.Microseconds() / max(now.Sub(s.last).Microseconds(), 1)
}

// over reports whether the reader has reached the end of the segment.
func (s *stream) over() bool { return s.to >= s.seg.Size }

// chunks returns the number of chunks in the segment.
func (s *stream) chunks() int64 { return s.count }

// ahead returns how many bytes of this segment were requested beyond the last read.
func (s *stream) ahead() int64 {
	return max(0, min(s.frontier*ChunkSize, s.seg.Size)-s.to)
}

// streams is the table of tracked readers.
type streams struct {
	of     map[tiers.SegmentID][]*stream
	ended  map[border]*stream // the last reader that reached each border
	recent *list.List         // of *stream, the last used at the back
}

func newStreams() streams {
	return streams{of: map[tiers.SegmentID][]*stream{}, ended: map[border]*stream{}, recent: list.New()}
}

// find returns the stream that a read at off continues: one whose last read contains off or ends
// there. Reads overlap if the previous one ended within a batch.
func (t *streams) find(id tiers.SegmentID, off int64) *stream {
	for _, s := range t.of[id] {
		if s.from <= off && off <= s.to {
			return s
		}
	}
	return nil
}

func (t *streams) add(s *stream) {
	id := s.seg.ID
	t.of[id] = append(t.of[id], s)
	s.place = t.recent.PushBack(s)
	for e := t.recent.Front(); e != s.place; e = t.recent.Front() {
		old, _ := e.Value.(*stream)
		if t.recent.Len() <= maxStreams && s.last.Sub(old.last) < maxIdle {
			return
		}
		t.remove(old)
	}
}

func (t *streams) remove(s *stream) {
	t.recent.Remove(s.place)
	if t.ended[s.end()] == s {
		delete(t.ended, s.end())
	}
	id := s.seg.ID
	kept := t.of[id][:0]
	for _, o := range t.of[id] {
		if o != s {
			kept = append(kept, o)
		}
	}
	if len(kept) == 0 {
		delete(t.of, id)
	} else {
		clear(t.of[id][len(kept):])
		t.of[id] = kept
	}
}

// active returns the number of recently read streams, but at least 1. It excludes streams whose
// reader is still in the previous segment.
func (t *streams) active(now time.Time) (n int64) {
	for e := t.recent.Back(); e != nil; e = e.Prev() {
		s, _ := e.Value.(*stream)
		if now.Sub(s.last) > activeFor {
			break
		}
		if s.to > 0 {
			n++
		}
	}
	return max(1, n)
}

// sequential records a read of n bytes at off and starts read-ahead. The reader no longer needs the
// bytes before passed.
func (c *Cache) sequential(meta *SegmentMeta, off, n int64, follow Following) (passed int64) {
	c.mu.Lock()
	s, x := c.advance(meta, off, n)
	passed = off + n
	if s != nil {
		passed = c.returnsTo(s, off+n)
	}
	c.pump()
	c.mu.Unlock()
	if x != nil {
		c.cross(*x, follow)
	}
	return passed
}

// returnsTo estimates where the next read starts if this one ends at end: within its last batch,
// which can span chunks. Later chunks stay pinned. Under memory pressure, each reader keeps at most
// the chunk in which it stopped.
func (c *Cache) returnsTo(s *stream, end int64) int64 {
	if end >= s.seg.Size {
		return end // the last batch ends here
	}
	next := max(s.from, end-s.overlap)
	if n := (end-1)/ChunkSize - next/ChunkSize + 1; n > 1 && n*ChunkSize*c.streams.active(s.last) > c.lru.chunks.limit*3/4 {
		return (end + ChunkSize - 1) / ChunkSize * ChunkSize
	}
	return next
}

// advance updates the reader's stream, or creates one. c.mu is held.
func (c *Cache) advance(meta *SegmentMeta, off, n int64) (*stream, *crossing) {
	if c.closed {
		return nil, nil
	}
	now := time.Now()
	s := c.streams.find(meta.Segment.ID, off)
	sequential := s != nil && (off > s.from || s.to == 0)
	var demand int64
	if s == nil {
		s = newStream(meta, now)
		if before := c.streams.ended[border{meta.Segment.Partition, meta.Segment.Base}]; before != nil && off == 0 {
			sequential, s.window, s.overlap = true, before.window, before.overlap
			demand = before.demand(n, now)
		}
		c.streams.add(s)
	} else {
		demand = s.demand(n, now)
		if s.to > 0 {
			c.movesOn(s, off)
		}
	}
	s.from, s.to, s.last = off, max(s.to, off+n), now
	c.streams.recent.MoveToBack(s.place)
	if s.over() {
		c.streams.ended[s.end()] = s
	}
	s.frontier = max(s.frontier, (s.to-1)/ChunkSize+1)
	if !sequential || c.o.ReadAhead == 0 || demand < max(firstWindow, min(n, c.o.ReadAhead)) {
		return s, nil
	}
	c.fetch(meta, off/ChunkSize, min((off+n-1)/ChunkSize+1, off/ChunkSize+maxDemand), false)
	if s.shrink {
		s.window /= 2
	}
	s.window = max(s.window, firstWindow, min(n, c.o.ReadAhead))
	defer func() { s.shrink = false }()
	return s, c.extend(s, meta, min(c.windowOf(s, now), demand))
}

// movesOn records that the next read starts at off. It unpins the earlier chunks and updates the
// overlap, which reflects the batch size. c.mu is held.
func (c *Cache) movesOn(s *stream, off int64) {
	if off > s.from {
		s.overlap = max(s.to-off, s.overlap/2)
	}
	for i := s.from / ChunkSize; i < off/ChunkSize; i++ {
		c.lru.pass(PieceID{s.seg.ID, i})
	}
}

// windowOf returns the window that a stream may currently use.
func (c *Cache) windowOf(s *stream, now time.Time) int64 {
	share := c.lru.chunks.limit * 3 / 4 / c.streams.active(now)
	if share < firstWindow {
		return 0
	}
	return min(s.window, c.o.ReadAhead, share)
}

// pieceOf returns how much of a window one request fetches.
func pieceOf(window int64) int64 {
	return max(ChunkSize, min(maxRun*ChunkSize, max(window/4, min(usefulPiece, window/2))))
}

// extend requests more data once one request's share of the window has been read. meta describes
// the current segment. c.mu is held.
func (c *Cache) extend(s *stream, meta *SegmentMeta, window int64) *crossing {
	c.lru.expire(time.Now())
	ahead, tail := s.ahead(), s
	for tail.next != nil {
		tail = tail.next
		ahead += tail.ahead()
	}
	if ahead > window-pieceOf(window) || c.lru.unread+window > c.lru.chunks.limit*3/4 || len(c.queue.ahead.jobs[s.seg.Partition]) > 0 {
		return nil
	}
	if !s.shrink {
		s.window = min(s.window*2, c.o.ReadAhead)
	}
	if tail != s {
		meta = nil
		if p := c.lru.get(PieceID{tail.seg.ID, MetaPiece}); p != nil {
			meta = p.meta
		}
	}
	return c.extendTail(tail, meta, window-ahead, pieceOf(window))
}

// extendTail requests up to left bytes from the frontier of s on, in whole pieces. If the segment
// metadata was evicted, it does nothing until the reader reaches the segment.
func (c *Cache) extendTail(s *stream, meta *SegmentMeta, left, piece int64) *crossing {
	for left >= piece && s.frontier < s.chunks() && meta != nil {
		end := min(s.frontier+piece/ChunkSize, s.chunks())
		c.metrics.ahead.Inc()
		c.fetch(meta, s.frontier, end, true)
		left -= (end - s.frontier) * ChunkSize
		s.frontier = end
	}
	if left < piece || s.frontier < s.chunks() || s.crossing {
		return nil
	}
	s.crossing = true
	return &crossing{s, s.seg, left, piece}
}

// crossing is a request to extend read-ahead into the next segment.
type crossing struct {
	from        *stream
	seg         tiers.RemoteSegment // of from
	left, piece int64
}

// cross continues read-ahead in the next segment once its metadata is loaded.
func (c *Cache) cross(x crossing, follow Following) {
	seg, ok := follow(x.seg)
	if !ok {
		c.uncross(x.from) // the next segment may exist by the next read
		return
	}
	c.prefetchMeta(seg, x.left, follow)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.wg.Go(func() {
		meta, f, err := c.findMeta(seg, true)
		if err == nil && f != nil {
			<-f.done // every flight ends
			meta, err = f.meta, f.err
		}
		if err != nil {
			c.uncross(x.from)
			return
		}
		if on := c.enter(x, meta); on != nil {
			c.cross(*on, follow)
		}
	})
}

// prefetchMeta concurrently loads the metadata of all segments within left bytes. For small
// segments, sequential loads would take longer than the records.
func (c *Cache) prefetchMeta(seg tiers.RemoteSegment, left int64, follow Following) {
	const most = 16
	for i, ok := 0, true; ok && i < most && left > 0; i++ {
		_, _, _ = c.findMeta(seg, true) // waiting readers receive any error
		left -= seg.Size
		seg, ok = follow(seg)
	}
}

// uncross lets a later read try again.
func (c *Cache) uncross(s *stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.crossing = false
}

// enter creates the stream for the next segment before its reader arrives.
func (c *Cache) enter(x crossing, meta *SegmentMeta) *crossing {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil
	}
	s := c.streams.find(meta.Segment.ID, 0)
	if s == nil {
		s = newStream(meta, time.Now())
		s.window, s.overlap = x.from.window, x.from.overlap
		c.streams.add(s)
	}
	x.from.next = s
	on := c.extendTail(s, meta, x.left, x.piece)
	c.pump()
	return on
}
