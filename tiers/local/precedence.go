package local

import (
	"io"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers/internal/pagecache"
)

// The bounds of a pause; see precedence.
const (
	minOverdue = time.Millisecond
	maxPause   = 25 * time.Millisecond
)

// precedence pauses uploads and reads from the bucket while producers wait unusually long for a sync.
//
// Pausing for every sync would stop them, because a steady producer always has one in progress. They
// therefore pause only once no sync has finished for twice the usual time, which is when they may be
// what delays it. A pause lasts until the next sync finishes, or for maxPause, and the next pause
// begins no sooner than its length later. So they keep half of their time even on a disk that hangs.
type precedence struct {
	mu      sync.Mutex
	syncing int           // syncs in progress
	since   time.Time     // when the first of them began, or the last sync finished
	usual   time.Duration // follows faster syncs quickly, and slower ones slowly

	resumed  chan struct{} // closed at the end of the current pause; nil if there is none
	pausedAt time.Time
	limit    *time.Timer // ends the current pause
	next     time.Time   // the earliest start of the next pause
	paused   time.Duration
}

func (p *precedence) beginSync() (began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	began = time.Now()
	p.syncing++
	if p.syncing == 1 {
		p.since = began
	}
	return began
}

func (p *precedence) endSync(began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.syncing--
	p.since = time.Now()
	switch took := p.since.Sub(began); {
	case p.usual == 0:
		p.usual = took
	case took < p.usual:
		p.usual -= (p.usual - took) / 8
	default:
		p.usual += (took - p.usual) / 256
	}
	p.resume(p.resumed)
}

// resume ends a pause, unless it is already over. p.mu is held.
func (p *precedence) resume(pause chan struct{}) {
	if pause == nil || pause != p.resumed {
		return
	}
	p.limit.Stop()
	close(pause)
	length := time.Since(p.pausedAt)
	p.resumed, p.next, p.paused = nil, time.Now().Add(length), p.paused+length
}

// yield waits for the end of the current pause, which it begins if a sync is overdue.
func (p *precedence) yield() {
	p.mu.Lock()
	now := time.Now()
	if p.resumed == nil && p.syncing > 0 && now.Sub(p.since) > max(2*p.usual, minOverdue) && !now.Before(p.next) {
		pause := make(chan struct{})
		p.resumed, p.pausedAt = pause, now
		p.limit = time.AfterFunc(maxPause, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.resume(pause)
		})
	}
	pause := p.resumed
	p.mu.Unlock()
	if pause != nil {
		<-pause
	}
}

// YieldToSyncs waits for up to 25 ms while the sync of an append takes unusually long. Call it between
// the steps of work that competes with producers for the disk or the CPU.
func (d *Disk) YieldToSyncs() { d.precedence.yield() }

// Yielded returns the total time during which YieldToSyncs has held its callers.
func (d *Disk) Yielded() time.Duration {
	d.precedence.mu.Lock()
	defer d.precedence.mu.Unlock()
	return d.precedence.paused
}

// uploadBacklog is the number of closed segments after an upload's own from which it no longer yields.
const uploadBacklog = 2

// uploadReader reads a closed segment for its upload.
type uploadReader struct {
	seg  *segment
	size int64
	to   *precedence // nil if the upload must catch up
	cold bool        // the segment had left the page cache, and must not displace newer ones
}

// forUpload returns the reader of the closed segment with index i.
func (s *Snapshot) forUpload(i int, size int64) io.ReaderAt {
	r := &uploadReader{seg: s.segs[i], size: size}
	if closedAfter := len(s.segs) - i - 2; closedAfter < uploadBacklog {
		r.to = s.precedence
	}
	if h, err := r.seg.log.acquire(); err == nil { // the first read reports an error
		r.cold = pagecache.Evicted(h.File)
		h.release()
	}
	return r
}

func (r *uploadReader) ReadAt(p []byte, off int64) (int, error) {
	if r.to != nil {
		r.to.yield()
	}
	h, err := r.seg.log.acquire()
	if err != nil {
		return 0, err
	}
	defer h.release()
	n, err := h.ReadAt(p, off)
	if r.cold {
		pagecache.DropBehind(h.File, off, off+int64(n), r.size)
	}
	return n, err
}
