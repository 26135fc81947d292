package partition

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// logCleaner schedules compaction passes. A tiered partition is compacted by its leader, and only
// as far as it is uploaded, so the bucket alone always has the survivor of every key. Each replica
// of an untiered partition compacts its own log, and the leader removes deleted keys from all of them.
type logCleaner struct {
	deps       CleanerDeps
	checkAt    time.Time
	retry      jobs.Backoff
	checkpoint *cleaner.Checkpoint // nil until it is loaded
	loadedFor  tokens
	generation int64 // of this owner's last rewrite
	last       CompactionResult
	queried    bool // the followers have no unfinished erasure of an earlier leader

	policySince time.Time    // when the policy last changed; zero if it has not since the partition opened
	publishedAt time.Time    // the start of the last pass that called CleanerDeps.Publish
	proposedEnd tiers.Offset // of the segments that the retention policy wants compacted

	keptNewestAt tiers.Offset // the log end at which a pass kept a record for being the newest, or 0

	erases          []*eraseCall              // they precede other passes
	reloads         []chan<- error            // callers of ReloadSegments
	waiting, served []chan<- CompactionResult // callers of Compact, for the next and the current pass
	running         *cleaner.Progress         // nil between passes
	cancel          context.CancelFunc        // of the pass, once it has a worker
	cancelErasure   context.CancelCauseFunc   // ends the pass's wait for followers; may be nil
	committing      chan struct{}             // non-nil during a remote replacement; closed after it
	awaitsReload    chan<- error              // the pass, while it waits for the catalog; has capacity 1
}

func (*logCleaner) jobBudget() int { return 1 }

func (cl *logCleaner) prepare(s *state, d Deps) {
	if cl.deps = d.Cleaner; s.config.Compaction.On {
		cl.scheduleCheck(s)
	}
}

// failure returns why the last pass failed, or nil.
func (cl *logCleaner) failure() error { return cl.last.Err }

// propose asks for a pass over the segments below end, regardless of the dirty ratio.
func (cl *logCleaner) propose(end tiers.Offset) { cl.proposedEnd = end }

// replacing returns a channel that is closed when the last remote replacement has ended, or nil.
func (cl *logCleaner) replacing() <-chan struct{} { return cl.committing }

func (cl *logCleaner) nextDeadline(s *state) time.Time {
	if !cl.enabled(s) {
		return time.Time{}
	}
	return s.retryDeadline(cl.checkAt)
}

func (cl *logCleaner) reloaded(_ *state, err error) {
	if cl.awaitsReload != nil {
		cl.awaitsReload <- err
		cl.awaitsReload = nil
	}
	if notifyAll(&cl.reloads, err); err != nil {
		cl.failWaiting(err)
	}
}

// failWaiting fails the callers whose pass has not begun.
func (cl *logCleaner) failWaiting(err error) {
	notifyAll(&cl.waiting, CompactionResult{Err: err})
	for _, call := range cl.erases {
		call.result <- CompactionResult{Err: err}
	}
	cl.erases = nil
}

// enabled reports whether periodic checks run. Outdated segments can outlast cleanup.policy=compact.
func (*logCleaner) enabled(s *state) bool {
	return s.config.Compaction.On || s.view.log.OutdatedEnd > 0
}

// tick closes an active segment that would otherwise keep erased records on an idle replica, because
// it is outdated or holds up an erasure. A leader's manual roll does not reach its followers.
func (*logCleaner) tick(s *state, _ time.Time) {
	if end := max(s.view.log.OutdatedEnd, s.rankedErasureStart()); end > 0 && s.local.Active().Base < end && end <= s.local.LogEnd() {
		_ = s.onRoll() // errors are already logged; the next check retries
	}
}

func (cl *logCleaner) configure(s *state, old Config) {
	if s.config.Compaction.Policy != old.Compaction.Policy {
		cl.policySince = s.now()
	}
	if s.config.compactionDiffers(old) {
		cl.retry = jobs.Backoff{}
		cl.interrupt()
		cl.setLast(s, CompactionResult{})
	}
}

func (cl *logCleaner) probationEnd(s *state) time.Time {
	if s.config.Compaction.Policy == (Policy{}) {
		return time.Time{}
	}
	return cmp.Or(cl.policySince, s.opened).Add(s.config.Compaction.Probation)
}

// compactionDiffers reports whether a pass planned under old is invalid under c.
func (c Config) compactionDiffers(old Config) bool {
	return c.Compaction != old.Compaction || c.Remote != old.Remote ||
		c.Retention.CopyPaused != old.Retention.CopyPaused || c.Retention.LegalHold != old.Retention.LegalHold
}

func (cl *logCleaner) interrupt() {
	if cl.cancel != nil {
		cl.cancel()
	}
}

func (cl *logCleaner) stop(s *state, err error) {
	cl.interrupt()
	cl.failWaiting(err)
	notifyAll(&cl.reloads, err)
	notifyAll(&cl.served, CompactionResult{Err: err})
	cl.setLast(s, CompactionResult{})
}

// notifyAll sends a result to the waiters, whose channels have room for it, and forgets them.
func notifyAll[T any](waiters *[]chan<- T, result T) {
	for _, w := range *waiters {
		w <- result
	}
	*waiters = nil
}

func (cl *logCleaner) setLast(s *state, r CompactionResult) {
	s.metrics.CompactionFailing.Add(count(r.Err != nil) - count(cl.last.Err != nil))
	cl.last = r
}

func (cl *logCleaner) request(s *state, result chan<- CompactionResult) {
	if err := cl.blocked(s); err != nil {
		result <- CompactionResult{Err: err}
		return
	}
	cl.waiting = append(cl.waiting, result)
}

// blocked returns why the partition cannot be compacted now.
func (cl *logCleaner) blocked(s *state) error {
	switch c := s.config.Compaction; {
	case s.checkOpen() != nil:
	case !c.On:
		return tiers.E(tiers.InvalidConfig, "compact", s.place, "cleanup.policy does not include compact")
	case c.Uncompacted && s.untieredReplica():
		return cleaner.ErrUntiered(s.place, "apply a policy to uncompacted records")
	}
	return cl.obstacle(s, "compact")
}

// untieredReplica reports whether each of several replicas would have to rewrite its own log.
func (s *state) untieredReplica() bool { return !s.config.Remote && !s.id.alone() }

// obstacle returns why no segment can be rewritten now, regardless of cleanup.policy.
func (cl *logCleaner) obstacle(s *state, op string) error {
	switch {
	case s.checkOpen() != nil:
		return s.checkOpen()
	case s.config.Retention.LegalHold:
		return tiers.E(tiers.PolicyViolation, op, s.place, "the topic is on legal hold (strandline.legal.hold)")
	case s.catalog.Invalid() != nil:
		return s.catalog.Invalid()
	case s.tiered() && cl.deps.Rewrites == nil:
		return tiers.E(tiers.InvalidConfig, op, s.place, "segments in the bucket cannot be compacted because the control database does not support replacing them")
	case s.id.Seal.Phase == seal.Phase1: // followers may still be fetching the classic records
		return tiers.E(tiers.OffsetNotAvailable, op, s.place, "the switch to object-first storage must complete first")
	case s.tiered():
		return s.checkLeader(op)
	case s.index().Rows() > 0 && s.config.deletesRemote():
		return tiers.E(tiers.InvalidConfig, op, s.place, "remote storage is being disabled, and compaction resumes once the remote segments are deleted: %s",
			cmp.Or(s.disabler.waitingFor(), "try again later, and see the log if this persists"))
	case s.index().Rows() > 0 || s.uploader.currentBase() != tiers.NoOffset:
		return tiers.E(tiers.InvalidConfig, op, s.place, "the partition has remote segments but uploads are off; set remote.storage.enable=true and remote.log.copy.disable=false")
	}
	return nil
}

func (cl *logCleaner) plan(s *state) {
	now := s.plannedAt
	if cl.cancelErasure != nil && !s.canErase() {
		cl.cancelErasure(errLeftISR)
	}
	if cl.running == nil && s.catalog.Settled() && len(cl.erases) > 0 {
		cl.start(s, cl.erases[0])
		cl.erases = cl.erases[1:]
	}
	if cl.running != nil || !s.catalog.Settled() || len(cl.waiting) == 0 && (!cl.enabled(s) || now.Before(cl.checkAt)) {
		return
	}
	cl.scheduleCheck(s)
	s.evictOutdated()
	if err := cl.blocked(s); err != nil {
		notifyAll(&cl.waiting, CompactionResult{Err: err})
		return
	}
	if len(cl.waiting) > 0 || cl.retry.Due(now) && cl.needsPass(s, now) {
		cl.start(s, nil)
	}
}

func (cl *logCleaner) start(s *state, erase *eraseCall) {
	cl.running = &cleaner.Progress{}
	cl.running.Phase.Store("queued")
	s.todo = append(s.todo, cleanJob{s.id.Name, cl.running, erase})
}

func (cl *logCleaner) scheduleCheck(s *state) {
	cl.checkAt = s.now().Add(s.jitter(cmp.Or(cl.deps.CheckInterval, DefaultCleanerInterval)))
}

func (cl *logCleaner) needsPass(s *state, now time.Time) bool {
	if s.pendingErasure() != nil && s.canErase() || cl.keptNewestAt > 0 && cl.keptNewestAt < s.view.LastStable {
		return true
	}
	c, overdue := s.config.Compaction, int64(math.MinInt64)
	if c.MaxLag > 0 { // a segment's first record can be segment.ms older than its newest
		overdue = now.UnixMilli() - max(c.MaxLag-s.config.Local.SegmentAge, 0).Milliseconds()
	}
	var segs []cleaner.Segment
	for _, u := range s.aged(s.closedUnits(s.rewritableEnd(), false), now) {
		segs = append(segs, u.Segment)
	}
	progress := cl.progress(s)
	if progress.FirstDirty < cl.proposedEnd {
		c.MinDirtyRatio = 0
	}
	return progress.NeedsPass(segs, now.UnixMilli(), overdue, c.MinDirtyRatio)
}

// progress returns the checkpoint, reset to the log start if it does not apply to the current log.
func (cl *logCleaner) progress(s *state) cleaner.Checkpoint {
	if cl.checkpoint == nil || cl.loadedFor != s.tokens() {
		cl.checkpoint, cl.loadedFor = &cleaner.Checkpoint{}, s.tokens()
		// Another leader may have uploaded uncompacted records below a replica's checkpoint.
		if stored, ok := cleaner.DecodeCheckpoint(s.local.CleanerCheckpoint()); ok && (s.id.alone() || !s.tiered()) {
			cl.checkpoint = &stored
		}
	}
	c, a, out := s.config.Compaction, s.authority(), *cl.checkpoint
	rules := xxhash.Sum64(fmt.Appendf(nil, "%t %t %q %q %q", s.tiered(), c.ByTimestamp, c.ByHeader, c.Policy, c.Shadow))
	if c.Uncompacted {
		rules = ^rules
	}
	if out.Rules != rules || out.FirstDirty > a.End {
		out = cleaner.Checkpoint{Due: cleaner.Never, Rules: rules}
	}
	out.FirstDirty = max(out.FirstDirty, a.Start)
	return out
}

func (cl *logCleaner) status(s *state) CompactionStatus {
	out := CompactionStatus{Blocked: cl.blocked(s), Phase: "idle", FirstDirty: cl.progress(s).FirstDirty, Last: cl.last}
	if end := cl.probationEnd(s); s.now().Before(end) {
		out.ProbationEnd = end
	}
	if cl.running != nil {
		out.Phase, _ = cl.running.Phase.Load().(string)
		out.BytesRead = cl.running.BytesRead.Load()
	}
	return out
}

// cleanJob runs a pass. It is one job rather than a chain, because the worker that it occupies is
// what limits the node to one key map. It changes the state only through cleanPass.callLoop.
type cleanJob struct {
	name     tiers.TopicPartition
	progress *cleaner.Progress
	erase    *eraseCall // nil for a compaction pass
}

func (j cleanJob) point() Point { return pointAt("clean.pass", j.name, tiers.NoOffset) }

func (j cleanJob) run(ctx context.Context, t tools) outcome {
	p := newCleanPass(t.owner, j.progress)
	p.Result.Err = p.exclusively(ctx, func(ctx context.Context, cancel context.CancelFunc) error {
		if j.erase != nil {
			return p.eraseKeys(ctx, cancel, j.erase.Erased)
		}
		return p.compact(ctx, cancel)
	})
	return cleanDone{p, j.erase}
}

type cleanDone struct {
	*cleanPass
	erase *eraseCall
}

func (r cleanDone) on(s *state) {
	cl := &s.cleaner
	cl.running, cl.cancel, cl.cancelErasure, cl.committing = nil, nil, nil, nil
	s.catalog.Unknown(catalog.Cleaner) // a rewrite was started and is not in the index
	if r.erase != nil {
		r.erase.result <- r.Result
	}
	if s.offline() != nil || r.erase != nil {
		return
	}
	if !r.Result.Probation {
		countPass(s.metrics, r.Result)
	}
	interrupted := r.Result.Err != nil && (r.invalid(s) != nil || s.authority().Start != r.start || r.cancelled)
	if interrupted { // not a failure: the next pass sees the new log and settings
		cl.waiting, cl.served = append(cl.waiting, cl.served...), nil
		r.Result.Err = nil
	}
	// A follower's pass repeats the leader's decisions, so only its failures are worth a journal entry.
	if c := r.config.Compaction; c.hasPolicy() && cl.deps.Policies != nil && (r.Result.End > 0 && s.id.Leads() || r.Result.Err != nil) {
		cl.deps.Policies.NoteCompaction(s.id.Name, c, r.Result)
	}
	switch {
	case interrupted:
		return
	case r.Result.Err != nil:
		// A retry reads the log again, so the delay grows to about an hour by default.
		cl.retry.At = s.now().Add(cmp.Or(cl.deps.CheckInterval, DefaultCleanerInterval) << min(cl.retry.Failures, 8))
		cl.retry.Failures++
		s.log.Warn("compaction failed", "failures", cl.retry.Failures, "retry_at", cl.retry.At.UTC().Format(time.RFC3339), "err", r.Result.Err)
	case r.Result.Probation:
		if r.invalid(s) != nil {
			return
		}
		cl.retry = jobs.Backoff{At: cl.probationEnd(s)}
		s.log.Info("compaction postponed until the trial period of the policy ends, because the policy would drop or replace live records (strandline.compaction.policy.probation.ms)",
			"would_drop", r.Result.PolicyDropped, "would_replace", r.Result.PolicyReplaced, "until", cl.retry.At)
	default:
		cl.retry = jobs.Backoff{}
		s.log.Debug("compaction finished", "end_offset", r.Result.End, "segments", r.Result.Replaced, "bytes_before", r.Result.BytesBefore, "bytes_after", r.Result.BytesAfter)
	}
	cl.setLast(s, r.Result)
	notifyAll(&cl.served, r.Result)
}

func (c Compaction) hasPolicy() bool { return c.Policy != Policy{} || c.Shadow != Policy{} }
