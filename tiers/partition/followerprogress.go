package partition

import (
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// followerProgress is a follower's position, as validated by its last fetch.
type followerProgress struct {
	Member
	next tiers.Offset // the follower's log end offset; NoOffset if its progress is revoked
	end  tiers.Offset // the leader's log end offset at that time
	at   time.Time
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
	if known && was.Member == s.Member && was.next == s.next {
		return
	}
	select {
	case w.news <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// revoke withdraws a follower's progress, because its log must be replaced.
func (w *progressTracker) revoke(m Member) {
	w.update(followerProgress{Member: m, next: tiers.NoOffset})
}

// counted reports whether this incarnation of a follower has progress that is not revoked.
func (w *progressTracker) counted(m Member) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	last, ok := w.last[m.Node]
	return ok && last.Member == m && last.next != tiers.NoOffset
}
