package wal

import (
	"math"
	"sync"

	"github.com/strandline-io/strandline/tiers"
)

// maxTurnExtents limits the work of one call of Turn.
const maxTurnExtents = 1024

// backlog coordinates the WAL reads of partitions that are lagging, as after a rebuild. They share
// objects, so at their own pace each of them would download every object again. The backlog admits
// reads within a window that fits the cache. Once no partition is left in the window, the window
// moves to the oldest object that a partition waits for.
type backlog struct {
	mu        sync.Mutex
	waiting   map[*Log]int64 // the object.at that each partition reads next
	from, end int64          // the window, in terms of object.at
	inside    int            // partitions in the window
}

func (b *backlog) admits(at int64) bool { return b.from <= at && at < b.end }

// move records the next read of l, or removes l if at is negative.
func (b *backlog) move(l *Log, at int64) {
	if old, ok := b.waiting[l]; ok && b.admits(old) {
		b.inside--
	}
	if delete(b.waiting, l); at >= 0 {
		if b.waiting[l] = at; b.admits(at) {
			b.inside++
		}
	}
	if b.inside > 0 || len(b.waiting) == 0 {
		return
	}
	b.from = math.MaxInt64
	for _, at := range b.waiting {
		b.from = min(b.from, at)
	}
	b.end = b.from + max(l.w.o.CacheBytes/4, 1)
	for other, at := range b.waiting {
		if b.admits(at) {
			b.inside++
			signal(other.changed)
		}
	}
}

// Turn returns how far a partition that copies the offsets [from, end) should read now. If that is
// from, Changed announces its turn. The caller holds up other partitions until it calls Turn again,
// EndTurn or Detach.
func (l *Log) Turn(from, end tiers.Offset) tiers.Offset {
	w, b := l.w, &l.w.backlog
	w.mu.RLock()
	defer w.mu.RUnlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	extents, _ := l.between(from, end)
	for len(extents) > 1 && extents[0].marker != nil {
		extents, from = extents[1:], extents[0].next // a marker needs no turn
	}
	if len(extents) == 0 || extents[0].object == nil {
		b.move(l, -1)
		return end // Read reports an error, or stops after the lost range
	}
	at := extents[0].object.at
	cached := w.cache.has(extents[0])
	if cached && !b.admits(at) {
		at = -1
	}
	b.move(l, at)
	if cached { // even if it is evicted meanwhile, because nothing would announce another turn
		extents = extents[1:]
	}
	for i, e := range extents {
		if i == maxTurnExtents || e.marker == nil && (e.object == nil || !b.admits(e.object.at) && !w.cache.has(e)) {
			return max(from, e.base)
		}
	}
	return end
}

// EndTurn lets other partitions continue without this one.
func (l *Log) EndTurn() {
	l.w.backlog.mu.Lock()
	defer l.w.backlog.mu.Unlock()
	l.w.backlog.move(l, -1)
}
