package partition

// A closed segment is uploaded as two objects. The upload is a chain of jobs, so that a test can
// pause it between any two:
//
//	plan -> startJob (row CopyStarted) -> uploadJob (objects, read back)
//	     -> finishJob (row CopyFinished) -> applyJob -> RemoteEnd moves
//
// A failed step leads to remotedelete.go. If the outcome of a row write is unknown, the attempt waits
// for the catalog to reload the rows, and nothing is deleted meanwhile (R3).

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// uploader copies closed segments to the object store, one at a time and in offset order.
type uploader struct {
	noActivity
	current   *attempt // the upload in flight, or nil
	unknown   error    // the failed row write of current, while its outcome is unknown
	retry     jobs.Backoff
	trouble   *CopyTrouble // why uploads are failing, or nil
	idle      uploadIdle
	waiters   []copyWaiter    // callers of CopyAll
	final     bool            // the waiters also want the stable part of a segment with an open transaction
	overdue   tiers.Offset    // a follower has needed the uploads up to here; see eviction.Step
	repairs   []*repairUpload // precede other uploads
	gapLogged bool            // a gap in the remote log has been reported

	// missing holds compacted segments whose objects were lost, by base offset. A new upload keeps
	// their generation, or a rebuild would prefer an older rewrite.
	missing map[tiers.Offset]tiers.RemoteSegment
}

func (*uploader) jobBudget() int { return 1 }

func (up *uploader) nextDeadline(s *state) time.Time { return s.retryDeadline(up.retry.At) }

func (up *uploader) configure(*state, Config) {
	up.retry = jobs.Backoff{} // tiering may have been switched on
}

func (up *uploader) stop(s *state, err error) {
	up.failWaiters(err)
	for _, r := range up.repairs {
		r.done <- err
	}
	up.repairs = nil
	if up.unknown != nil || s.ended != nil { // no job or reload will end the attempt
		up.setRepairResult(err)
		up.endAttempt(s)
	}
	if s.ended != nil {
		up.clearStall(s)
	}
}

// retryNow cancels the backoff of a failed upload.
func (up *uploader) retryNow() { up.retry.At = time.Time{} }

// stall returns why uploads are failing, or nil.
func (up *uploader) stall() *CopyTrouble { return up.trouble }

// stuckAfter is how long uploads may fail or hang before retention stops waiting for them.
const stuckAfter = time.Minute

// stuck reports whether uploads fail or hang.
func (up *uploader) stuck(now time.Time) bool {
	return up.trouble != nil && now.Sub(up.trouble.Since) > stuckAfter ||
		up.current != nil && now.Sub(up.current.began) > stuckAfter
}

// failures returns how many uploads have failed in a row.
func (up *uploader) failures() int {
	if up.trouble == nil {
		return 0
	}
	return max(up.retry.Failures, 1)
}

// hurry uploads the stable part of the segment that holds end, without waiting for the rest.
func (up *uploader) hurry(s *state, end tiers.Offset) {
	if s.id.Leads() && end > 0 && end <= s.view.LastStable {
		up.overdue, up.idle = max(up.overdue, end), uploadIdle{}
	}
}

// hurried reports whether hurry may have split the segment that starts at base.
func (up *uploader) hurried(base tiers.Offset) bool { return base < up.overdue }

// currentBase returns the base offset of the segment being uploaded, or NoOffset.
func (up *uploader) currentBase() tiers.Offset {
	if up.current == nil {
		return tiers.NoOffset
	}
	return up.current.Row.Base
}

// currentKey returns the key of the records object being uploaded. There must be one.
func (up *uploader) currentKey() string { return remote.SegmentKey(up.current.Row) }

// attempt is one attempt to upload a segment. Each retry uses a new segment ID (R3).
type attempt struct {
	upload.Segment
	tokens tokens
	fence  Fence
	files  *view.Files // each job takes its own reference
	began  time.Time
	repair *repairUpload // nil for a segment of the local log

	outcomes []local.Outcome       // of transactions whose markers may not be on disk yet
	replaces []tiers.SegmentID     // damaged segments that would hide this one, because they are longer
	standIns []tiers.RemoteSegment // for their other offsets
}

// newSegment describes a new remote segment with the offsets and the epochs of like.
func (s *state) newSegment(like tiers.RemoteSegment, lineage tiers.Lineage) upload.Segment {
	return upload.Segment{Lineage: lineage.TruncateEnd(like.End), Cluster: s.cluster, Name: s.id.Name, Row: tiers.RemoteSegment{
		ID: s.newID(), Partition: s.id.ID, Gen: s.id.Gen, Base: like.Base, End: like.End, Epochs: like.Epochs,
		State: tiers.CopyStarted, MaxTimestamp: like.MaxTimestamp, CopierEpoch: s.id.Epoch, Copier: s.id.Node, CreatedAt: s.now().UTC(),
	}}
}

func (a attempt) at(point string) Point { return pointAt(point, a.Name, a.Row.Base) }

// uploadIdle caches the state in which there was nothing to upload, to avoid planning on every
// append.
type uploadIdle struct {
	files *view.Files
	index *remoteindex.Index
	until tiers.Offset // the last stable offset at which the next segment can be uploaded
}

// tiered reports whether uploads are enabled.
func (s *state) tiered() bool {
	return s.bucket && s.config.Remote && !s.config.Retention.CopyPaused
}

// mayUpload reports whether uploads are enabled, or a rescue overrides their pause.
func (s *state) mayUpload() bool { return s.tiered() || s.view != nil && s.view.rescuing }

// plan starts the next upload, if there is one.
func (up *uploader) plan(s *state) {
	if !s.bucket || up.current != nil || !s.catalog.Settled() || !up.retry.Due(s.plannedAt) {
		return
	}
	if up.startRepair(s) {
		return
	}
	if !s.mayUpload() {
		if len(up.waiters) > 0 { // uploads were disabled while the callers waited
			up.failWaiters(s.untieredErr())
		}
		return
	}
	v, r := s.view, up.idle
	if r.files == v.log.Files && r.index == v.log.Index && v.LastStable < r.until {
		return
	}
	seg, until, ok := up.nextSegment(s, v)
	if !ok {
		up.idle = uploadIdle{v.log.Files, v.log.Index, until}
		up.failBlockedWaiters(s, until)
		return
	}
	outcomes, err := v.log.OutcomesInWAL(seg.End)
	if err != nil { // the partition is leaving the WAL, or a marker has yet to reach the bucket
		return
	}
	a := attempt{Segment: s.newSegment(seg, v.Lineage), tokens: s.tokens(), outcomes: outcomes}
	// Below the WAL, a segment is uploaded again after a loss, and compaction may have removed offsets (CMP-K16).
	a.Dense, a.Validated = seg.End > s.walStart(), seg.Base >= s.validatedFrom()
	if old, ok := up.missing[seg.Base]; ok && old.End == seg.End {
		a.Row = upload.Replacing(a.Row, old)
	}
	up.start(s, a)
}

func (up *uploader) start(s *state, a attempt) {
	v := s.view
	if !v.log.Files.Share() {
		panic("partition: the published view holds no reference to its segment snapshot")
	}
	a.fence, a.files, a.began = s.fence(), v.log.Files, s.now()
	up.current = &a
	s.catalog.Begin(catalog.Uploader)
	s.todo = append(s.todo, startJob{a})
}

func (s *state) fence() Fence {
	return Fence{Partition: s.id.ID, Gen: s.id.Gen, Epoch: s.id.Epoch}
}

// nextSegment selects the next segment to upload (R1, R4). If there is none, until is the last
// stable offset at which the next segment becomes ready.
func (up *uploader) nextSegment(s *state, v *View) (seg tiers.RemoteSegment, until tiers.Offset, ok bool) {
	copied, hole := v.log.Index.Copied(remoteindex.CopyState{
		Truth: v.log.Whole(),
		Log:   v.log.LocalLineage, LocalFrom: v.LocalLogStart, LogEnd: v.LogEnd,
	})
	if hole { // local segments after the gap may still lack a copy
		copied = min(copied, s.coveredFrom(v.LocalLogStart))
	}
	segs := view.LocalFacts(s.local.Segments())
	if up.final && len(up.waiters) > 0 || copied < up.overdue {
		segs = plan.SplitAt(segs, v.LastStable)
	}
	facts := plan.CopyFacts{
		Segments: segs, Copied: copied, LogStart: v.LogStart, LastStable: v.LastStable, Lineage: v.Lineage,
	}
	next, ok := plan.Copy(facts)
	if hole || next.Hole > 0 {
		up.reportGap(s, copied, next)
	}
	if !ok {
		return tiers.RemoteSegment{}, facts.NextClosedEnd(noLimit), false
	}
	next = s.trimUpload(facts, s.skipDamaged(facts, next))
	return tiers.RemoteSegment{Base: next.Segment.Base, End: next.Segment.Next, Epochs: next.Epochs, MaxTimestamp: next.Segment.MaxTimestamp}, 0, true
}

// reportGap logs and counts a gap in the remote log, once (R4).
func (up *uploader) reportGap(s *state, copied tiers.Offset, next plan.CopyNext) {
	if up.gapLogged {
		return
	}
	up.gapLogged = true
	s.metrics.Holes.Inc()
	v := s.view
	ends := v.LocalLogStart
	if p, ok := v.log.Index.Next(v.RemoteEnd, v.log.Readable()); ok {
		ends = min(ends, p.From)
	}
	s.log.Error("a range of offsets is missing from both the bucket and the local disk; "+
		"run `strandline verify` to copy it from another replica, or else restore the objects, "+
		"skip the range with `strandline topic reopen TOPIC --accept-loss`, "+
		"or delete all records below gap_end with `strandline topic trim`",
		"remote_end", v.RemoteEnd, "gap_end", ends, "uploaded_end", copied, "missing_offsets", next.Hole, "local_log_start", v.LocalLogStart)
}

// startJob registers the segment in state CopyStarted.
type startJob struct{ attempt }

func (j startJob) point() Point { return j.at("copy.planned") }

func (j startJob) run(ctx context.Context, t tools) outcome {
	// The job may have waited long for its turn, and a rebuild takes the time for that of the row.
	if now := t.owner.deps.Now().UTC(); now.After(j.Row.CreatedAt) {
		j.Row.CreatedAt = now
	}
	return startDone{j.attempt, t.rows.CopyStarted(ctx, j.fence, j.Row)}
}

type startDone struct {
	attempt
	err error
}

func (r startDone) on(s *state) {
	switch {
	case s.offline() != nil:
		s.uploader.endAttempt(s)
	case r.err != nil:
		s.uploader.writeFailed(s, r.attempt, r.err)
	case r.tokens != s.tokens():
		s.uploader.discard(s, r.attempt)
	default:
		s.todo = append(s.todo, uploadJob{r.attempt})
	}
}

// uploadJob uploads the objects and verifies them.
type uploadJob struct{ attempt }

func (j uploadJob) point() Point { return j.at("copy.started") }

func (j uploadJob) run(ctx context.Context, t tools) outcome {
	r := uploadDone{attempt: j.attempt}
	if j.repair != nil {
		r.err = r.Put(ctx, t.cache.Bucket(), j.repair.files)
	} else {
		r.damage, r.err = repair.UploadLocal(ctx, t.cache.Bucket(), &r.Segment, j.files, j.outcomes)
	}
	return r
}

type uploadDone struct {
	attempt // with sizes and checksums
	err     error
	damage  []Damage // of the local segment, if that is why the upload failed
}

func (r uploadDone) on(s *state) {
	if r.repair == nil && r.tokens == s.tokens() && (r.err == nil || len(r.damage) > 0) {
		s.damage.SetLocal(r.Row.Base, r.Row.End, r.damage)
	}
	switch {
	case s.offline() != nil:
		s.uploader.endAttempt(s)
	case len(r.damage) > 0 && r.tokens != s.tokens(): // the segment was repaired meanwhile
		s.uploader.discard(s, r.attempt)
	case r.err != nil:
		s.catalog.Condemn(r.Row, catalog.ReasonLeftover)
		s.uploader.fail(s, r.Row, r.err)
		s.reconsolidateLost()
	case r.tokens != s.tokens():
		s.uploader.discard(s, r.attempt)
	default:
		s.todo = append(s.todo, finishJob{r.attempt})
	}
}

// finishJob commits the upload by moving the row to CopyFinished.
type finishJob struct{ attempt }

func (j finishJob) point() Point { return j.at("copy.uploaded") }

func (j finishJob) run(ctx context.Context, t tools) outcome {
	return finishDone{j.attempt, j.finishRows(ctx, t.rows)}
}

type finishDone struct {
	attempt
	err error
}

func (r finishDone) on(s *state) {
	switch {
	case s.offline() != nil:
		s.uploader.endAttempt(s)
	case r.err != nil:
		s.uploader.writeFailed(s, r.attempt, r.err)
	default:
		s.todo = append(s.todo, applyJob{r.attempt})
	}
}

// applyJob does nothing. It is the pause point between the commit and the loop applying it.
type applyJob struct{ attempt }

func (j applyJob) point() Point { return j.at("copy.finished") }

func (j applyJob) run(context.Context, tools) outcome { return copyDone(j) }

type copyDone struct{ attempt }

// on applies a finished upload. After a concurrent truncation the segment stays in the bucket,
// capped by R14, and the remote range is recomputed from the rows (F3, F4).
func (r copyDone) on(s *state) {
	if s.offline() != nil {
		s.uploader.endAttempt(s)
		return
	}
	if r.tokens == s.tokens() {
		for _, row := range r.standIns {
			_ = s.catalog.Add(row)
			s.damage.AddRemote(row, tiers.NoOffset, upload.ErrGone)
		}
		_ = s.catalog.Add(r.Row, r.replaces...) // after an error the catalog reloads the row
	} else {
		s.catalog.Invalidate()
	}
	s.uploader.succeed(s, r.attempt)
}

// writeFailed handles an error of a row write. Only a rejected fence shows that nothing changed, and
// the new leader then deletes what the attempt has left.
func (up *uploader) writeFailed(s *state, a attempt, err error) {
	if tiers.KindOf(err) == tiers.StaleFence {
		up.fail(s, a.Row, err)
		return
	}
	up.current, up.unknown = &a, err
	s.catalog.Unknown(catalog.Uploader)
}

// reloaded ends an attempt whose outcome was unknown. If the reload failed, a later one finds the row.
func (up *uploader) reloaded(s *state, err error) {
	if up.unknown != nil {
		a := *up.current
		stillFinished := func(id tiers.SegmentID) bool {
			old, _ := s.index().Get(id)
			return old.State == tiers.CopyFinished
		}
		switch row, exists := s.index().Get(a.Row.ID); {
		case row.State == tiers.CopyFinished && !slices.ContainsFunc(a.replaces, stillFinished):
			up.succeed(s, a)
		case err == nil && !exists && a.Row.MetaSize > 0: // the objects were uploaded
			s.catalog.Condemn(a.Row, catalog.ReasonLeftover)
			fallthrough
		default:
			up.fail(s, a.Row, up.unknown)
		}
	}
	if err != nil {
		up.failWaiters(err)
	} else {
		up.forgetGap()
	}
}

// forgetGap makes the uploader look for its next segment and report a gap again.
func (up *uploader) forgetGap() { up.idle, up.gapLogged = uploadIdle{}, false }

// succeed ends an attempt whose row is CopyFinished.
func (up *uploader) succeed(s *state, a attempt) {
	if a.tokens == s.tokens() {
		up.setRepairResult(nil)
	}
	if up.trouble != nil {
		s.log.Info("segment uploads succeed again", "failures", up.retry.Failures)
	}
	up.retry = jobs.Backoff{}
	up.clearStall(s)
	s.metrics.Copied(a.Row.Size, s.now().Sub(a.began))
	s.log.Debug("uploaded segment", "base_offset", a.Row.Base, "end_offset", a.Row.End, "bytes", a.Row.Size, "segment_id", a.Row.ID)
	up.endAttempt(s)
	s.evictor.refresh(s) // the uploaded segment may now be evicted
}

// discard abandons an attempt whose tokens are stale, and schedules its objects for deletion.
func (up *uploader) discard(s *state, a attempt) {
	s.log.Info("aborting a segment upload because the local log was truncated or replaced", "base_offset", a.Row.Base, "end_offset", a.Row.End, "segment_id", a.Row.ID)
	s.catalog.Condemn(a.Row, catalog.ReasonLeftover)
	s.catalog.Invalidate()
	up.endAttempt(s)
}

// fail ends a failed attempt and backs off. Only the first failure of a series is logged as a
// warning.
func (up *uploader) fail(s *state, seg tiers.RemoteSegment, err error) {
	up.setRepairResult(err)
	up.endAttempt(s)
	up.retry = up.retry.Next(s.now(), s.jitter)
	s.metrics.Copies.WithLabelValues("failed").Inc()
	logAt := s.log.Debug
	if up.trouble == nil {
		s.metrics.CopiesStalled.Add(1)
		up.trouble = &CopyTrouble{Since: s.now(), Err: err}
		if tiers.KindOf(err) != tiers.StaleFence { // expected when a leader epoch ends
			logAt = s.log.Warn
		}
	}
	logAt("segment upload failed and will be retried",
		"base_offset", seg.Base, "end_offset", seg.End, "segment_id", seg.ID, "failures", up.retry.Failures, "err", err)
	up.failWaiters(tiers.E(fault.WriteKind(err), "upload", s.place, "segment [%d,%d): %w", seg.Base, seg.End, err))
}

// clearStall resets the failure state after a successful upload, or when no upload is needed.
func (up *uploader) clearStall(s *state) {
	if up.trouble != nil {
		up.trouble = nil
		s.metrics.CopiesStalled.Add(-1)
	}
}

// endAttempt releases the current attempt, so that the next one can start.
func (up *uploader) endAttempt(s *state) {
	s.catalog.End(catalog.Uploader)
	if up.current != nil {
		if r := up.current.repair; r != nil {
			r.done <- r.err
		}
		up.current.files.Drop()
		up.current, up.unknown = nil, nil
	}
	up.idle = uploadIdle{}
}
