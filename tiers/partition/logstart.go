package partition

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/upload"
)

// logStartAdvancer raises the log start offset for DeleteRecords (KIP-107) and retention:
//
//	request -> advanceJob (control database and bucket) -> advanceDone (disk, View)
//
// The new offset is durable before it is visible, and visible before any data is deleted (R8). See
// nextJob for the two cases in which the control database alone suffices.
type logStartAdvancer struct {
	oneJob
	target      tiers.Offset  // has no effect at or below the log start
	reason      string        // why target was requested
	ended       chan struct{} // closed when the latest job ends; nil before the first job
	from        tiers.Offset  // the log start when that job began
	waiters     []logStartWaiter
	unconfirmed unconfirmedAdvance
	freed       tiers.Offset // of a trim that did not wait for the bucket, or 0 after an advance that did
	lines       catalog.StartLog
}

func (la *logStartAdvancer) configure(s *state, old Config) {
	if s.config.retentionDiffers(old) {
		la.resetTarget(s)
	}
}

func (la *logStartAdvancer) stop(s *state, err error) {
	la.failWaiters(err)
	la.lines.Flush(s.log)
}

// report logs an advance of the log start, at a limited rate.
func (la *logStartAdvancer) report(s *state, from, to tiers.Offset, reason string) {
	la.lines.Add(s.log, s.now(), from, to, reason)
}

// unconfirmedAdvance is a log start offset that the control database has but the bucket may not. A
// restart would apply it, so this owner must too. Each pass retries it, with backoff.
type unconfirmedAdvance struct {
	to     tiers.Offset // there is no such advance if this is at or below LogStart
	reason string
}

// logStartWaiter waits for the log start to reach a target.
type logStartWaiter struct {
	target     tiers.Offset
	response   chan<- logStartResult // has capacity 1
	unrecorded bool                  // see DeleteRecordsUnrecorded
}

type logStartResult struct {
	start tiers.Offset
	err   error
}

// DeleteRecords advances the log start offset to upTo in every tier, even within a segment.
// tiers.NoOffset means the high watermark. It returns the resulting log start offset, which may
// already be higher. The offset is durable in the control database, the bucket and on disk, and
// visible to readers, before the call returns; data is deleted in the background. An offset above
// the high watermark fails with OffsetOutOfRange (B2). If the log start is already at or above upTo, the call stores
// only one that a rollback has undone, so the bucket may still lack an advance that did not wait for it.
func (o *Owner) DeleteRecords(ctx context.Context, upTo tiers.Offset) (tiers.Offset, error) {
	return o.deleteRecords(ctx, upTo, false)
}

// DeleteRecordsUnrecorded is DeleteRecords for a full bucket: it does not wait until the bucket has the
// new offset. A rebuild before then reports the deleted offsets as missing.
func (o *Owner) DeleteRecordsUnrecorded(ctx context.Context, upTo tiers.Offset) (tiers.Offset, error) {
	start, err := o.deleteRecords(ctx, upTo, true)
	if tiers.KindOf(err) == tiers.RemoteUnavailable { // the failure of an advance that was already running
		return o.deleteRecords(ctx, upTo, true)
	}
	return start, err
}

func (o *Owner) deleteRecords(ctx context.Context, upTo tiers.Offset, unrecorded bool) (tiers.Offset, error) {
	const op = "delete records"
	if err := o.SyncHighWatermark(ctx, op, upTo); err != nil {
		return tiers.NoOffset, err
	}
	response := make(chan logStartResult, 1)
	err := o.do(ctx, op, func(s *state) {
		s.logStart.deleteRecords(s, upTo, response)
		s.logStart.setUnrecorded(response, unrecorded)
	})
	if err != nil {
		return tiers.NoOffset, err
	}
	select {
	case a := <-response:
		if a.err == nil && a.start == o.keptStart {
			a.err = o.storeKeptStart(ctx, upTo, unrecorded)
		}
		return a.start, a.err
	case <-ctx.Done():
		return tiers.NoOffset, tiers.E(tiers.TimedOut, op, o.place, "stopped waiting, but the deletion may still take effect: %w", context.Cause(ctx))
	}
}

func (la *logStartAdvancer) deleteRecords(s *state, upTo tiers.Offset, response chan<- logStartResult) {
	const op = "delete records"
	reject := func(err error) { response <- logStartResult{tiers.NoOffset, err} }
	if err := s.checkLeader(op); err != nil {
		reject(err)
		return
	}
	if s.config.Retention.LegalHold {
		reject(s.heldErr(op))
		return
	}
	m := s.marks()
	if upTo == tiers.NoOffset {
		upTo = m.HighWatermark
	}
	switch {
	case upTo < 0:
		reject(tiers.E(tiers.InvalidRequest, op, s.place, "offset %d is negative", upTo))
	case upTo > m.HighWatermark:
		reject(tiers.E(tiers.OffsetOutOfRange, op, s.place, "offset %d is above the high watermark %d", upTo, m.HighWatermark))
	case upTo <= m.LogStart:
		response <- logStartResult{m.LogStart, nil}
	default:
		la.waiters = append(la.waiters, logStartWaiter{target: upTo, response: response})
		la.request(upTo, catalog.ReasonTrim)
	}
}

// setUnrecorded sets that field of a caller, unless the caller already has its response.
func (la *logStartAdvancer) setUnrecorded(response chan<- logStartResult, unrecorded bool) {
	if i := slices.IndexFunc(la.waiters, func(w logStartWaiter) bool { return w.response == response }); i >= 0 {
		la.waiters[i].unrecorded = unrecorded
	}
}

// heldErr returns the error for a deletion that a legal hold prevents.
func (s *state) heldErr(op string) error {
	return tiers.E(tiers.PolicyViolation, op, s.place, "the topic is on legal hold (strandline.legal.hold): nothing was deleted")
}

// request raises the target log start offset to o.
func (la *logStartAdvancer) request(o tiers.Offset, reason string) {
	if o > la.target {
		la.target, la.reason = o, reason
	}
}

// pending reports whether a requested log start offset has not been reached.
func (la *logStartAdvancer) pending(s *state) bool { return la.target > s.authority().Start }

// moving returns a channel that is closed when the latest advance has ended, or nil if none began.
func (la *logStartAdvancer) moving() <-chan struct{} { return la.ended }

// unconfirmedStart returns the log start offset that the control database has but the bucket may not.
// There is none if the result is at or below LogStart.
func (la *logStartAdvancer) unconfirmedStart(s *state) tiers.Offset {
	return min(la.unconfirmed.to, s.marks().HighWatermark)
}

// freedStart returns the offset of a trim that the bucket may not have recorded yet, or 0.
func (la *logStartAdvancer) freedStart() tiers.Offset { return la.freed }

// retryUnconfirmed requests the unconfirmed log start offset again.
func (la *logStartAdvancer) retryUnconfirmed(s *state) {
	if to := la.unconfirmedStart(s); to > s.authority().Start {
		la.request(to, la.unconfirmed.reason)
	}
}

// confirmLogStart immediately retries an unconfirmed log start offset, even under a legal hold,
// because the deletion preceded the hold.
func (o *Owner) confirmLogStart(ctx context.Context) error {
	const op = "configure"
	response := make(chan logStartResult, 1)
	var to tiers.Offset
	if err := o.do(ctx, op, func(s *state) { to = s.logStart.awaitUnconfirmed(s, response) }); err != nil {
		return err
	}
	var err error
	select {
	case a := <-response:
		err = a.err
	case <-ctx.Done():
		err = tiers.E(tiers.TimedOut, op, o.place, "%w", context.Cause(ctx))
	}
	if err != nil {
		return tiers.E(tiers.KindOf(err), op, o.place,
			"the topic is on legal hold, but the hold does not protect records below offset %d, whose deletion had already started and completes once the bucket is writable: %w", to, err)
	}
	return nil
}

func (la *logStartAdvancer) awaitUnconfirmed(s *state, response chan<- logStartResult) tiers.Offset {
	to := la.unconfirmedStart(s)
	switch err := s.offline(); {
	case to <= s.authority().Start:
		response <- logStartResult{s.authority().Start, nil}
	case err != nil:
		response <- logStartResult{tiers.NoOffset, err}
	default:
		la.waiters = append(la.waiters, logStartWaiter{target: to, response: response})
		la.retryUnconfirmed(s)
	}
	return to
}

// resetTarget discards the target set by retention, and keeps those of DeleteRecords callers.
func (la *logStartAdvancer) resetTarget(s *state) {
	la.target = s.authority().Start
	for _, c := range la.waiters {
		la.request(c.target, catalog.ReasonTrim)
	}
}

// plan responds to waiters whose target is published and starts the next advance.
func (la *logStartAdvancer) plan(s *state) {
	la.lines.Tick(s.log, s.plannedAt)
	la.waiters = slices.DeleteFunc(la.waiters, func(c logStartWaiter) bool {
		if c.target > s.view.LogStart {
			return false
		}
		c.response <- logStartResult{s.view.LogStart, nil}
		return true
	})
	if la.busy || la.target <= s.view.LogStart {
		return
	}
	if s.config.Retention.LegalHold { // the hold was set after the request
		la.applyLegalHold(s)
		if la.target <= s.view.LogStart {
			return
		}
	}
	la.from = s.view.LogStart
	la.busy, la.ended = true, make(chan struct{})
	s.todo = append(s.todo, la.nextJob(s))
}

// nextJob returns the next advance. It does not wait for the bucket if an operator asked for that, or for
// the retention of a partition that has nothing there, because an outage would otherwise fill the disk.
func (la *logStartAdvancer) nextJob(s *state) advanceJob {
	j := advanceJob{tokens: s.tokens(), fence: s.fence(), name: s.id.Name, to: la.target, reason: la.reason}
	if i := slices.IndexFunc(la.waiters, func(w logStartWaiter) bool { return w.unrecorded }); i >= 0 {
		j.to, j.reason, j.unrecorded = la.waiters[i].target, catalog.ReasonTrim, true
	} else if len(la.waiters) == 0 {
		j.unrecorded = s.expiresOnDisk()
	}
	j.producers = s.producersToKeep(j.to)
	j.producers.Briefly = j.unrecorded
	return j
}

// applyLegalHold cancels all requests except for an unconfirmed advance, which preceded the hold.
func (la *logStartAdvancer) applyLegalHold(s *state) {
	to := la.unconfirmedStart(s)
	la.waiters = slices.DeleteFunc(la.waiters, func(c logStartWaiter) bool {
		if c.target <= to {
			return false
		}
		c.response <- logStartResult{tiers.NoOffset, s.heldErr("delete records")}
		return true
	})
	if la.target > to {
		la.target = s.authority().Start
		la.retryUnconfirmed(s)
	}
}

// advanceJob stores the new log start offset in the control database and the bucket.
type advanceJob struct {
	tokens     tokens
	fence      Fence
	name       tiers.TopicPartition
	to         tiers.Offset
	reason     string
	producers  upload.Producers
	unrecorded bool // the bucket gets the offset later
}

// logStartStore is a Registry that can raise a log start without waiting for the bucket.
type logStartStore interface {
	StoreLogStart(ctx context.Context, f Fence, o tiers.Offset) error
}

// raiseLogStart is Registry.RaiseLogStart, which does not wait for the bucket if unrecorded is set.
func raiseLogStart(ctx context.Context, r Registry, f Fence, to tiers.Offset, unrecorded bool) error {
	if store, ok := r.(logStartStore); ok && unrecorded {
		return store.StoreLogStart(ctx, f, to)
	}
	return r.RaiseLogStart(ctx, f, to)
}

func (j advanceJob) point() Point {
	if j.unrecorded { // it must not queue behind the advances that wait for the bucket
		return pointAt("start.store", j.name, j.to)
	}
	return pointAt("start.raise", j.name, j.to)
}

func (j advanceJob) run(ctx context.Context, t tools) outcome {
	if j.offered(t.owner) {
		if err := j.prepare(ctx, t.owner); err != nil {
			return advanceDone{j, err}
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, keptAdvanceLimit)
		defer cancel()
	}
	if err := j.keep(ctx, t.owner); err != nil {
		return advanceDone{j, err}
	}
	r := advanceDone{j, raiseLogStart(ctx, t.rows, j.fence, j.to, j.unrecorded)}
	if r.err == nil {
		if err := j.producers.Store(ctx, t.cache); err != nil { // it must not keep retention from freeing space
			t.owner.deps.Log.Warn("failed to save the producer state to the bucket; if the node is rebuilt from the bucket, a producer's retry may be appended twice", "err", err)
		}
	}
	return r
}

type advanceDone struct {
	advanceJob
	err error
}

// inControlPlane reports whether the control database has the new log start offset. That is also the
// case if Registry.RaiseLogStart failed with RemoteUnavailable.
func (r advanceDone) inControlPlane() bool {
	return r.err == nil || tiers.KindOf(r.err) == tiers.RemoteUnavailable && !errors.Is(r.err, errNotKept)
}

// on applies the new, now durable, log start offset to the local log.
func (r advanceDone) on(s *state) {
	s.logStart.busy = false
	close(s.logStart.ended)
	if r.inControlPlane() && r.to > s.logStart.unconfirmed.to {
		s.logStart.unconfirmed = unconfirmedAdvance{r.to, r.reason}
	}
	switch {
	case s.offline() != nil:
		s.logStart.fail(s, s.offline())
	case r.err != nil:
		s.logStart.fail(s, tiers.E(fault.WriteKind(r.err), "advance log start offset", s.place, "%w", r.err))
	case !s.sealed() && r.tokens != s.tokens(): // a rebuild of a sealed log keeps all offsets
		s.logStart.fail(s, tiers.E(tiers.NotLeader, "advance log start offset", s.place, "the log was truncated or replaced while its start offset was moving to %d: try again", r.to))
	default:
		switch {
		case !r.unrecorded:
			s.logStart.freed = 0
		case r.reason == catalog.ReasonTrim:
			s.logStart.freed = r.to
		case s.tiered():
			s.log.Warn("deleting expired records that could not be uploaded; they cannot be restored", "end_offset", r.to)
		}
		s.raiseCrossTierStart(r.to)
		if err := s.local.RaiseLogStart(min(r.to, s.local.LogEnd())); err != nil {
			s.logStart.fail(s, s.diskFailed("advance log start offset", err))
			return
		}
		s.logStart.report(s, s.logStart.from, r.to, r.reason)
		s.uploader.forgetGap() // the gap may now be below the log start
		s.catalog.RecordAdvance(r.to, r.reason)
		s.retention.clearFailures(s)
		s.evictor.refresh(s)
	}
}

// failWaiters returns err to the callers that wait for the log start.
func (la *logStartAdvancer) failWaiters(err error) {
	for _, c := range la.waiters {
		c.response <- logStartResult{tiers.NoOffset, err}
	}
	la.waiters = nil
}

// fail fails all waiters. Nothing was deleted; retention retries with backoff, including any
// unconfirmed advance.
func (la *logStartAdvancer) fail(s *state, err error) {
	la.failWaiters(err)
	la.target = s.authority().Start
	s.retention.fail(s, err)
}
