package partition

import (
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// followerProgress is a follower's position, as validated by its last fetch.
type followerProgress struct {
	Member
	next    tiers.Offset // the follower's log end offset
	end     tiers.Offset // the leader's log end offset at that time
	at      time.Time
	erasure int64 // Position.Erasure
}

// progressTracker passes the latest progress of each follower to the loop. An update never
// blocks, because the loop may be syncing and a replica fetch covers other partitions too.
// Unchanged progress does not wake the loop.
type progressTracker struct {
	news chan struct{} // has capacity 1

	mu   sync.Mutex
	last map[tiers.NodeID]followerProgress
}

func newProgressTracker() *progressTracker {
	return &progressTracker{news: make(chan struct{}, 1), last: map[tiers.NodeID]followerProgress{}}
}

func (w *progressTracker) update(s followerProgress) {
	w.mu.Lock()
	was, known := w.last[s.Node]
	w.last[s.Node] = s
	w.mu.Unlock()
	if known && was.Member == s.Member && was.next == s.next && was.erasure == s.erasure {
		return
	}
	select {
	case w.news <- struct{}{}:
	default: // a wakeup is already pending
	}
}
