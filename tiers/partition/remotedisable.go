package partition

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/local"
)

// recheckAfter is the delay before a segment that differs from its copy is verified again.
const recheckAfter = 10 * time.Minute

// remoteDisabler implements remote.log.delete.on.disable (KIP-950). After retention has moved
// the log start to the local log start, it verifies each remaining remote segment against the
// disk. remoteDeleter deletes only verified segments; a mismatch is logged and the copy is kept.
// A compacted partition also waits for its followers (remotedisablereplicas.go).
type remoteDisabler struct {
	oneJob
	generation uint64                        // incremented whenever the results below are reset
	verified   map[tiers.SegmentID]bool      // the disk has the same records as the copy
	mismatched map[tiers.SegmentID]time.Time // when to verify the segment again
	seen       *remoteindex.Index            // the last index that was checked completely
	recheckAt  time.Time                     // the earliest time in mismatched

	confirmed   bool      // this replica was the leader when remote storage was disabled
	rewritten   bool      // followers depend on a rewritten segment
	allVerified bool      // every segment of seen is verified
	level       int64     // the excision level of a follower that has copied the log; 0 until raised
	retryAt     time.Time // when to store the level again after a failure
	obstacle    string    // the last logged reason for keeping the remote segments
}

func (di *remoteDisabler) nextDeadline(s *state) time.Time {
	if di.copyDue(s) {
		return overdueIfZero(di.retryAt)
	}
	return s.retryDeadline(di.recheckAt)
}

// active reports whether the partition's remote data is to be deleted.
func (*remoteDisabler) active(s *state) bool {
	return s.bucket && s.config.deletesRemote() && !s.config.Retention.LegalHold && s.catalog.Complete()
}

func (di *remoteDisabler) plan(s *state) {
	di.verifyNext(s)
	di.logObstacle(s)
}

// verifyNext starts to verify the next unverified segment.
func (di *remoteDisabler) verifyNext(s *state) {
	v := s.view
	switch {
	case !di.active(s):
		// Local segments may be evicted before the next attempt.
		*di = remoteDisabler{oneJob: di.oneJob, generation: di.generation + 1, level: di.level, confirmed: di.confirmed}
		return
	case di.busy || s.catalog.Writing(catalog.Uploader) || v.LogStart < v.LocalLogStart:
		return
	case !s.id.alone() && s.catalog.Writing(catalog.Cleaner): // the index may lack a rewrite
		return
	case di.seen == v.log.Index && (di.recheckAt.IsZero() || s.plannedAt.Before(di.recheckAt)):
		return
	}
	di.recheckAt = time.Time{}
	di.rewritten, di.allVerified = s.followersNeedBucket(v.LogStart), false
	for row := range v.log.Index.All() {
		if row.State != tiers.CopyFinished || row.End <= v.LogStart || di.verified[row.ID] {
			continue
		}
		if at, bad := di.mismatched[row.ID]; bad && s.plannedAt.Before(at) {
			if di.recheckAt.IsZero() || at.Before(di.recheckAt) {
				di.recheckAt = at
			}
			continue
		}
		di.busy = true
		s.todo = append(s.todo, verifyLocalJob{s.tokens(), di.generation, s.id.Name, row, v, s.local.Segments()})
		return
	}
	di.seen, di.allVerified = v.log.Index, di.recheckAt.IsZero()
}

// verifyLocalJob compares a remote segment with the local log.
type verifyLocalJob struct {
	tokens     tokens
	generation uint64
	name       tiers.TopicPartition
	row        tiers.RemoteSegment
	view       *View
	onDisk     []local.Segment // the local segments of view
}

func (j verifyLocalJob) point() Point { return pointAt("forget.check", j.name, j.row.Base) }

func (j verifyLocalJob) run(context.Context, tools) outcome {
	return verifyLocalDone{j, repair.Replaces(&j.view.log, j.onDisk, j.row)}
}

type verifyLocalDone struct {
	verifyLocalJob
	err error
}

func (r verifyLocalDone) on(s *state) {
	f := &s.disabler
	f.busy = false
	switch {
	case s.offline() != nil || r.tokens != s.tokens() || r.generation != f.generation || !s.disabler.active(s):
	case r.err == nil:
		if f.verified == nil {
			f.verified = map[tiers.SegmentID]bool{}
		}
		f.verified[r.row.ID] = true
	default:
		if f.mismatched == nil {
			f.mismatched = map[tiers.SegmentID]time.Time{}
		}
		f.mismatched[r.row.ID] = s.now().Add(recheckAfter)
		s.metrics.RetentionFailures.Inc()
		s.log.Error("local segment differs from its remote copy; keeping the remote copy although remote storage is disabled",
			"base_offset", r.row.Base, "end_offset", r.row.End, "segment_id", r.row.ID, "err", r.err)
		s.retention.notifyWaiters(r.err)
	}
}
