package partition

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/eviction"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// verifyBatch is the maximum number of local segments whose copies one job verifies.
const verifyBatch = 20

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
	oneJob
	to     tiers.Offset // segments that end at or below this offset are to be evicted
	forced tiers.Offset // the part of to that FreeSpace has requested
	retry  jobs.Backoff // of FreeSpace; retention has its own
	gone   *Gone        // the last remote copy that was found missing
}

func (ev *localEvictor) configure(s *state, old Config) {
	if s.config.retentionDiffers(old) {
		ev.to, ev.forced = tiers.NoOffset, tiers.NoOffset
	}
}

// giveUp leaves the pending evictions to a later pass.
func (ev *localEvictor) giveUp(s *state) {
	ev.to, ev.forced, ev.retry = tiers.NoOffset, tiers.NoOffset, ev.retry.Next(s.now(), s.jitter)
}

// DiskUsage describes the local segments for the node's eviction plan.
func (o *Owner) DiskUsage(ctx context.Context) (eviction.Log, error) {
	return query(ctx, o, "measure disk usage", func(s *state) (eviction.Log, error) {
		if err := s.offline(); err != nil {
			return eviction.Log{}, err
		}
		l := s.view.log.DiskUsage(s.local.Segments(), s.evictor.retry, s.now())
		l.UploadedEnd, l.SwitchFrom = s.evictableEnd(s.view.Watermarks), s.heldForFollowers()
		l.UploadFailures = s.uploader.failures()
		return l, nil
	})
}

// FreeSpace starts a step of the node's eviction plan, regardless of local retention. It does nothing
// while uploads are disabled.
func (o *Owner) FreeSpace(ctx context.Context, step eviction.Step) error {
	return o.do(ctx, "free disk space", func(s *state) {
		if s.checkOpen() != nil || !s.tiered() {
			return
		}
		ev, active := &s.evictor, s.local.Active()
		if active.Base < step.UploadEnd && step.UploadEnd <= active.Next && s.onRoll() != nil {
			ev.giveUp(s)
		}
		if step.Reload {
			s.catalog.Invalidate()
		}
		if step.Retry {
			s.uploader.retryNow()
			ev.retry.At = s.now()
		}
		s.uploader.hurry(s, step.Overdue)
		ev.forced = max(ev.forced, min(step.EvictEnd, s.evictableEnd(s.marks())))
		ev.evictTo(s, ev.to)
	})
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
	ev.to = min(max(o, ev.forced), s.heldForFollowers())
	ev.deleteBelow(s, min(o, s.authority().Start))
}

// include adds the segments that end at or below o to those that await eviction.
func (ev *localEvictor) include(o tiers.Offset) { ev.to = max(ev.to, o) }

func (ev *localEvictor) lastGone() *Gone { return ev.gone }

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
		ev.giveUp(s)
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

func (j verifyCopiesJob) point() Point { return pointAt("free.look", j.name, j.pieces[0].From) }

func (j verifyCopiesJob) run(ctx context.Context, t tools) outcome { return j.verify(ctx, t) }

func (j verifyCopiesJob) verify(ctx context.Context, t tools) verifyCopiesDone {
	if may := t.owner.deps.MayEvict; may != nil {
		if err := may(); err != nil {
			err = tiers.E(tiers.RemoteUnavailable, "evict", t.owner.place, "%s", err.Error())
			return verifyCopiesDone{verifyCopiesJob: j, Err: err}
		}
	}
	r := verifyCopiesDone{verifyCopiesJob: j, Copies: repair.CheckCopies(ctx, t.cache.Bucket(), &j.view.log, j.onDisk, j.pieces, t.mayDelete)}
	if errors.Is(r.Err, upload.ErrGone) && !j.view.log.Leads { // a follower's index lags behind the leader's deletions
		row := j.pieces[r.Seen].Segment
		x, _ := catalog.Read(ctx, t.rows, row.Partition, row.Gen) // an index with invalid rows is still usable
		if x != nil {
			row, _ = x.Get(row.ID)
		}
		r.staleIndex = x == nil || row.State != tiers.CopyFinished
	}
	return r
}

type verifyCopiesDone struct {
	verifyCopiesJob
	repair.Copies
	staleIndex bool // with upload.ErrGone: the leader may have deleted the segment
}

func (r verifyCopiesDone) on(s *state) {
	f := &s.evictor
	f.busy = false
	switch {
	case s.offline() != nil:
		return
	case r.staleIndex:
		f.to, f.forced = tiers.NoOffset, tiers.NoOffset
		s.catalog.Invalidate()
		return
	case r.Late || r.tokens != s.tokens() || r.replaced(s):
		s.evictor.refresh(s)
		return
	}
	if r.Err != nil && r.deleted(s) {
		s.evictor.refresh(s)
		return
	}
	r.recordDamage(s)
	began := s.local.LocalLogStart()
	s.evictor.deleteBelow(s, min(f.to, r.end(s)))
	if r.Err != nil || s.local.LocalLogStart() == began {
		f.giveUp(s)
	} else {
		f.retry = jobs.Backoff{}
	}
	switch {
	case errors.Is(r.Err, upload.ErrGone):
		s.evictor.handleMissingCopy(s, r.pieces[r.Seen].Segment, r.Err, r.LocalErr)
	case r.Err != nil:
		s.retention.fail(s, tiers.E(fault.WriteKind(r.Err), "evict local segments", s.place, "local segments are kept because verifying their remote copies failed: %w", r.Err))
	case !s.evictor.pending(s):
		s.retention.clearFailures(s)
	}
}

// replaced reports whether compaction has replaced one of the copies since the job was planned.
func (r verifyCopiesDone) replaced(s *state) bool {
	return slices.ContainsFunc(r.pieces, func(p remoteindex.Piece) bool {
		now, _ := s.index().Find(p.From, s.authority().Readable())
		return now.Segment.Generation > p.Segment.Generation
	})
}

// deleted reports whether the segment that failed the check has been deleted on purpose meanwhile.
func (r verifyCopiesDone) deleted(s *state) bool {
	row, _ := s.index().Get(r.pieces[r.Seen].Segment.ID)
	return row.State != tiers.CopyFinished
}

// end returns the verified remote end offset, excluding segments whose deletion has since
// started.
func (r verifyCopiesDone) end(s *state) tiers.Offset {
	end, x := s.local.LocalLogStart(), s.index()
	for _, p := range r.pieces[:r.Seen] {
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
		localErr = tiers.E(tiers.NotLeader, "upload", s.place,
			"this node is a follower; the daily sweep or `strandline verify` makes the leader upload its copy")
	}
	was := ev.gone
	ev.gone = &Gone{s.now(), row.Base, row.End, why}
	logAt := s.log.Error
	if was != nil && was.Base == row.Base && localErr != nil {
		logAt = s.log.Debug // already logged
	} else {
		s.metrics.CopiesGone.Inc()
	}
	logAt("remote segment was deleted or modified externally; keeping the local copy; check for a lifecycle rule or another writer on the bucket",
		"base_offset", row.Base, "end_offset", row.End, "segment_id", row.ID, "will_upload_again", localErr == nil, "err", errors.Join(why, localErr))
	if localErr != nil {
		s.retention.fail(s, tiers.E(tiers.StorageFailed, "evict local segments", s.place, "local segments are kept because their remote copy is unusable: %w", errors.Join(why, localErr)))
		return
	}
	s.uploader.noteMissing(row)
	s.catalog.Condemn(row, catalog.ReasonGone)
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
			reason := catalog.ReasonCopied
			if seg.Next <= s.authority().Start {
				reason = s.catalog.ReasonOf(seg.Next)
			} else if seg.Next <= ev.forced {
				reason = catalog.ReasonSpace
			}
			s.metrics.Deleted("local", reason, seg.Size)
		}
		s.log.Debug("evicted local segments", "segments", len(gone), "bytes", bytes, "local_log_start", s.local.LocalLogStart())
	}
	if err != nil {
		ev.giveUp(s)
		s.retention.fail(s, s.diskFailed("evict local segments", err))
	}
}

// verifyCopies checks the remote copies of [from, to) while the partition is opening.
func (s *state) verifyCopies(o opening, from, to tiers.Offset, t remoteindex.Truth) (err error) {
	o.outside(func() { err = upload.CheckRange(o.ctx, o.deps.Cache, s.index(), from, to, t) })
	return err
}

// recordDamage updates the damage log with the copies that eviction has checked. Eviction reads the
// start of an object, so it ends only the reports of failures there.
func (r verifyCopiesDone) recordDamage(s *state) {
	for _, p := range r.pieces[:r.Seen] {
		s.damage.Readable(p.Segment.ID, p.Segment.Base)
	}
	if errors.Is(r.Err, remote.ErrDenied) || r.LocalErr != nil { // otherwise it is an outage, or is uploaded again
		seg := r.pieces[r.Seen].Segment
		s.damage.AddRemote(seg, seg.Base, r.Err)
	}
}
