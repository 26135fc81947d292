package partition

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/internal/wallclock"
	"github.com/strandline-io/strandline/tiers/plan"
)

// Future is a segment with a record that is dated in the future.
type Future = plan.Future

// retainEvery is Kafka's log.retention.check.interval.ms.
const retainEvery = 5 * time.Minute

// retentionEnforcer runs periodic retention passes (R6-R10, R13). A pass deletes nothing
// itself: it gives targets to localEvictor and logStartAdvancer. remoteDeleter deletes remote
// segments once the published log start has passed them.
type retentionEnforcer struct {
	every          time.Duration
	at             time.Time // of the next pass; zero means immediately
	clock          wallclock.Clock
	rolled         bool           // the last pass rolled the active segment, so the next one does not
	failures       int            // consecutive
	queryingGroups bool           // the offsets of protected groups are being read
	waiters        []chan<- error // callers of Retain; each channel has capacity 1
	held           *plan.Future   // the segment kept by a future timestamp, as last logged, or nil
	dated          tiers.Offset   // expiry by file time has been logged up to this offset
}

func (*retentionEnforcer) jobBudget() int { return 1 }

func (re *retentionEnforcer) prepare(s *state, d Deps) {
	re.every, re.clock.Trusted = cmp.Or(max(d.RetainEvery, 0), retainEvery), s.opened
	re.at = s.opened.Add(s.jitter(re.passInterval(s))) // spreads the passes of a node's partitions
}

// interval returns the longest time between two passes.
func (re *retentionEnforcer) interval() time.Duration { return re.every }

func (re *retentionEnforcer) nextDeadline(*state) time.Time { return overdueIfZero(re.at) }

func (re *retentionEnforcer) configure(s *state, old Config) {
	if s.config.retentionDiffers(old) {
		re.at = time.Time{}
	}
}

func (re *retentionEnforcer) stop(s *state, err error) {
	re.notifyWaiters(err)
	if s.ended != nil {
		re.reportHeld(s, nil)
	}
}

// reloaded repeats the pass for the callers of Retain, because its limits were suspended.
func (re *retentionEnforcer) reloaded(s *state, err error) {
	if err != nil {
		re.notifyWaiters(tiers.E(fault.WriteKind(err), "apply retention", s.place, "remote segment metadata is unavailable: %w", err))
	} else if len(re.waiters) > 0 {
		re.startPass(s)
	}
}

// heldAbove returns the segment above start that only a future timestamp keeps, or nil.
func (re *retentionEnforcer) heldAbove(start tiers.Offset) *plan.Future {
	if re.held != nil && re.held.Next > start {
		return re.held
	}
	return nil
}

// scheduleBy ensures that the next pass starts no later than at.
func (re *retentionEnforcer) scheduleBy(at time.Time) {
	if at.Before(re.at) {
		re.at = at
	}
}

// Retain runs retention until everything expired at the time of the call is deleted from both
// tiers, except objects waiting for Retention.Delay, or until the first error. It rolls the
// active segment and waits for uploads as needed.
func (o *Owner) Retain(ctx context.Context) error {
	_ = o.awaitConsolidated(ctx, "apply retention") // retention must also run while a full disk blocks consolidation
	// The worst case needs four rounds: upload the closed segments, roll, upload again and delete.
	// The limit matters for a busy log with very short retention, which always has more to do.
	for range 4 {
		if err := o.retainOnce(ctx); err != nil {
			return err
		}
		var due bool
		if err := o.do(ctx, "apply retention", func(s *state) { due = s.retention.dueOnceCopied(s) }); err != nil || !due {
			return err
		}
		if err := o.CopyAll(ctx); err != nil {
			return tiers.E(fault.WriteKind(err), "apply retention", o.place, "expired segments must be uploaded first: %w", err)
		}
	}
	return nil
}

// retainOnce runs a pass and waits for the follow-up passes.
func (o *Owner) retainOnce(ctx context.Context) error {
	const after = "; retention continues in the background"
	return o.await(ctx, "apply retention", after, func(s *state, response chan<- error) {
		s.retention.addWaiter(s, response)
	})
}

// dueOnceCopied reports whether a pass has work to do now or after the closed segments are
// uploaded. It returns false if an open transaction blocks those uploads.
func (re *retentionEnforcer) dueOnceCopied(s *state) bool {
	if s.offline() != nil || !s.catalog.Complete() || !s.tiered() {
		return false
	}
	f := re.facts(s, s.rowList())
	active := f.Total.Local[len(f.Total.Local)-1]
	return active.Base <= s.view.LastStable && plan.DueOnceCopied(f, s.ageTime(s.now()))
}

func (re *retentionEnforcer) addWaiter(s *state, response chan<- error) {
	if err := s.checkLeader("apply retention"); err != nil {
		response <- err
		return
	}
	re.waiters = append(re.waiters, response)
	s.catalog.RetryNow()
	s.uploader.retryNow()
	s.policy.retryNow(s.now())
	re.startPass(s)
}

// tick starts a pass if one is due.
func (re *retentionEnforcer) tick(s *state, now time.Time) {
	if !now.Before(re.at) {
		re.startPass(s)
	}
}

// limits returns the effective total and local limits. A policy replaces them. While it fails, a follower
// uses its local limits, and a leader with a full disk evicts all uploaded segments. Age limits are
// suspended after a clock jump.
func (re *retentionEnforcer) limits(s *state) (total, onDisk plan.Limits) {
	r := s.config.Retention
	total, onDisk = r.limits()
	switch {
	case !r.On || r.Policy == (Policy{}):
	case s.policy.failsOnFollower():
		onDisk = r.Local
	case s.policy.failure() != nil && s.full() != nil:
		onDisk.Bytes = 0
	}
	if !re.clock.Jumped.IsZero() {
		total.Age, onDisk.Age = plan.Forever, plan.Forever
	}
	return total, onDisk
}

// limits returns the limits of built-in retention, which a policy replaces.
func (r Retention) limits() (total, onDisk plan.Limits) {
	none := plan.Limits{Bytes: plan.Forever, Age: plan.Forever}
	switch {
	case !r.On || r.Policy != (Policy{}):
		return none, none
	case r.LegalHold:
		return none, r.Local
	}
	return r.Total, r.Local
}

// passInterval returns the time between two retention passes.
func (re *retentionEnforcer) passInterval(s *state) time.Duration {
	if s.config.Importing && !s.id.Leads() {
		return min(re.every, importEvictEvery)
	}
	return re.every
}

// startPass starts a retention pass.
func (re *retentionEnforcer) startPass(s *state) {
	if s.closing || s.offline() != nil {
		return
	}
	now := s.now()
	re.at = now.Add(s.jitter(re.passInterval(s)))
	if !s.manages() { // only the leader moves the log start; uploaded segments are still evicted
		if s.bucket {
			s.catalog.Invalidate()
		}
		// No write may come to close a follower's segment, so its expired records would stay indefinitely.
		if active := s.local.Active(); !s.id.Leads() && active.Base < min(s.authority().Start, active.Next) {
			_ = s.onRoll() // the error is already logged, and the next pass retries
		}
		s.evictor.refresh(s)
		s.policy.follow(s, now)
		return
	}
	if s.config.Retention.Groups != "" {
		re.queryGroups(s)
		return
	}
	re.decide(s, now, plugins.Unprotected)
}

// decide plans a pass and passes its targets to the other activities. No segment that ends above
// protected expires.
func (re *retentionEnforcer) decide(s *state, now time.Time, protected tiers.Offset) {
	re.checkClock(s, now)
	var p plan.Pass
	failed, aged := re.failures, s.ageTime(now)
	if re.withinLimits(s, aged) {
		p = re.localPass(s, now)
	} else {
		f := re.facts(s, s.rowList())
		f.Copied = f.Copied && !s.expiresOnDisk()
		p = plan.Retention(f, aged)
		if f.Copied { // eviction deletes no records, so a store whose clock is behind must not delay it
			onDisk := re.localPass(s, now)
			p.DropBefore, p.Roll = onDisk.DropBefore, onDisk.Roll
		}
		p.Protect(f, protected)
	}
	if p.ByAge {
		p.LogStart = max(s.authority().Start, s.timestamps.expirable(s, now, p.LogStart, s.config.Retention.Total.Age))
	}
	re.reportHeld(s, p.Held)
	re.reportFutureDated(s, p.Dated)
	s.evictor.evictTo(s, p.DropBefore)
	re.rolled = p.Roll && !re.rolled && s.onRoll() == nil // errors are already logged; a later pass retries
	if re.rolled {
		re.at = now // the closed segment may have expired too
	}
	reason := catalog.ReasonSize
	if p.ByAge {
		reason = catalog.ReasonAge
	}
	if onDisk := s.local.LocalLogStart(); onDisk > p.LogStart && s.disabler.dropsRemoteOnly(s) {
		p.LogStart, reason = onDisk, catalog.ReasonDisable
	}
	s.logStart.retryUnconfirmed(s)
	s.logStart.request(p.LogStart, reason)
	s.policy.evaluate(s, now, protected)
	if !s.logStart.pending(s) && !s.evictor.pending(s) && re.failures == failed {
		re.clearFailures(s)
	}
}

// expiresOnDisk reports whether retention must not wait for the bucket, because the partition has nothing
// there and cannot upload. An outage would otherwise fill the disk with expired records.
func (s *state) expiresOnDisk() bool {
	segments, _ := s.index().Readable()
	return s.bucket && !s.sealed() && s.catalog.Complete() && segments == 0 && (!s.tiered() || s.uploader.stuck(s.now()))
}

// clearFailures resets the count of consecutive failures.
func (re *retentionEnforcer) clearFailures(s *state) {
	if re.failures > 0 {
		s.log.Info("retention recovered", "failures", re.failures)
	}
	re.failures = 0
}

// localPass plans only local retention, which needs no rows.
func (re *retentionEnforcer) localPass(s *state, now time.Time) plan.Pass {
	f := re.facts(s, nil)
	f.Total.Suspended = true
	return plan.Retention(f, now)
}

// withinLimits reports whether the total limits certainly delete nothing. This common case avoids a
// scan of all rows.
func (re *retentionEnforcer) withinLimits(s *state, now time.Time) bool {
	total, _ := re.limits(s)
	if total.Bytes >= 0 {
		_, bytes := s.index().Readable()
		for _, seg := range s.local.Segments() {
			bytes += seg.Size
		}
		if bytes > total.Bytes {
			return false
		}
	}
	if total.Age < 0 {
		return true
	}
	a := s.authority()
	for row := range s.index().All() {
		if row.State == tiers.CopyFinished && remoteindex.Within(row, a.Lineage, a.Start, a.End) {
			return total.Young(row, now) // the oldest
		}
	}
	return false
}

func (s *state) rowList() []tiers.RemoteSegment {
	return slices.AppendSeq(make([]tiers.RemoteSegment, 0, s.index().Rows()), s.index().All())
}

// facts returns the current input of a pass, which may be newer than the last View.
func (re *retentionEnforcer) facts(s *state, rows []tiers.RemoteSegment) plan.PassFacts {
	m, a := s.marks(), s.authority()
	total, onDisk := re.limits(s)
	return s.timestamps.Correct(plan.PassFacts{
		Total: plan.TotalFacts{
			Rows: rows, Local: view.LocalFacts(s.local.Segments()), Lineage: a.Lineage,
			Floor: a.Start, LogEnd: a.End, Copying: s.uploader.currentBase(), Limits: total, Suspended: !s.catalog.Complete(),
			Switched: a.Sealed,
		},
		HighWatermark: m.LastStable, // the records of an open transaction do not expire
		RemoteEnd:     s.evictableEnd(m), Copied: s.tiered(), Local: onDisk,
	})
}

// reportHeld logs a segment that only a future timestamp keeps from expiring.
func (re *retentionEnforcer) reportHeld(s *state, seg *plan.Future) {
	was := re.held
	if seg == was || seg != nil && was != nil && *seg == *was {
		return
	}
	if seg != nil {
		s.log.Warn("a record with a future timestamp blocks the deletion of segments older than retention.ms; retention.bytes still applies, and `strandline topic trim` deletes them",
			"base_offset", seg.Base, "end_offset", seg.Next, "max_timestamp", time.UnixMilli(seg.MaxTimestamp).UTC())
	}
	s.metrics.HeldByFuture.Add(count(seg != nil) - count(was != nil))
	re.held = seg
}

// reportFutureDated logs, once each, segments deleted by file modification time because of a
// future timestamp.
func (re *retentionEnforcer) reportFutureDated(s *state, segs []plan.Future) {
	for _, seg := range segs {
		if seg.Next <= re.dated {
			continue
		}
		re.dated = seg.Next
		s.metrics.FutureSegments.Inc()
		s.log.Warn("deleting a segment despite a record with a future timestamp, because the segment's last append is older than retention.ms",
			"base_offset", seg.Base, "end_offset", seg.Next, "max_timestamp", time.UnixMilli(seg.MaxTimestamp).UTC())
	}
}

func count(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// fail schedules a retry of the pass with exponential backoff, and fails the waiters.
func (re *retentionEnforcer) fail(s *state, err error) {
	logAt := s.log.Debug
	if re.failures == 0 {
		logAt = s.log.Warn
	}
	logAt("retention failed and will be retried", "failures", re.failures+1, "err", err)
	next := jobs.Backoff{Failures: re.failures}.Next(s.now(), s.jitter)
	re.failures, re.at = next.Failures, next.At
	s.metrics.RetentionFailures.Inc()
	re.notifyWaiters(err)
}

// plan completes Retain calls once no work remains. Invalid rows fail them until an operator
// repairs the rows.
func (re *retentionEnforcer) plan(s *state) {
	if s.catalog.Invalid() != nil && s.catalog.Settled() {
		re.notifyWaiters(s.catalog.Invalid())
	}
	if len(re.waiters) == 0 || re.queryingGroups || s.policy.running() || s.logStart.running() || s.logStart.pending(s) || !s.catalog.Complete() || !s.deleter.idle(s.plannedAt) || s.disabler.running() || s.evictor.running() || !s.plannedAt.Before(re.at) {
		return
	}
	if !s.timestamps.running() {
		re.notifyWaiters(nil)
	}
}

// notifyWaiters returns err to all callers of Retain.
func (re *retentionEnforcer) notifyWaiters(err error) {
	for _, w := range re.waiters {
		w <- err
	}
	re.waiters = nil
}
