package partition

import (
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// followerProgress is a follower's position, as validated by its last fetch.
type followerProgress struct {
	Member
	next    tiers.Offset // the follower's log end offset; NoOffset if its progress is revoked
	end     tiers.Offset // the leader's log end offset at that time
	at      time.Time    // if revoked: when the follower was allowed to discard its log, or zero
	erasure int64        // Position.Erasure; if revoked, the level at which progress counts again
}

func (p followerProgress) revoked() bool { return p.next == tiers.NoOffset }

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
	defer w.mu.Unlock()
	was, known := w.last[s.Node]
	if was.revoked() && s.erasure < was.erasure {
		return // the fetch was in flight during the revocation
	}
	if was.revoked() && s.revoked() {
		s.at = was.at
	}
	w.last[s.Node] = s
	if known && was.Member == s.Member && was.next == s.next {
		return
	}
	select {
	case w.news <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// revoke withdraws a follower's progress until it has replaced its log with a copy at level.
func (w *progressTracker) revoke(m Member, level int64) {
	w.update(followerProgress{Member: m, next: tiers.NoOffset, erasure: level})
}

// latest returns the last progress of a node, and whether there is any.
func (w *progressTracker) latest(n tiers.NodeID) (followerProgress, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last, ok := w.last[n]
	return last, ok
}

// reached reports whether a follower has progress at an erasure level.
func (w *progressTracker) reached(n tiers.NodeID, level int64) bool {
	last, ok := w.latest(n)
	return ok && !last.revoked() && last.erasure >= level
}

// claimDiscard reports whether a revoked follower may discard its log now. Unless the ISR has
// another follower, it waits while another follower is catching up and was active within lag.
func (w *progressTracker) claimDiscard(n tiers.NodeID, followerInSync bool, now time.Time, lag time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, other := range w.last {
		if !followerInSync && other.Node != n && other.next < other.end && now.Sub(other.at) <= lag {
			return false
		}
	}
	if last := w.last[n]; last.revoked() && last.at.IsZero() { // a follower that fails to discard blocks no other
		last.at = now
		w.last[n] = last
	}
	return true
}
