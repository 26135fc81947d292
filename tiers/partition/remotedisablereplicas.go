package partition

// Only the leader of a tiered partition compacts, so a follower's local copy of a rewritten remote
// segment is outdated or already evicted. Such a follower depends on the bucket. Before the leader
// deletes the remote segments, every follower therefore copies the leader's log again (CMP-K10):
//
//  1. The leader verifies its local log against all remote segments.
//  2. It raises its required erasure level. A follower below that level discards its log as soon as
//     it fetches from outside the ISR (erasurestep.go), even if it is assigned only later.
//  3. It removes one such follower at a time from the ISR, and waits until the follower rejoins.
//
// A new leader starts again with a higher level.

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// followersNeedBucket reports whether the log has a rewritten remote segment that other replicas
// may depend on.
func (s *state) followersNeedBucket() bool {
	if s.id.alone() {
		return false
	}
	for row := range s.index.All() {
		if row.Generation > 0 && row.State == tiers.CopyFinished && row.End > s.view.LogStart {
			return true
		}
	}
	return false
}

// configure resets the level when remote storage is enabled, because followers then evict again.
func (di *remoteDisabler) configure(s *state, _ Config) {
	if s.config.Remote {
		di.level = 0
	}
}

// tick raises the required erasure level once the local log is verified.
func (di *remoteDisabler) tick(s *state, now time.Time) {
	if di.raiseAt.IsZero() || now.Before(di.raiseAt) {
		return
	}
	// The level must exceed all earlier ones. A follower can be one step ahead of this replica, or
	// have a level from an earlier epoch that this replica never received.
	next := s.cleaner.erasures
	level := max(next.Reached+2, int64(s.id.Epoch)<<32)
	next.erasureLevels = erasureLevels{Reached: level, Required: level}
	if s.storeErasures(next) != nil { // the error is already logged
		di.raiseAt = now.Add(maxDelay)
		return
	}
	di.level, di.raiseAt = level, time.Time{}
	switch n := len(s.id.Replicas); {
	case n == 1:
	case n <= s.id.minInSync(s.config):
		s.log.Warn("keeping the remote segments of a compacted partition although remote storage is disabled: each follower must first leave the ISR to copy the leader's log; lower min.insync.replicas or add a replica")
	default:
		s.log.Info("followers will copy the compacted log again, one at a time, before its remote segments are deleted")
	}
}

// copying reports whether followers may copy the leader's log in place of the remote segments.
func (di *remoteDisabler) copying(s *state) bool {
	return di.active(s) && di.rewritten && di.allVerified && di.level > 0
}

// waitsForFollowers reports whether verified remote segments must still be kept.
func (di *remoteDisabler) waitsForFollowers(s *state) bool {
	if !di.rewritten {
		return false
	}
	return !di.copying(s) || s.isr.inSync() < len(s.id.Replicas) ||
		slices.ContainsFunc(s.isr.lastFetch, func(f followerFetch) bool { return f.erasure < di.level })
}

// nextToCopy returns the index of the follower that must leave the ISR to copy the log, or -1. All
// other replicas must be in sync, and enough of them to accept writes.
func (di *remoteDisabler) nextToCopy(s *state, synced func(i int) bool) int {
	if !di.copying(s) || !s.isr.known() || len(s.id.Replicas) <= s.id.minInSync(s.config) {
		return -1
	}
	for i, o := range s.isr.others {
		if !o.InSync || !synced(i) {
			return -1
		}
	}
	return slices.IndexFunc(s.isr.lastFetch, func(f followerFetch) bool { return f.erasure < di.level })
}
