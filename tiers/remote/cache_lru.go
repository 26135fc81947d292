package remote

import (
	"container/list"
	"time"
)

// held is how long a chunk stays pinned for its reader. After an empty response, a client returns
// within fetch.max.wait.ms, 500 ms by default.
const held = 2 * time.Second

// stalled replaces held while readers wait for memory and no download is in flight.
const stalled = 50 * time.Millisecond

// longest limits how long repeated reads can keep a chunk pinned.
const longest = 15 * held

// lru is the in-memory cache. Chunks and metadata have separate budgets, so a reader that holds a
// chunk never waits for metadata behind chunk downloads. Only a single oversized metadata object
// may exceed its budget.
//
// Chunks are held (pinned) or idle. Idle chunks are evicted least recently used first. A held chunk
// becomes idle after a timeout or once its reader passes it. Recently used metadata is never
// evicted: new metadata that does not fit is returned uncached, which prevents thrashing.
//
// wire is the budget for metadata downloads before their indexes are thinned: a quarter of the
// metadata budget.
type lru struct {
	chunks, metas part
	wire          part
	unread        int64 // bytes of prefetched, unread chunks

	pieces map[PieceID]*piece
	held   *list.List // of chunks, in order of until
}

// part is the memory budget for one kind of piece.
type part struct {
	limit, used, reserved int64
	idle                  *list.List // the least recently used first
	idleBytes             int64
}

type piece struct {
	id    PieceID
	chunk *chunkBuffer
	meta  *SegmentMeta
	size  int64

	in     *list.List
	place  *list.Element
	until  time.Time // when the pin expires
	since  time.Time // when the chunk was first pinned, or the metadata last used
	unread bool      // prefetched and not read yet
}

func newLRU(chunks, metas int64) lru {
	return lru{
		chunks: part{limit: chunks, idle: list.New()}, metas: part{limit: metas - metas/4, idle: list.New()},
		wire:   part{limit: metas / 4},
		pieces: map[PieceID]*piece{}, held: list.New(),
	}
}

func (s *lru) get(id PieceID) *piece { return s.pieces[id] }

// of returns the budget that a piece counts against.
func (s *lru) of(id PieceID) *part {
	if id.Chunk == MetaPiece {
		return &s.metas
	}
	return &s.chunks
}

// put inserts a chunk whose memory was reserved, or a metadata object if it fits.
func (s *lru) put(p *piece, now time.Time) {
	if s.pieces[p.id] != nil || p.meta != nil && !s.evictForMeta(p.size, now) {
		return
	}
	s.pieces[p.id] = p
	s.of(p.id).used += p.size
	if p.meta != nil {
		p.since = now
		s.metas.rest(p)
		return
	}
	if p.unread {
		s.unread += p.size
	}
	p.until, p.since = now.Add(held), now
	p.link(s.held)
}

func (p *piece) link(l *list.List) { p.in, p.place = l, l.PushBack(p) }

func (p *piece) unlink() { p.in.Remove(p.place) }

// touch records a read of the piece. A chunk stays pinned until its reader has passed it. freed
// reports whether the piece became evictable.
func (s *lru) touch(id PieceID, passed bool, now time.Time) (freed bool) {
	p := s.pieces[id]
	if p == nil {
		return false
	}
	s.wasRead(p)
	part := s.of(id)
	switch {
	case p.meta != nil:
		p.since = now
		part.idle.MoveToBack(p.place)
	case p.in == part.idle && passed:
		part.idle.MoveToBack(p.place)
	case p.in == part.idle:
		p.since = now
		part.idleBytes -= p.size
		s.hold(p, now)
	case passed || now.Sub(p.since) > longest:
		s.rest(p)
		return true
	default:
		s.hold(p, now)
	}
	return false
}

func (s *lru) hold(p *piece, now time.Time) {
	p.unlink()
	p.until = now.Add(held)
	p.link(s.held)
}

// wasRead clears a chunk's unread mark.
func (s *lru) wasRead(p *piece) {
	if p.unread {
		p.unread = false
		s.unread -= p.size
	}
}

// rest makes a held chunk idle.
func (s *lru) rest(p *piece) {
	s.wasRead(p) // an unpinned chunk no longer counts as unread
	p.unlink()
	s.chunks.rest(p)
}

func (a *part) rest(p *piece) {
	p.link(a.idle)
	a.idleBytes += p.size
}

// expire unpins the chunks whose pin has expired.
func (s *lru) expire(now time.Time) {
	for e := s.held.Front(); e != nil; e = s.held.Front() {
		p, _ := e.Value.(*piece)
		if p.until.After(now) {
			return
		}
		s.rest(p)
	}
}

// pass unpins a chunk that its reader has consumed.
func (s *lru) pass(id PieceID) {
	if p := s.pieces[id]; p != nil && p.in == s.held {
		s.rest(p)
	}
}

// lacks returns how many pinned bytes must be released before n bytes can be reserved.
func (s *lru) lacks(n int64) int64 {
	a := &s.chunks
	return a.used - a.idleBytes + a.reserved + min(n, a.limit) - a.limit
}

// reserve reserves n bytes for a download, evicting idle chunks as needed. If it fails, it evicts
// nothing. id selects the budget.
func (s *lru) reserve(id PieceID, n int64, now time.Time) bool {
	if id.Chunk == MetaPiece {
		return s.wire.keep(n)
	}
	s.expire(now)
	a := &s.chunks
	if a.used-a.idleBytes+a.reserved+min(n, a.limit) > a.limit {
		return false
	}
	for a.used+a.reserved+min(n, a.limit) > a.limit {
		p, _ := a.idle.Front().Value.(*piece)
		s.evict(p.id)
	}
	return a.keep(n)
}

// keep reserves n bytes, capped at the limit, if they are available.
func (a *part) keep(n int64) bool {
	n = min(n, a.limit)
	if a.used+a.reserved+n > a.limit {
		return false
	}
	a.reserved += n
	return true
}

// release returns the reservation for a piece of n bytes.
func (s *lru) release(id PieceID, n int64) {
	a := &s.chunks
	if id.Chunk == MetaPiece {
		a = &s.wire
	}
	a.reserved -= min(n, a.limit)
}

// evictForMeta frees memory for a metadata object, unless that would evict recently used metadata.
func (s *lru) evictForMeta(n int64, now time.Time) bool {
	a := &s.metas
	n = min(n, a.limit)
	free := a.limit - a.used
	for e := a.idle.Front(); e != nil && free < n; e = e.Next() {
		p, _ := e.Value.(*piece)
		if now.Sub(p.since) < held {
			return false
		}
		free += p.size
	}
	for a.used > 0 && a.used+n > a.limit {
		p, _ := a.idle.Front().Value.(*piece)
		s.evict(p.id)
	}
	return true
}

// evict drops a piece.
func (s *lru) evict(id PieceID) {
	p := s.pieces[id]
	if p == nil {
		return
	}
	s.wasRead(p)
	p.unlink()
	delete(s.pieces, id)
	p.chunk.release()
	a := s.of(id)
	a.used -= p.size
	if p.in == a.idle {
		a.idleBytes -= p.size
	}
}

// yield unpins up to n bytes of chunks that have been pinned for at least stalled.
func (s *lru) yield(n int64, now time.Time) {
	for e := s.held.Front(); e != nil && n > 0; e = s.held.Front() {
		p, _ := e.Value.(*piece)
		if p.until.Add(stalled - held).After(now) {
			return
		}
		n -= p.size
		s.rest(p)
	}
}

// nextRest returns when the oldest pinned chunk will have been pinned for d. ok is false if no
// chunk is pinned.
func (s *lru) nextRest(d time.Duration) (at time.Time, ok bool) {
	e := s.held.Front()
	if e == nil {
		return at, false
	}
	p, _ := e.Value.(*piece)
	return p.until.Add(d - held), true
}
