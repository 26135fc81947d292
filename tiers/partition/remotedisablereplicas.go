package partition

// Only the leader of a tiered partition compacts, so a follower's local copy of a rewritten remote
// segment is outdated or already evicted. Such a follower depends on the bucket. Before the leader
// deletes the remote segments, every follower therefore copies the leader's log again (CMP-K10):
//
//  1. The leader verifies its local log against all remote segments.
//  2. Once all replicas are in sync, it raises its required excision level.
//  3. It revokes the progress of one follower at a time. Like a follower that missed an excision
//     (excisionstep.go), that follower leaves the ISR, discards its log, copies and rejoins.
//
// A follower that is outside the ISR, or is assigned only later, is checked against the level in
// the usual way. A new leader starts again with a higher level.

import (
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/plan"
)

// followersNeedBucket reports whether the log has a rewritten remote segment that other replicas
// may depend on.
func (s *state) followersNeedBucket(logStart tiers.Offset) bool {
	if s.id.alone() {
		return false
	}
	for row := range s.index().All() {
		if currentRewrite(row, logStart) {
			return true
		}
	}
	return false
}

// recopying reports whether the required level may be one that the followers reach in turn. ISR
// members below it then stay in sync, also in a new leader epoch, because the bucket still has the
// rewritten segments.
func (s *state) recopying(logStart tiers.Offset) bool {
	return !s.config.Remote && s.excisions.Required > 0 && s.followersNeedBucket(logStart)
}

// configure resets the level when remote storage is enabled, because followers then evict again.
func (di *remoteDisabler) configure(s *state, old Config) {
	if s.config.Remote {
		di.level = 0
	}
	if s.config.deletesRemote() != old.deletesRemote() {
		di.confirmed = s.config.deletesRemote() && s.id.Leads()
	}
}

// fullerReplica returns a node that may have records on disk that this replica has only in the
// bucket, because that node compacted them and this replica evicted its outdated segments. The
// operator has not agreed to delete such records if another replica was the leader at the time.
func (di *remoteDisabler) fullerReplica(s *state) (tiers.NodeID, bool) {
	start := s.authority().Start
	if !di.active(s) || di.confirmed || s.id.alone() || s.local.LocalLogStart() <= start {
		return 0, false
	}
	for row := range s.index().All() {
		if currentRewrite(row, start) && row.Copier != s.id.Node {
			return row.Copier, true
		}
	}
	return 0, false
}

// dropsRemoteOnly reports whether the log start may move to the local log start.
func (di *remoteDisabler) dropsRemoteOnly(s *state) bool {
	_, found := di.fullerReplica(s)
	return di.active(s) && !found
}

// currentRewrite reports whether the log still reads from row, and it replaced records that a follower may
// have had: compaction wrote it, or it is the gap of an accepted loss.
func currentRewrite(row tiers.RemoteSegment, logStart tiers.Offset) bool {
	return (row.Generation > 0 || view.IsGap(row)) && row.State == tiers.CopyFinished && row.End > logStart
}

// tick makes the next follower copy the log.
func (di *remoteDisabler) tick(s *state, now time.Time) {
	if !di.copyDue(s) || now.Before(di.retryAt) {
		return
	}
	if di.level == 0 {
		// The level must exceed all earlier ones. A follower can be one step ahead of this replica, or
		// have a level from an earlier epoch that this replica never received.
		next := s.excisions
		level := max(next.Reached+2, int64(s.id.Epoch)<<32)
		next.excisionLevels = excisionLevels{Reached: level, Required: level}
		if s.storeExcisions(next) != nil { // the error is already logged
			di.retryAt = now.Add(jobs.MaxDelay)
			return
		}
		di.level = level
	}
	if i := di.nextToCopy(s); i >= 0 {
		next := s.isr.followers()[i]
		s.progress.Revoke(Member{Node: next.Node, Epoch: next.Life}, di.level)
		s.isr.collectProgress(s)
	}
}

// nextToCopy returns the index of the first follower that has not copied the log, or -1.
func (di *remoteDisabler) nextToCopy(s *state) int {
	return slices.IndexFunc(s.isr.followers(), func(o plan.Replica) bool { return di.level == 0 || !s.progress.Reached(o.Node, di.level) })
}

// replaceable reports whether a copy of the local log can replace the rewritten remote segments.
func (di *remoteDisabler) replaceable(s *state) bool {
	return di.active(s) && di.rewritten && di.allVerified
}

// copied reports whether all followers have copied the log since the level was raised.
func (di *remoteDisabler) copied(s *state) bool { return di.level > 0 && di.nextToCopy(s) < 0 }

// copyDue reports whether tick has work to do.
func (di *remoteDisabler) copyDue(s *state) bool {
	return di.replaceable(s) && s.isr.stable() && !di.copied(s) && di.copyObstacle(s) == ""
}

// copyObstacle returns why the leader can neither take a follower out of the ISR nor delete the
// remote segments, or "".
func (di *remoteDisabler) copyObstacle(s *state) string {
	switch n := len(s.id.Replicas); {
	case !di.replaceable(s) || n == 1:
	case n <= s.id.minInSync(s.config) && !di.copied(s):
		return "each follower must first leave the ISR to copy the leader's log; lower min.insync.replicas or add a replica"
	case s.isr.InSync() < n:
		return "waiting until all replicas are in sync"
	}
	return ""
}

func (di *remoteDisabler) logObstacle(s *state) {
	was := di.obstacle
	di.obstacle = di.copyObstacle(s)
	if node, found := di.fullerReplica(s); found {
		di.obstacle = fmt.Sprintf("the records below offset %d are not on this node's disk; make node %d the leader to keep them, or delete them with `strandline topic trim`", s.local.LocalLogStart(), node)
	}
	if di.obstacle != "" && di.obstacle != was {
		s.log.Warn("keeping the remote segments although remote storage is disabled", "reason", di.obstacle)
	}
}

// deletable returns the number of verified segments, or 0 while they must be kept.
func (di *remoteDisabler) deletable(s *state) int {
	if !di.active(s) || di.waitsForFollowers(s) {
		return 0
	}
	return len(di.verified)
}

func (di *remoteDisabler) isVerified(id tiers.SegmentID) bool { return di.verified[id] }

func (di *remoteDisabler) hasRewrites() bool { return di.rewritten }

// waitsForFollowers reports whether verified remote segments must still be kept.
func (di *remoteDisabler) waitsForFollowers(s *state) bool {
	return di.rewritten && (!di.replaceable(s) || !di.copied(s) || di.copyObstacle(s) != "")
}

// waitingFor returns the last logged reason for keeping the remote segments, or "".
func (di *remoteDisabler) waitingFor() string { return di.obstacle }
