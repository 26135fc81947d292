package partition

// After a rollback of the control database and the bucket that nobody has noticed, the cluster assigns offsets and
// leader epochs again. A lineage then no longer identifies records, so a replica whose disk is from before the
// rollback compares its last batch with the log that has continued. It does so once for each rollback, and before it
// appends anything, because later batches would match.
//
// This file does that for a classic follower, rollbackwal.go for object-first records, and rollbacksealed.go for the
// classic records of a partition that has switched meanwhile. rollbacktail.go has the comparison itself, and
// reusedepoch.go covers the classic logs whose nodes cannot be certain of a rollback.

import (
	"context"
	"errors"
	"fmt"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Rollbacks identifies the last rollbacks of the control database that a node has found. Later ones have higher
// numbers, and 0 means none.
type Rollbacks struct {
	Possible int64 // at least Certain
	Certain  int64
	// Skipped is what the database has added to every leader epoch since the records from before Certain, or else
	// since it was created.
	Skipped tiers.LeaderEpoch
	// Unskipped is the last Possible after which the database may have assigned leader epochs again.
	Unskipped int64
	// Returned is the last Possible at which another data directory had run as the node meanwhile.
	Returned int64
}

// needingProof returns the last rollback after which a follower's classic log stays only with proof.
func (r Rollbacks) needingProof() int64 { return max(r.Certain, r.Unskipped) }

// onlyRolledBack reports whether no rebuild has followed a certain rollback, since that would leave a later doubt. A
// range without a segment is then one whose upload was undone, as in the recovery of an older bucket.
func (r Rollbacks) onlyRolledBack() bool { return r.Certain > 0 && r.Possible == r.Certain }

// HasContinued reports whether a history in a partition's directory has led or matched a leader since a certain
// rollback. It is false if that is unreadable.
func HasContinued(files fsys.FS, dir string, gen tiers.HistoryGen, rollback int64) bool {
	var c continuationState
	_, err := local.ReadContinuationCheckpoint(files, dir, gen, &c)
	return err == nil && c.Followed >= rollback
}

// doubt is what a classic follower knows about records from before a rollback. Truncating them by leader epochs could
// leave other records at the leader's offsets, and would delete their only copy. While it has a doubt, the follower
// therefore fetches without a position. That acknowledges nothing, and its leader answers with the bounds of its log.
type doubt int

const (
	noDoubt  doubt = iota
	unproven       // the log has not been compared with the leader's
	refuted        // it differs, and is set aside once the replica has left the ISR
)

// maxSilentAnswers is how often a running leader may return no local records before the log counts as different.
const maxSilentAnswers = 3

// uncomparedRollback reports whether a classic log has neither led nor matched a leader since the last rollback.
func (s *state) uncomparedRollback(o opening) (bool, error) {
	if s.id.alone() {
		return false, nil
	}
	_, err := s.local.ContinuationCheckpoint(&s.continued)
	return s.id.Leader >= 0 && s.continued.Followed < o.deps.Rollbacks.Certain, err
}

// noteReturned makes the classic log of a directory that has returned keep a copy of what it truncates. A recovery may
// have elected the empty replica of an unmounted volume, although no operator has accepted the loss of those records.
// The same holds for a log that was added to the replicas, since earlier elections have not asked it.
func (s *state) noteReturned(r Rollbacks) {
	if s.continued.Returned >= r.Returned && !s.continued.Added {
		return
	}
	s.continued.Returned, s.continued.Added, s.continued.Before = r.Returned, false, s.local.LogEnd()
	if err := s.local.SetContinuationCheckpoint(s.continued); err != nil { // the next opening repeats it
		s.log.Warn("failed to record that the local log has returned", "err", err)
	}
}

// precedes reports whether the leader epoch is earlier than the last record of a log.
func (id Identity) precedes(log tiers.Lineage, end tiers.Offset) bool {
	return id.Epoch < log.EpochFor(end-1)
}

// noteLaterEpoch records that a follower's records have a later epoch than its leader, which proves a rollback without
// any stamp. The leader could not even tell it where their logs part, and a later election would hide that.
func (s *state) noteLaterEpoch() {
	if s.id.Leader < 0 || s.continued.Later || !s.id.precedes(s.local.Lineage(), s.local.LogEnd()) {
		return
	}
	s.continued.Later = true
	if err := s.local.SetContinuationCheckpoint(s.continued); err != nil { // a log on a full disk must open
		s.log.Warn("failed to record that the local log has a later epoch than its leader", "err", err)
	}
}

// noteLed is noteFollowed for a log that has begun to lead. uncompared is from uncomparedRollback.
func (s *state) noteLed(r Rollbacks, uncompared bool) error {
	if uncompared || s.continued.Later {
		s.continued.Before = s.local.LogEnd()
		return s.noteFollowed(r)
	}
	if s.awaitsProof() && len(s.id.InSync) < len(s.id.Replicas) {
		s.continued.LedUnproven = s.local.LogEnd()
	}
	s.waiveProof()
	return nil
}

// checkNotNewer refuses to lead with a log that has a later epoch than the control database has assigned.
func (s *state) checkNotNewer(o opening, uncompared bool) error {
	last, assigned := s.local.Lineage().Last(), s.id.Epoch
	// Only the records are from before the rollback. A lineage can come from the bucket, or end with an attempt to lead.
	if end := s.local.LogEnd(); uncompared && last <= assigned && s.local.LocalLogStart() < end {
		last, assigned = s.local.Lineage().EpochFor(end-1), max(assigned-o.deps.Rollbacks.Skipped, 0)
	}
	if last <= assigned {
		return nil
	}
	return tiers.E(tiers.StaleFence, "open", s.place, "the log has records of leader epoch %d, but the control database "+
		"knows only the elections up to epoch %d: restore the latest control database, or stop all nodes and run "+
		"`strandline recover` on %s (without a bucket, `strandline serve --take-over`)", last, assigned, s.id.machine())
}

// machine names this node's machine in advice, which the status of any node can show.
func (id Identity) machine() string {
	if id.alone() {
		return "this machine"
	}
	return fmt.Sprint("the machine of node ", id.Node)
}

// noteFollowed records that the log belongs to the history that has continued after a rollback.
func (s *state) noteFollowed(r Rollbacks) error {
	s.continued.Followed, s.continued.Unproven, s.continued.Later = r.needingProof(), 0, false
	return s.local.SetContinuationCheckpoint(s.continued)
}

// savesFrom reports whether a truncation would remove records from before a rollback, or contested ones.
func (s *state) savesFrom(to tiers.Offset) bool {
	return to < min(max(s.continued.Before, s.contestedEnd), s.local.LogEnd())
}

// saveBeforeCut keeps a copy of the records from before a rollback that a truncation is about to remove.
func (s *state) saveBeforeCut(to tiers.Offset) error {
	if !s.savesFrom(to) {
		return nil
	}
	s.log.Error("setting aside records that the leader has lost in a rollback or a recovery; the saved files may have "+
		"their only copy", "from_offset", to, "end_offset", s.local.LogEnd())
	if err := s.saveFrom(max(to, s.local.LocalLogStart())); err != nil {
		return err
	}
	s.continued.Before, s.contestedEnd = min(s.continued.Before, to), 0
	return nil // a stale checkpoint only causes another copy
}

// doubtLog makes an opening follower compare its records with the leader's before it fetches any.
func (s *state) doubtLog(o opening) error {
	if s.local.LogEnd() <= s.id.LogStart { // a log that has evicted all records still claims their offsets
		return s.noteFollowed(o.deps.Rollbacks)
	}
	s.doubt = unproven
	s.hideUnproven()
	return nil
}

// hideUnproven keeps the records of a follower from being served or evicted.
func (s *state) hideUnproven() {
	if !s.id.inSync() {
		s.hidden = s.committed
		s.committed = s.local.LocalLogStart()
	}
}

// settleDoubt sets the log of a follower aside unless its leader, which b describes, has the same last batch and
// no earlier record that only it has. After an error, the next fetch repeats it.
func (o *Owner) settleDoubt(ctx context.Context, sent Position, b Beyond) error {
	const op = "compare the local log with the leader's"
	verdict, err := o.compareWithLeader(ctx, b)
	if err != nil && !errors.Is(err, errSilentReplica) {
		return tiers.E(tiers.Other, op, o.place, "%w", err)
	}
	inSync := o.electable()
	return o.try(ctx, op, func(s *state) error {
		if closed := s.checkOpen(); closed != nil || s.doubt == noDoubt || sent.tokens != s.tokens() {
			return closed
		}
		if err != nil { // an outage must not keep this log from an election
			s.silentAnswers++
			if s.silentAnswers < maxSilentAnswers {
				return tiers.E(tiers.Conflict, op, s.place, "%w", err)
			}
		}
		if verdict == plan.FollowEpochs {
			s.continued.Before = s.local.LogEnd()
		} else if verdict != plan.KeepLog {
			if inSync {
				s.doubt = refuted
				return tiers.E(tiers.Conflict, op, s.place, "the logs differ after a rollback, so this replica leaves the ISR")
			}
			if err := s.setAsideFrom(0); err != nil {
				return s.diskFailed("set records aside", err)
			}
			s.committed, s.blank = s.local.LocalLogStart(), s.isBlank()
		}
		if err := s.noteFollowed(o.deps.Rollbacks); err != nil {
			return s.diskFailed("write checkpoint", err)
		}
		s.doubt, s.lastBatch = noDoubt, ""
		return nil
	})
}

// electable reports whether the replica is in the ISR or eligible now. It can join and leave within a leader epoch.
func (o *Owner) electable() bool {
	if o.deps.InSync == nil {
		return o.id.inSync()
	}
	return o.deps.InSync()
}

// compareWithLeader gathers the evidence for plan.LateFollower, and returns its verdict.
func (o *Owner) compareWithLeader(ctx context.Context, b Beyond) (plan.LateVerdict, error) {
	v, drop := o.pinned()
	defer drop()
	if v.Err != nil {
		return plan.AwaitAnswers, v.Err
	}
	if v.doubt == refuted { // by an earlier verdict, or by the leader
		return plan.SetLogAside, nil
	}
	end := v.LocalLogEnd
	evidence := plan.LateFollower{
		Unread: true, Longer: end > b.LogEnd, Later: o.id.precedes(v.log.LocalLineage, end),
		Dropped:    v.LogStart > b.LogStart || !v.log.Uploaded(b.LocalLogStart, v.LocalLogStart),
		CanRestart: b.LocalLogStart == b.LogStart || v.log.Uploaded(b.LocalLogStart-1, b.LocalLogStart),
	}
	if verdict := evidence.Verdict(); verdict != plan.AwaitAnswers {
		return verdict, nil
	}
	tail := v.wholeLog()
	tail.offsets = local.Range{From: b.LogStart, To: end}
	bucket := o.deps.bucketCopy(ctx, o.id, v.log.Authority, nil, tail)
	c, err := tail.compare(ctx, func(ctx context.Context, at tiers.Offset) (probe, error) {
		if at < b.LocalLogStart {
			return bucket.probe(ctx, at)
		}
		return o.deps.probeLeader(ctx, o.id, local.Range{From: at, To: b.LogEnd})
	})
	evidence.Unread, evidence.Leader = false, c.found
	evidence.Unmatched = err == nil && c.at == end-1 && end <= b.LocalLogStart && !v.log.Uploaded(end-1, end)
	return evidence.Verdict(), err
}

// withheld reports whether a repair must not use this log at all, because it may be from before a rollback.
func (o *Owner) withheld(v *View) (bool, error) {
	if o.id.Leader < 0 && v.followed < o.deps.Rollbacks.Certain { // the next leader epoch compares it
		return true, tiers.E(tiers.Conflict, "", o.place, "the replica awaits an election after a rollback; try again")
	}
	if v.late == plan.AwaitBucket && v.LocalLogStart < v.LocalLogEnd { // it may turn out to be the only proven copy
		return true, tiers.E(tiers.Conflict, "", o.place, "the replica is comparing its log with the bucket; try again")
	}
	return v.doubt != noDoubt || v.awaitsProof || v.late == plan.AwaitRecover || v.late == plan.AwaitBucket, nil
}
