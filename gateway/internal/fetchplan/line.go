package fetchplan

import (
	"maps"
	"math"
	"time"
)

// Grace is how long a fetch is normally patient. It is enough for a read from the cache.
const Grace = 20 * time.Millisecond

const (
	// maxDoublings limits a fetch's patience to about five seconds.
	maxDoublings = 8
	// maxAbsence is the number of fetches after which a partition that none of them named loses its place.
	maxAbsence = 1024
)

// Line holds the partitions that a consumer's fetches have passed over, longest wait first. They precede
// all others, whatever order the client sends: some clients never change theirs, and others shuffle it,
// which defeats prefetching. The zero value is empty.
type Line[K comparable] struct {
	places           map[K]place
	tickets, fetches int64
}

type place struct {
	ticket int64
	seen   int64 // the last fetch that passed the partition over
	misses int   // remote reads that succeeded, but only after their fetch
}

// Begin starts a fetch, and reports whether any partition is waiting.
func (l *Line[K]) Begin() bool {
	l.fetches++
	if l.fetches%maxAbsence == 0 {
		maps.DeleteFunc(l.places, func(_ K, p place) bool { return l.fetches-p.seen > maxAbsence })
	}
	return len(l.places) > 0
}

// Rank returns a partition's sort key. All partitions that are not waiting share the highest.
func (l *Line[K]) Rank(k K) int64 {
	if p, ok := l.places[k]; ok {
		return p.ticket
	}
	return math.MaxInt64
}

// Join puts a partition at the end of the line, unless it has a place.
func (l *Line[K]) Join(k K) {
	if l.places == nil {
		l.places = map[K]place{}
	}
	p, ok := l.places[k]
	if !ok {
		l.tickets++
		p.ticket = l.tickets
	}
	p.seen = l.fetches
	l.places[k] = p
}

// Leave removes a partition that has had its turn, or cannot use it.
func (l *Line[K]) Leave(k K) { delete(l.places, k) }

// Missed records that a late read of a waiting partition has succeeded.
func (l *Line[K]) Missed(k K) {
	if p, ok := l.places[k]; ok {
		p.misses++
		l.places[k] = p
	}
}

// Patience returns how long a fetch waits for a remote read of a partition. After one late read, the
// records should be cached. If they are late again, the time doubles, so that the partition progresses even
// without a cache.
func (l *Line[K]) Patience(k K) time.Duration {
	return Grace << min(max(l.places[k].misses-1, 0), maxDoublings)
}
