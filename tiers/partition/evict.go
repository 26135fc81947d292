package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// verifyBatch is the maximum number of local segments whose copies one job verifies.
const verifyBatch = 20

// errGone means that the objects in the bucket do not match the segment's row.
var errGone = errors.New("the remote segment is missing or was modified")

// Gone is a remote segment that was deleted, replaced or corrupted externally.
type Gone struct {
	At        time.Time // when the loss was detected
	Base, End tiers.Offset
	Err       error
}

// localEvictor deletes local segments. Segments below the log start are deleted immediately.
// Any other segment is deleted only after its remote copy has been verified, because an
// operator or a lifecycle rule may have removed the objects since the upload:
//
//	evictTo -> verifyCopiesJob (both objects, their sizes, the metadata checksum)
//	        -> verifyCopiesDone: delete the files, or upload the segment again
type localEvictor struct {
	noActivity
	to   tiers.Offset // segments that end at or below this offset are to be evicted
	busy bool
	gone *Gone // the last remote copy that was found missing
}

func (*localEvictor) jobBudget() int { return 1 }

func (ev *localEvictor) configure(s *state, old Config) {
	if s.config.retentionDiffers(old) {
		ev.to = tiers.NoOffset
	}
}

// refresh evicts segments after an upload or a log start change. It never rolls, or a client that
// trims after every read would create a segment per trim.
func (ev *localEvictor) refresh(s *state) {
	now := s.now()
	s.retention.checkClock(s, now)
	ev.evictTo(s, max(ev.to, s.retention.localPass(s, now).DropBefore))
}

// evictTo evicts the local segments that end at or below o. Segments below the log start are
// deleted immediately, and the others after their remote copies are verified.
func (ev *localEvictor) evictTo(s *state, o tiers.Offset) {
	ev.to = min(o, s.heldForFollowers())
	ev.deleteBelow(s, min(o, s.authority().start))
}

// pending reports whether local segments are waiting for verification of their copies.
func (ev *localEvictor) pending(s *state) bool {
	return ev.busy || ev.to > s.local.LocalLogStart()
}

// plan starts to verify the remote copies of the next segments to evict.
func (ev *localEvictor) plan(s *state) {
	if !s.bucket || ev.busy || !ev.pending(s) {
		return
	}
	v, segs := s.view, s.local.Segments()
	to := min(ev.to, segs[min(len(segs), verifyBatch)-1].Next)
	pieces := s.evictionPieces(v.LocalLogStart, to)
	if len(pieces) == 0 { // the rows have changed: the next pass decides again
		ev.to = tiers.NoOffset
		return
	}
	ev.busy = true
	s.todo = append(s.todo, verifyCopiesJob{s.tokens(), s.id.Name, pieces, v, segs})
}

// verifyCopiesJob verifies the remote copies of local segments.
type verifyCopiesJob struct {
	tokens tokens
	name   tiers.TopicPartition
	pieces []remoteindex.Piece // in offset order
	view   *View
	onDisk []local.Segment // the local segments of view
}

func (j verifyCopiesJob) point() Point { return Point{"free.look", j.name, j.pieces[0].From} }

func (j verifyCopiesJob) run(ctx context.Context, t tools) outcome { return j.verify(ctx, t) }

func (j verifyCopiesJob) verify(ctx context.Context, t tools) verifyCopiesDone {
	r := verifyCopiesDone{verifyCopiesJob: j, late: !j.view.files.share()}
	if r.late {
		return r
	}
	defer j.view.files.drop()
	for _, p := range j.pieces {
		if r.err = verifyCopy(ctx, t.cache.Bucket(), p.Segment); r.err != nil {
			break
		}
		r.seen++
	}
	if !errors.Is(r.err, errGone) {
		return r
	}
	// Rows must not change if the whole bucket was emptied or replaced.
	if err := t.mayDelete(ctx); err != nil {
		r.err = err
		return r
	}
	row := j.pieces[r.seen].Segment
	if !t.owner.id.Leads() { // a follower's index lags behind the leader's deletions
		rows, err := t.registry.Segments(ctx, row.Partition, row.Gen)
		r.staleIndex = err != nil || !slices.ContainsFunc(rows, func(s tiers.RemoteSegment) bool { return s.ID == row.ID && s.State == tiers.CopyFinished })
	}
	if max(row.Base, j.view.LogStart) < j.view.LocalLogStart {
		r.localErr = tiers.E(tiers.StorageFailed, "check segment", j.name.String(), "the remote segment has no complete local copy: the local log starts at offset %d", j.view.LocalLogStart)
	} else {
		r.localErr = verifyLocalJob{name: j.name, row: row, view: j.view, onDisk: j.onDisk}.check()
	}
	return r
}

// verifyCopy checks a segment's records object and reads its metadata object, which reads depend
// on. It returns errGone if either is missing or has the wrong size, or the metadata is corrupt.
// Other errors are inconclusive.
func verifyCopy(ctx context.Context, bucket remote.Bucket, seg tiers.RemoteSegment) error {
	const op = "verify remote segment"
	key := remote.SegmentKey(seg)
	switch o, err := bucket.Stat(ctx, key); {
	case errors.Is(err, remote.ErrNotFound):
		return tiers.E(tiers.StorageFailed, op, key, "%w: %w", errGone, err)
	case err != nil:
		return tiers.E(remoteKind(err), op, key, "%w", err)
	case o.Size != seg.Size:
		return tiers.E(tiers.StorageFailed, op, key, "%w: the object has %d bytes, but %d were uploaded", errGone, o.Size, seg.Size)
	}
	// HEAD also succeeds for an archived object, or one whose encryption key is disabled.
	if n, err := bucket.ReadAt(ctx, key, make([]byte, 1), 0); n == 0 {
		return tiers.E(remoteKind(err), op, key, "%w", err)
	}
	key = remote.MetaKey(seg)
	_, damage, err := remote.ReadSound(ctx, bucket, key, seg.MetaSize, func(raw []byte) error {
		if n := int64(len(raw)); n != seg.MetaSize {
			return fmt.Errorf("the object has %d bytes, but %d were uploaded", n, seg.MetaSize)
		}
		_, err := remote.DecodeMetaOf(raw, seg)
		return err
	})
	switch {
	case err != nil:
		return tiers.E(remoteKind(err), op, key, "%w", err)
	case damage != nil:
		return tiers.E(tiers.StorageFailed, op, key, "%w: %w", errGone, damage)
	}
	return nil
}

// verifyCopiesDone reports how many pieces were verified, and why the next one failed.
type verifyCopiesDone struct {
	verifyCopiesJob
	late       bool // the local segments changed before the job started
	staleIndex bool // with errGone: the leader may have deleted the segment
	seen       int
	err        error // nil if all pieces were verified
	localErr   error // with errGone: why the disk cannot replace the copy
}

func (r verifyCopiesDone) on(s *state) {
	f := &s.evictor
	f.busy = false
	switch {
	case s.offline() != nil:
		return
	case r.staleIndex:
		f.to, s.reloader.stale = tiers.NoOffset, true
		return
	case r.late || r.tokens != s.tokens() || r.replaced(s):
		s.evictor.refresh(s)
		return
	}
	r.recordDamage(s)
	began := s.local.LocalLogStart()
	s.evictor.deleteBelow(s, min(f.to, r.end(s)))
	if r.err != nil || s.local.LocalLogStart() == began {
		f.to = tiers.NoOffset // a later pass tries again
	}
	switch {
	case errors.Is(r.err, errGone):
		s.evictor.handleMissingCopy(s, r.pieces[r.seen].Segment, r.err, r.localErr)
	case r.err != nil:
		s.retention.fail(s, tiers.E(copyKind(r.err), "evict local segments", s.place, "local segments are kept because verifying their remote copies failed: %w", r.err))
	case !s.evictor.pending(s):
		s.retention.clearFailures(s)
	}
}

// replaced reports whether compaction has replaced one of the copies since the job was planned.
func (r verifyCopiesDone) replaced(s *state) bool {
	return slices.ContainsFunc(r.pieces, func(p remoteindex.Piece) bool {
		now, _ := s.index.Find(p.From, s.authority().readable())
		return now.Segment.Generation > p.Segment.Generation
	})
}

// end returns the verified remote end offset, excluding segments whose deletion has since
// started.
func (r verifyCopiesDone) end(s *state) tiers.Offset {
	end, x := s.local.LocalLogStart(), s.index
	for _, p := range r.pieces[:r.seen] {
		if row, ok := x.Get(p.Segment.ID); !ok || row.State != tiers.CopyFinished {
			return end
		}
		if len(s.intactRuns(end, p.From)) > 0 { // a lost range has become readable
			return end
		}
		end = p.End
	}
	return end
}

// handleMissingCopy keeps a local segment whose remote copy is missing, deletes the row
// (remotedelete.go) and uploads it again. Only a leader with the same records on disk changes the
// row.
func (ev *localEvictor) handleMissingCopy(s *state, row tiers.RemoteSegment, why, localErr error) {
	if localErr == nil && !s.id.Leads() {
		localErr = tiers.E(tiers.NotLeader, "upload", s.place, "this node is a follower; only the leader, node %d, can upload the missing segment again, if it has a local copy", s.id.Leader)
	}
	was := ev.gone
	ev.gone = &Gone{s.now(), row.Base, row.End, why}
	logAt := s.log.Error
	if was != nil && was.Base == row.Base && localErr != nil {
		logAt = s.log.Debug // already logged
	} else {
		s.metrics.gone()
	}
	logAt("remote segment was deleted or modified externally; keeping the local copy; check for a lifecycle rule or another writer on the bucket",
		"base_offset", row.Base, "end_offset", row.End, "segment_id", row.ID, "will_upload_again", localErr == nil, "err", errors.Join(why, localErr))
	if localErr != nil {
		s.retention.fail(s, tiers.E(tiers.StorageFailed, "evict local segments", s.place, "local segments are kept because their remote copy is unusable: %w", errors.Join(why, localErr)))
		return
	}
	s.uploader.noteMissing(row)
	s.deleter.put(obsoleteSegment{seg: row, reason: reasonGone})
	s.deleter.hideFromIndex(s, []tiers.RemoteSegment{row})
}

// deleteBelow removes the local segments that end at or below o. Reads in progress are
// unaffected.
func (ev *localEvictor) deleteBelow(s *state, o tiers.Offset) {
	before := s.local.Segments()
	err := s.dropLocal(o)
	after := s.local.Segments()
	if gone := before[:len(before)-len(after)]; len(gone) > 0 {
		var bytes int64
		for _, seg := range gone {
			bytes += seg.Size
			reason := reasonCopied
			if seg.Next <= s.authority().start {
				reason = s.deleter.reasonOf(seg.Next)
			}
			s.metrics.deleted("local", reason, 1, seg.Size)
		}
		s.log.Debug("evicted local segments", "segments", len(gone), "bytes", bytes, "local_log_start", s.local.LocalLogStart())
	}
	if err != nil {
		ev.to = tiers.NoOffset
		s.retention.fail(s, s.diskFailed("evict local segments", err))
	}
}

// verifyCopies verifies the remote copies of [from, to) before the local segments are discarded. It
// returns errGone if a copy is missing.
func verifyCopies(ctx context.Context, cache *remote.Cache, x *remoteindex.Index, from, to tiers.Offset, t remoteindex.Truth) error {
	for p := range x.Pieces(from, to, t) {
		if cache == nil {
			return tiers.E(tiers.RemoteUnavailable, "verify remote segment", remote.SegmentKey(p.Segment), "this node was started without a bucket: configure the bucket setting and restart it")
		}
		if err := verifyCopy(ctx, cache.Bucket(), p.Segment); err != nil {
			return err
		}
	}
	return nil
}

// verifyCopies calls the function of the same name while the partition is opening.
func (s *state) verifyCopies(o opening, from, to tiers.Offset, t remoteindex.Truth) (err error) {
	o.outside(func() { err = verifyCopies(o.ctx, o.deps.Cache, s.index, from, to, t) })
	return err
}
