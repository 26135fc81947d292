package partition

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
)

// recheckAfter is the delay before a segment that differs from its copy is verified again.
const recheckAfter = 10 * time.Minute

// remoteDisabler implements remote.log.delete.on.disable (KIP-950). After retention has moved
// the log start to the local log start, it verifies each remaining remote segment against the
// disk. remoteDeleter deletes only verified segments; a mismatch is logged and the copy is kept.
// A compacted partition also waits for its followers (remotedisablereplicas.go).
type remoteDisabler struct {
	noActivity
	busy       bool
	generation uint64                        // incremented whenever the results below are reset
	verified   map[tiers.SegmentID]bool      // the disk has the same records as the copy
	mismatched map[tiers.SegmentID]time.Time // when to verify the segment again
	seen       *remoteindex.Index            // the last index that was checked completely
	recheckAt  time.Time                     // the earliest time in mismatched

	confirmed   bool      // this replica was the leader when remote storage was disabled
	rewritten   bool      // followers depend on a rewritten segment
	allVerified bool      // every segment of seen is verified
	level       int64     // the erasure level of a follower that has copied the log; 0 until raised
	retryAt     time.Time // when to store the level again after a failure
	obstacle    string    // the last logged reason for keeping the remote segments
}

func (*remoteDisabler) jobBudget() int { return 1 }

func (di *remoteDisabler) nextDeadline(s *state) time.Time {
	if di.copyDue(s) {
		return overdueIfZero(di.retryAt)
	}
	return s.retryDeadline(di.recheckAt)
}

// active reports whether the partition's remote data is to be deleted.
func (*remoteDisabler) active(s *state) bool {
	return s.bucket && s.config.deletesRemote() && !s.config.Retention.LegalHold && !s.indexIncomplete()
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
		*di = remoteDisabler{busy: di.busy, generation: di.generation + 1, level: di.level, confirmed: di.confirmed}
		return
	case di.busy || s.uploader.current != nil || v.LogStart < v.LocalLogStart:
		return
	case !s.id.alone() && (s.cleaner.committing != nil || s.cleaner.unresolved): // the index may lack a rewrite
		return
	case di.seen == v.index && (di.recheckAt.IsZero() || s.plannedAt.Before(di.recheckAt)):
		return
	}
	di.recheckAt = time.Time{}
	di.rewritten, di.allVerified = s.followersNeedBucket(v.LogStart), false
	for row := range v.index.All() {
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
	di.seen, di.allVerified = v.index, di.recheckAt.IsZero()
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

func (j verifyLocalJob) point() Point { return Point{"forget.check", j.name, j.row.Base} }

func (j verifyLocalJob) run(context.Context, tools) outcome { return verifyLocalDone{j, j.check()} }

// check returns an error unless the local log can replace the remote segment.
func (j verifyLocalJob) check() error {
	from, end := remoteindex.SafeRange(j.row, j.view.authority.readable())
	if end <= from {
		return nil // the segment was discarded after its upload and is unreadable
	}
	if j.row.Generation > 0 && from < j.view.outdatedEnd {
		return tiers.E(tiers.Conflict, "check segment", j.name.String(), "the local segment at offset %d cannot replace the remote segment because it may have records that compaction removed; make node %d, which compacted it, the leader", j.row.Base, j.row.Copier)
	}
	if !j.view.files.share() {
		return tiers.E(tiers.Conflict, "check segment", j.name.String(), "the local segments changed while they were compared with the remote segment")
	}
	defer j.view.files.drop()
	for _, seg := range j.onDisk {
		if seg.Next <= from || seg.Base >= end {
			continue
		}
		if seg.Active {
			return tiers.E(tiers.Conflict, "check segment", j.name.String(), "the remote segment cannot be compared with its local copy until the active segment at offset %d, which holds some of its records, is rolled", seg.Base)
		}
		if err := j.compare(seg.Base); err != nil {
			return err
		}
	}
	return nil
}

// compare reads a whole local segment. If its boundaries differ from those of the remote segment,
// only the checksums of its batches are verified.
func (j verifyLocalJob) compare(base tiers.Offset) error {
	f, err := j.view.files.Files(base)
	if err != nil {
		return tiers.E(tiers.StorageFailed, "check segment", j.name.String(), "open the local segment at offset %d: %w", base, err)
	}
	seg := f.Segment
	sums, err := sumRecords(f.Log, seg.Size, batchWalk{next: seg.Base, end: seg.Next, lineage: j.view.localLineage})
	switch {
	case err != nil:
		return tiers.E(tiers.CorruptMessage, "check segment", j.name.String(), "read the local segment at offset %d: %w", seg.Base, err)
	case seg.Base == j.row.Base && seg.Next == j.row.End && (seg.Size != j.row.Size || sums.whole != j.row.CRC32C):
		return tiers.E(tiers.CorruptMessage, "check segment", j.name.String(),
			"the local segment at offset %d has %d bytes with CRC-32C %08x, but its remote copy has %d bytes with CRC-32C %08x", seg.Base, seg.Size, sums.whole, j.row.Size, j.row.CRC32C)
	}
	return nil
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
		s.metrics.retainFailed()
		s.log.Error("local segment differs from its remote copy; keeping the remote copy although remote storage is disabled",
			"base_offset", r.row.Base, "end_offset", r.row.End, "segment_id", r.row.ID, "err", r.err)
		s.retention.notifyWaiters(r.err)
	}
}
