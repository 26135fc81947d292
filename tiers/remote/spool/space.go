package spool

import (
	"math"
	"time"
)

// The cache is bounded by its size limit and by free disk space. Other writers take priority,
// because their data may be the only copy.

// evict removes the least recently used files until n more bytes fit, and counts those bytes as
// used. It returns false if they do not fit even in an empty cache.
func (s *Spool) evict(n int64) (fits bool, err error) {
	for spare := s.spare(); ; {
		f, fits := s.victim(n, spare)
		if f == nil {
			return fits, nil
		}
		if err := s.unlink(f); err != nil {
			return false, err
		}
		spare += f.size
	}
}

// victim removes the next file to evict from the table. If n bytes already fit, it reserves them
// instead.
func (s *Spool) victim(n, spare int64) (f *file, fits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.used+n <= s.o.Bytes && n <= spare {
		s.used += n
		return nil, true
	}
	if s.order.Len() == 0 {
		return nil, false
	}
	f, _ = s.order.Front().Value.(*file)
	s.untrack(f)
	return f, false
}

// Bytes returns the size of the cache, which GiveWay frees as needed.
func (s *Spool) Bytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// spare returns the free space above the reserve, which may be negative. Unknown free space causes
// no eviction.
func (s *Spool) spare() int64 {
	free, total, err := s.fs.Free(s.o.Dir)
	if err != nil {
		return math.MaxInt64 / 2
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return free - min(s.o.Leave, total/10) - s.ahead
}

// request is a pending request for the writer to free disk space.
type request struct {
	done  chan struct{}
	freed bool // files were removed; set before done is closed
	late  bool // a caller timed out; guarded by mu
}

// GiveWay evicts files if free space is low for the recent rate of other writes, and reports
// whether it did. It times out if the disk hangs. Call it periodically and after a disk-full error.
func (s *Spool) GiveWay() (freed bool) {
	s.mu.Lock()
	if s.closed || s.pending != nil && s.pending.late {
		s.mu.Unlock()
		return false
	}
	if s.pending == nil {
		s.pending = &request{done: make(chan struct{})}
		s.wakeWriter()
	}
	r := s.pending
	s.mu.Unlock()
	timer := time.NewTimer(ioTimeout)
	defer timer.Stop()
	select {
	case <-r.done:
		return r.freed
	case <-s.stopped:
		return false
	case <-timer.C:
		s.mu.Lock()
		defer s.mu.Unlock()
		r.late = true
		return false
	}
}

// reclaim handles a pending GiveWay request.
func (s *Spool) reclaim() {
	s.mu.Lock()
	r := s.pending
	s.mu.Unlock()
	if r == nil {
		return
	}
	s.lookAhead()
	s.mu.Lock()
	before := s.used
	s.mu.Unlock()
	if _, err := s.evict(0); err != nil {
		s.fail("remove", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r.freed = s.used < before
	if now := time.Now(); r.freed && now.Sub(s.loggedAt) > pause {
		s.loggedAt = now
		s.o.Log.Info("shrank the disk cache because free space is low", "dir", s.o.Dir, "freed_bytes", before-s.used, "remaining_bytes", s.used)
	}
	s.pending = nil
	close(r.done)
}

// lookAhead reserves space for several more intervals of other writes at their recent rate. The
// reservation shrinks gradually.
func (s *Spool) lookAhead() {
	const intervals = 4
	free, _, err := s.fs.Free(s.o.Dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	available, was := free+s.used, s.available
	if err != nil || was == 0 {
		was = available
	}
	s.available, s.ahead = available, max(intervals*(was-available), s.ahead/2)
}
