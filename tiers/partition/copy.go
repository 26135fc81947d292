package partition

// A closed segment is uploaded as two objects. The upload is a chain of jobs, so that a test can
// pause it between any two:
//
//	plan -> startJob (row CopyStarted) -> uploadJob (objects, read back)
//	     -> finishJob (row CopyFinished) -> applyJob -> RemoteEnd moves
//
// A failed step leads to remotedelete.go. An ambiguous one leads to resolveJob, which first
// checks the registry (R3).

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
)

// uploader copies closed segments to the object store, one at a time and in offset order.
type uploader struct {
	noActivity
	current   *attempt // the upload in flight, or nil
	retry     backoff
	trouble   *CopyTrouble // why uploads are failing, or nil
	idle      uploadIdle
	waiters   []copyWaiter    // callers of CopyAll
	repairs   []*repairUpload // precede other uploads
	gapLogged bool            // a gap in the remote log has been reported

	// missing holds compacted segments whose objects were lost, by base offset. A new upload keeps
	// their generation, or a rebuild would prefer an older rewrite.
	missing map[tiers.Offset]tiers.RemoteSegment
}

func (*uploader) jobBudget() int { return 1 }

func (up *uploader) nextDeadline(s *state) time.Time { return s.retryDeadline(up.retry.at) }

func (up *uploader) configure(*state, Config) {
	up.retry = backoff{} // tiering may have been switched on
}

func (up *uploader) stop(s *state, err error) {
	up.failWaiters(err)
	for _, r := range up.repairs {
		r.done <- err
	}
	up.repairs = nil
	if s.ended != nil {
		up.endAttempt()
		up.clearStall(s)
	}
}

// currentBase returns the base offset of the segment being uploaded, or NoOffset.
func (up *uploader) currentBase() tiers.Offset {
	if up.current == nil {
		return tiers.NoOffset
	}
	return up.current.seg.Base
}

// attempt is one attempt to upload a segment. Each retry uses a new segment ID (R3).
type attempt struct {
	tokens  tokens
	fence   Fence
	seg     tiers.RemoteSegment
	lineage tiers.Lineage // of the whole log below seg.End
	files   *files        // each job takes its own reference
	cluster string
	name    tiers.TopicPartition
	began   time.Time
	dense   bool          // the segment was consolidated, so it must have every offset
	repair  *repairUpload // nil for a segment of the local log

	validated bool // see remote.SegmentMeta.Validated
}

func (a attempt) at(point string) Point { return Point{point, a.name, a.seg.Base} }

// uploadIdle caches the state in which there was nothing to upload, to avoid planning on every
// append.
type uploadIdle struct {
	files *files
	index *remoteindex.Index
	until tiers.Offset // the last stable offset at which the next segment can be uploaded
}

// tiered reports whether uploads are enabled.
func (s *state) tiered() bool {
	return s.bucket && s.config.Remote && !s.config.Retention.CopyPaused
}

// plan starts the next upload, if there is one.
func (up *uploader) plan(s *state) {
	if !s.bucket || up.current != nil || s.reloader.busy || s.reloader.stale || !up.retry.due(s.plannedAt) {
		return
	}
	if up.startRepair(s) {
		return
	}
	if !s.tiered() {
		if len(up.waiters) > 0 { // uploads were disabled while the callers waited
			up.failWaiters(s.untieredErr())
		}
		return
	}
	v, r := s.view, up.idle
	if r.files == v.files && r.index == v.index && v.LastStable < r.until {
		return
	}
	seg, until, ok := up.nextSegment(s, v)
	if !ok {
		up.idle = uploadIdle{v.files, v.index, until}
		up.failBlockedWaiters(s, until)
		return
	}
	if old, ok := up.missing[seg.Base]; ok && old.Gen == seg.Gen && old.End == seg.End {
		seg = replacing(seg, old)
	}
	if !v.files.share() {
		panic("partition: the published view holds no reference to its segment snapshot")
	}
	a := attempt{
		tokens: s.tokens(), fence: s.fence(), seg: seg, lineage: v.Lineage.TruncateEnd(seg.End), files: v.files,
		cluster: s.cluster, name: s.id.Name, began: s.now(), dense: s.sealed() && seg.Base >= s.id.Seal.Offset,
		validated: seg.Base >= s.validatedFrom(),
	}
	up.current = &a
	s.todo = append(s.todo, startJob{a})
}

func (s *state) fence() Fence {
	return Fence{Partition: s.id.ID, Gen: s.id.Gen, Epoch: s.id.Epoch}
}

// nextSegment selects the next segment to upload (R1, R4). If there is none, until is the last
// stable offset at which the next segment becomes ready.
func (up *uploader) nextSegment(s *state, v *View) (seg tiers.RemoteSegment, until tiers.Offset, ok bool) {
	copied, hole := v.index.Copied(remoteindex.CopyState{
		Truth: v.authority.whole(),
		Log:   v.localLineage, LocalFrom: v.LocalLogStart, LogEnd: v.LogEnd,
	})
	if hole { // local segments after the gap may still lack a copy
		copied = min(copied, s.coveredFrom(v.LocalLogStart))
	}
	segs := localFacts(s.local.Segments())
	facts := plan.CopyFacts{Segments: segs, Copied: copied, LogStart: v.LogStart, LastStable: v.LastStable, Lineage: v.Lineage}
	next, ok := plan.Copy(facts)
	if hole || next.Hole > 0 {
		up.reportGap(s, copied, next)
	}
	if !ok {
		return tiers.RemoteSegment{}, undecided(segs, max(copied, v.LogStart)), false
	}
	next = s.trimUpload(facts, s.skipDamaged(facts, next))
	return tiers.RemoteSegment{
		ID: s.newID(), Partition: s.id.ID, Gen: s.id.Gen, Base: next.Segment.Base, End: next.Segment.Next, Epochs: next.Epochs,
		State: tiers.CopyStarted, MaxTimestamp: next.Segment.MaxTimestamp, CopierEpoch: s.id.Epoch, Copier: s.id.Node, CreatedAt: s.now().UTC(),
	}, 0, true
}

// reportGap logs and counts a gap in the remote log, once (R4).
func (up *uploader) reportGap(s *state, copied tiers.Offset, next plan.CopyNext) {
	if up.gapLogged {
		return
	}
	up.gapLogged = true
	s.metrics.hole()
	v := s.view
	ends := v.LocalLogStart
	if p, ok := v.index.Next(v.RemoteEnd, v.authority.readable()); ok {
		ends = min(ends, p.From)
	}
	s.log.Error("a range of offsets is missing from both the bucket and the local disk; restore the objects, skip the range with `strandline topic reopen --accept-loss`, or delete all records below gap_end with `strandline topic trim`",
		"remote_end", v.RemoteEnd, "gap_end", ends, "uploaded_end", copied, "missing_offsets", next.Hole, "local_log_start", v.LocalLogStart)
}

// undecided returns the end of the first closed segment above at, or noLimit if there is none.
func undecided(segs []plan.LocalSegment, at tiers.Offset) tiers.Offset {
	for _, seg := range segs {
		if seg.Next > at && !seg.Active {
			return seg.Next
		}
	}
	return noLimit
}

// startJob registers the segment in state CopyStarted.
type startJob struct{ attempt }

func (j startJob) point() Point { return j.at("copy.planned") }

func (j startJob) run(ctx context.Context, t tools) outcome {
	return startDone{j.attempt, t.registry.CopyStarted(ctx, j.fence, j.seg)}
}

type startDone struct {
	attempt
	err error
}

func (r startDone) on(s *state) {
	switch {
	case s.offline() != nil:
		s.uploader.endAttempt()
	case tiers.KindOf(r.err) == tiers.StaleFence:
		s.uploader.fail(s, r.seg, r.err)
	case r.err != nil:
		s.todo = append(s.todo, resolveJob{r.attempt, r.err})
	case r.tokens != s.tokens():
		s.uploader.discard(s, r.attempt)
	default:
		s.todo = append(s.todo, uploadJob{r.attempt})
	}
}

// uploadJob uploads the objects and verifies them.
type uploadJob struct{ attempt }

func (j uploadJob) point() Point { return j.at("copy.started") }

type uploadDone struct {
	attempt // with sizes and checksums
	err     error
	damage  []Damage // of the local segment, if that is why the upload failed
}

func (r uploadDone) on(s *state) {
	if r.repair == nil && r.tokens == s.tokens() && (r.err == nil || len(r.damage) > 0) {
		s.damage.setLocal(r.seg.Base, r.seg.End, r.damage)
	}
	switch {
	case s.offline() != nil:
		s.uploader.endAttempt()
	case len(r.damage) > 0 && r.tokens != s.tokens(): // the segment was repaired meanwhile
		s.uploader.discard(s, r.attempt)
	case r.err != nil:
		s.deleter.addLeftover(r.seg)
		s.uploader.fail(s, r.seg, r.err)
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
	return finishDone{j.attempt, t.registry.CopyFinished(ctx, j.fence, j.seg)}
}

type finishDone struct {
	attempt
	err error
}

func (r finishDone) on(s *state) {
	switch {
	case s.offline() != nil:
		s.uploader.endAttempt()
	case tiers.KindOf(r.err) == tiers.StaleFence:
		// The row stays in CopyStarted for the new leader to delete.
		s.uploader.fail(s, r.seg, r.err)
	case r.err != nil:
		s.todo = append(s.todo, resolveJob{r.attempt, r.err})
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
		s.uploader.endAttempt()
		return
	}
	if r.tokens == s.tokens() {
		r.seg.State = tiers.CopyFinished
		s.onCopied(r.seg)
		s.uploader.setRepairResult(nil)
	} else {
		s.reloader.stale = true
	}
	if s.uploader.trouble != nil {
		s.log.Info("segment uploads succeed again", "failures", s.uploader.retry.failures)
	}
	s.uploader.retry = backoff{}
	s.uploader.clearStall(s)
	s.metrics.copied(r.seg.Size, s.now().Sub(r.began))
	s.log.Debug("uploaded segment", "base_offset", r.seg.Base, "end_offset", r.seg.End, "bytes", r.seg.Size, "segment_id", r.seg.ID)
	s.uploader.endAttempt()
	s.evictor.refresh(s) // the uploaded segment may now be evicted
}

// discard abandons an attempt whose tokens are stale, and schedules its objects for deletion.
func (up *uploader) discard(s *state, a attempt) {
	s.log.Info("aborting a segment upload because the local log was truncated or replaced", "base_offset", a.seg.Base, "end_offset", a.seg.End, "segment_id", a.seg.ID)
	s.deleter.addLeftover(a.seg)
	s.reloader.stale = true
	up.endAttempt()
}

// fail ends a failed attempt and backs off. Only the first failure of a series is logged as a
// warning.
func (up *uploader) fail(s *state, seg tiers.RemoteSegment, err error) {
	up.setRepairResult(err)
	up.endAttempt()
	up.retry = up.retry.next(s.now(), s.jitter)
	s.metrics.copyFailed()
	logAt := s.log.Debug
	if up.trouble == nil {
		s.metrics.stalled(1)
		up.trouble = &CopyTrouble{Since: s.now(), Err: err}
		if tiers.KindOf(err) != tiers.StaleFence { // expected when a leader epoch ends
			logAt = s.log.Warn
		}
	}
	logAt("segment upload failed and will be retried",
		"base_offset", seg.Base, "end_offset", seg.End, "segment_id", seg.ID, "failures", up.retry.failures, "err", err)
	up.failWaiters(tiers.E(copyKind(err), "upload", s.place, "segment [%d,%d): %w", seg.Base, seg.End, err))
}

// clearStall resets the failure state after a successful upload, or when no upload is needed.
func (up *uploader) clearStall(s *state) {
	if up.trouble != nil {
		up.trouble = nil
		s.metrics.stalled(-1)
	}
}

// endAttempt releases the current attempt, so that the next one can start.
func (up *uploader) endAttempt() {
	if up.current != nil {
		if r := up.current.repair; r != nil {
			r.done <- r.err
		}
		up.current.files.drop()
		up.current = nil
	}
	up.idle = uploadIdle{}
}
