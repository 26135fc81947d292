package partition

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
)

// logCleaner schedules compaction passes. A tiered partition is compacted by its leader, and only
// as far as it is uploaded, so the bucket alone always has the survivor of every key. Each replica
// of an untiered partition compacts its own log, and the leader removes deleted keys from all of them.
type logCleaner struct {
	deps       CleanerDeps
	checkAt    time.Time
	retry      backoff
	checkpoint *cleaner.Checkpoint // nil until it is loaded
	loadedFor  tokens
	generation int64 // of this owner's last rewrite
	last       CompactionResult
	erasures   erasureState
	queried    bool // the followers have no unfinished erasure of an earlier leader

	policySince time.Time    // when the policy last changed; zero if it has not since the partition opened
	publishedAt time.Time    // the start of the last pass that called CleanerDeps.Publish
	proposedEnd tiers.Offset // of the segments that the retention policy wants compacted

	waiting, served []chan<- CompactionResult // callers of Compact, for the next and the current pass
	running         *cleanProgress            // nil between passes
	cancel          context.CancelFunc        // of the pass, once it has a worker
	cancelErasure   context.CancelCauseFunc   // ends the pass's wait for followers; may be nil
	committing      chan struct{}             // non-nil during a remote replacement; closed after it

	unresolved bool // the registry may hold an unfinished rewrite
	aborting   bool
	abortRetry backoff
}

// cleanProgress is written by the pass and read by the loop.
type cleanProgress struct {
	phase     atomic.Value // string
	bytesRead atomic.Int64
}

func (*logCleaner) jobBudget() int { return 1 }

func (cl *logCleaner) nextDeadline(s *state) time.Time {
	switch {
	case cl.unresolved:
		return s.retryDeadline(cl.abortRetry.at)
	case cl.enabled(s):
		return s.retryDeadline(cl.checkAt)
	}
	return time.Time{}
}

// enabled reports whether periodic checks run. Outdated segments can outlast cleanup.policy=compact.
func (*logCleaner) enabled(s *state) bool { return s.config.Compaction.On || s.view.outdatedEnd > 0 }

// tick closes an active segment that would otherwise keep erased records on an idle replica, because
// it is outdated or holds up an erasure. A leader's manual roll does not reach its followers.
func (*logCleaner) tick(s *state, _ time.Time) {
	if end := max(s.view.outdatedEnd, s.rankedErasureStart()); end > 0 && s.local.Active().Base < end && end <= s.local.LogEnd() {
		_ = s.onRoll() // errors are already logged; the next check retries
	}
}

func (cl *logCleaner) configure(s *state, old Config) {
	if s.config.Compaction.Policy != old.Compaction.Policy {
		cl.policySince = s.now()
	}
	if s.config.compactionDiffers(old) {
		cl.retry = backoff{}
		cl.interrupt()
		cl.setLast(s, CompactionResult{})
	}
}

func (cl *logCleaner) probationEnd(s *state) time.Time {
	if s.config.Compaction.Policy == (Policy{}) {
		return time.Time{}
	}
	return cmp.Or(cl.policySince, s.policy.since).Add(s.config.Compaction.Probation)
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
	notifyCompaction(&cl.waiting, CompactionResult{Err: err})
	notifyCompaction(&cl.served, CompactionResult{Err: err})
	cl.setLast(s, CompactionResult{})
}

func notifyCompaction(waiters *[]chan<- CompactionResult, r CompactionResult) {
	for _, w := range *waiters {
		w <- r
	}
	*waiters = nil
}

func (cl *logCleaner) setLast(s *state, r CompactionResult) {
	s.metrics.cleanerFailing(cl.last.Err != nil, r.Err != nil)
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
	const op = "compact"
	switch {
	case s.checkOpen() != nil:
		return s.checkOpen()
	case !s.config.Compaction.On:
		return tiers.E(tiers.InvalidConfig, op, s.place, "cleanup.policy does not include compact")
	case s.config.Retention.LegalHold:
		return tiers.E(tiers.PolicyViolation, op, s.place, "the topic is on legal hold (strandline.legal.hold)")
	case s.indexErr != nil:
		return s.indexErr
	case s.tiered() && cl.deps.Rewrites == nil:
		return tiers.E(tiers.InvalidConfig, op, s.place, "segments in the bucket cannot be compacted because the control plane does not support replacing them")
	case s.tiered():
		return s.checkLeader(op)
	case s.index.Rows() > 0 && s.config.deletesRemote():
		return tiers.E(tiers.InvalidConfig, op, s.place, "remote storage is being disabled, and compaction resumes once the remote segments are deleted: %s",
			cmp.Or(s.disabler.obstacle, "try again later, and see the log if this persists"))
	case s.index.Rows() > 0 || s.uploader.current != nil:
		return tiers.E(tiers.InvalidConfig, op, s.place, "the partition has remote segments but uploads are off; set remote.storage.enable=true and remote.log.copy.disable=false")
	}
	return nil
}

func (cl *logCleaner) plan(s *state) {
	now := s.plannedAt
	if cl.cancelErasure != nil && !s.canErase() {
		cl.cancelErasure(errLeftISR)
	}
	switch {
	case cl.running != nil || cl.aborting:
		return
	case cl.unresolved:
		if cl.aborting = cl.abortRetry.due(now); cl.aborting {
			s.todo = append(s.todo, abortRewritesJob{cl.deps.Rewrites, s.fence(), s.id.Name})
		}
		return
	case len(cl.waiting) == 0 && (!cl.enabled(s) || now.Before(cl.checkAt)), s.bucket && (s.reloader.stale || s.reloader.busy):
		return
	}
	cl.scheduleCheck(s)
	s.evictOutdated()
	if err := cl.blocked(s); err != nil {
		notifyCompaction(&cl.waiting, CompactionResult{Err: err})
		return
	}
	if len(cl.waiting) > 0 || cl.retry.due(now) && cl.needsPass(s, now) {
		cl.running = &cleanProgress{}
		cl.running.phase.Store("queued")
		s.todo = append(s.todo, cleanJob{s.id.Name, cl.running})
	}
}

func (cl *logCleaner) scheduleCheck(s *state) {
	cl.checkAt = s.now().Add(s.jitter(cmp.Or(cl.deps.CheckInterval, DefaultCleanerInterval)))
}

func (cl *logCleaner) needsPass(s *state, now time.Time) bool {
	if s.pendingErasure() != nil && s.canErase() {
		return true
	}
	c, overdue := s.config.Compaction, int64(math.MinInt64)
	if c.MaxLag > 0 { // a segment's first record can be segment.ms older than its newest
		overdue = now.UnixMilli() - max(c.MaxLag-s.config.Local.SegmentAge, 0).Milliseconds()
	}
	var segs []cleaner.Segment
	for _, u := range s.cleanable(now, noLimit) {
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
	if out.Rules != rules || out.FirstDirty > a.end {
		out = cleaner.Checkpoint{Due: cleaner.Never, Rules: rules}
	}
	out.FirstDirty = max(out.FirstDirty, a.start)
	return out
}

func (cl *logCleaner) status(s *state) CompactionStatus {
	out := CompactionStatus{Blocked: cl.blocked(s), Phase: "idle", FirstDirty: cl.progress(s).FirstDirty, Last: cl.last}
	if end := cl.probationEnd(s); s.now().Before(end) {
		out.ProbationEnd = end
	}
	if cl.running != nil {
		out.Phase, _ = cl.running.phase.Load().(string)
		out.BytesRead = cl.running.bytesRead.Load()
	}
	return out
}

// cleanJob runs a pass. It is one job rather than a chain, because the worker that it occupies is
// what limits the node to one key map. It changes the state only through cleanPass.callLoop.
type cleanJob struct {
	name     tiers.TopicPartition
	progress *cleanProgress
}

func (j cleanJob) point() Point { return Point{"clean.pass", j.name, tiers.NoOffset} }

func (j cleanJob) run(ctx context.Context, t tools) outcome {
	p := &cleanPass{owner: t.owner, progress: j.progress}
	p.result.Err = p.compact(ctx)
	return cleanDone{p}
}

type cleanDone struct{ *cleanPass }

func (r cleanDone) on(s *state) {
	cl := &s.cleaner
	cl.running, cl.cancel, cl.cancelErasure, cl.committing = nil, nil, nil, nil
	cl.unresolved = cl.unresolved || r.unresolved
	if s.offline() != nil {
		return
	}
	if !r.result.Probation {
		s.metrics.cleaned(r.result)
	}
	interrupted := r.result.Err != nil && (r.invalid(s) != nil || s.authority().start != r.start || r.cancelled)
	if interrupted { // not a failure: the next pass sees the new log and settings
		cl.waiting, cl.served = append(cl.waiting, cl.served...), nil
		r.result.Err = nil
	}
	// A follower's pass repeats the leader's decisions, so only its failures are worth a journal entry.
	if c := r.config.Compaction; c.hasPolicy() && cl.deps.Policies != nil && (r.result.End > 0 && s.id.Leads() || r.result.Err != nil) {
		cl.deps.Policies.NoteCompaction(s.id.Name, c, r.result)
	}
	switch {
	case interrupted:
		return
	case r.result.Err != nil:
		// A retry reads the log again, so the delay grows to about an hour by default.
		cl.retry.at = s.now().Add(cmp.Or(cl.deps.CheckInterval, DefaultCleanerInterval) << min(cl.retry.failures, 8))
		cl.retry.failures++
		s.log.Warn("compaction failed", "failures", cl.retry.failures, "retry_at", cl.retry.at.UTC().Format(time.RFC3339), "err", r.result.Err)
	case r.result.Probation:
		if r.invalid(s) != nil {
			return
		}
		cl.retry = backoff{at: cl.probationEnd(s)}
		s.log.Info("compaction postponed until the trial period of the policy ends, because the policy would drop the current values of keys (strandline.compaction.policy.probation.ms)", "would_drop", r.result.PolicyDropped, "until", cl.retry.at)
	default:
		cl.retry = backoff{}
		s.log.Debug("compaction finished", "end_offset", r.result.End, "segments", r.result.Replaced, "bytes_before", r.result.BytesBefore, "bytes_after", r.result.BytesAfter)
	}
	cl.setLast(s, r.result)
	notifyCompaction(&cl.served, r.result)
}

func (c Compaction) hasPolicy() bool { return c.Policy != Policy{} || c.Shadow != Policy{} }

// abortRewritesJob resolves rewrites that failed or were interrupted by a crash. After the index is
// reloaded, remoteDeleter removes either the rewrite or, if it had committed, its sources.
type abortRewritesJob struct {
	rewrites RewriteRegistry
	fence    Fence
	name     tiers.TopicPartition
}

func (j abortRewritesJob) point() Point { return Point{"clean.abort", j.name, tiers.NoOffset} }

func (j abortRewritesJob) run(ctx context.Context, _ tools) outcome {
	return abortRewritesDone{j.rewrites.AbortRewrites(ctx, j.fence)}
}

type abortRewritesDone struct{ err error }

func (r abortRewritesDone) on(s *state) {
	cl := &s.cleaner
	if cl.aborting = false; r.err != nil {
		cl.abortRetry = cl.abortRetry.next(s.now(), s.jitter)
		notifyCompaction(&cl.waiting, CompactionResult{Err: r.err})
		return
	}
	cl.unresolved, cl.abortRetry = false, backoff{}
	s.reloader.stale, s.reloader.overtaken = true, s.reloader.busy
}
