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
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// logCleaner schedules compaction passes. A tiered partition is compacted by its leader, and only
// as far as it is uploaded, so the bucket alone always has the survivor of every key. Each replica
// of an untiered partition compacts its own log, and the leader removes deleted keys from all of them.
type logCleaner struct {
	deps       CleanerDeps
	queue      *jobs.Cleaner
	checkAt    time.Time
	retry      jobs.Backoff
	checkpoint *cleaner.Checkpoint // nil until it is loaded
	loadedFor  tokens
	generation int64 // of this owner's last rewrite
	last       CompactionResult
	queried    bool // the followers have no unfinished excision of an earlier leader

	merger   cleaner.Merger
	schedule cleaner.Schedule // of the policy
	overdue  bool             // as counted in the metric

	publishedAt time.Time    // the start of the last pass that found or put its rewrites in a snapshot
	proposedEnd tiers.Offset // of the segments that the retention policy wants compacted

	keptNewestAt tiers.Offset // the log end at which a pass kept a record for being the newest, or 0

	// rewrites covers the replacements in the bucket so far, including those of earlier owners. It is 0
	// after one with an unknown outcome, because only a ticket from after the reload covers that.
	rewrites jobs.Ticket
	// unconfirmed means that a pass ended before a snapshot and the followers had its policy's changes.
	unconfirmed bool

	erases          []*eraseCall            // they precede other passes
	reloads         []chan<- error          // callers of ReloadSegments, and a pass that waits for the catalog
	confirms        []chan<- error          // callers of ConfirmCompaction, until the pass ends
	waiting, served []passCall              // callers of Compact, for the next and the current pass
	running         *cleanJob               // nil between passes
	publishing      bool                    // the pass only waits for its snapshot
	cancelExcision  context.CancelCauseFunc // ends the pass's wait for followers; may be nil
	committing      chan struct{}           // non-nil during a remote replacement; closed after it
}

// passCall is a caller that waits for a pass.
type passCall struct {
	result chan<- CompactionResult // has capacity 1
	early  bool                    // the caller confirms the result later, and does not wait for the snapshot
	// interrupted has the changes of the passes that this caller has waited for in vain.
	interrupted CompactionResult
}

func (call passCall) answer(r CompactionResult) {
	call.result <- cleaner.Continued(call.interrupted, r)
}

// answer sends a result to the callers and forgets them.
func answer(calls *[]passCall, r CompactionResult) {
	for _, call := range *calls {
		call.answer(r)
	}
	*calls = nil
}

func (*logCleaner) jobBudget() int { return 1 }

func (cl *logCleaner) prepare(s *state, d Deps) {
	cl.deps, cl.queue = d.Cleaner, jobs.CleanerOf(d.Scheduler)
	cl.rewrites = cl.queue.Snapshots.Ticket()
	if s.config.Compaction.On {
		cl.scheduleCheck(s)
	}
}

func (cl *logCleaner) scheduler() *jobs.Cleaner { return cl.queue }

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
	if cl.running != nil || !s.catalog.Settled() { // no check runs meanwhile
		return s.retryDeadline(cl.due(s))
	}
	return s.retryDeadline(cl.checkAt)
}

func (cl *logCleaner) reloaded(_ *state, err error) {
	if notifyAll(&cl.reloads, err); err != nil {
		cl.failWaiting(err)
	}
}

// failWaiting fails the callers whose pass has not begun.
func (cl *logCleaner) failWaiting(err error) {
	cl.merger.Fail(err)
	answer(&cl.waiting, CompactionResult{Err: err})
	for _, call := range cl.erases {
		call.result <- eraseResult{err: err}
	}
	cl.erases = nil
}

// enabled reports whether periodic checks run. Outdated segments can outlast cleanup.policy=compact.
func (*logCleaner) enabled(s *state) bool {
	return s.config.Compaction.On || s.view.log.OutdatedEnd > 0
}

// tick closes an active segment that would otherwise keep erased records on an idle replica, because
// it is outdated or holds up an excision. A leader's manual roll does not reach its followers.
// It also closes the one that a policy must see to keep its deadline.
func (cl *logCleaner) tick(s *state, now time.Time) {
	end := max(s.view.log.OutdatedEnd, s.rankedExcisionStart())
	if t := cl.terms(s); t.Within > 0 && cl.running == nil && cl.blocked(s) == nil {
		end = max(end, cl.schedule.Advance(t, s.ageTime(now).UnixMilli(), &s.view.log))
	}
	if end > 0 && s.local.Active().Base < end && end <= s.local.LogEnd() {
		_ = s.onRoll() // errors are already logged; the next check retries
	}
}

func (cl *logCleaner) configure(s *state, old Config) {
	c, was := &s.config.Compaction, &old.Compaction
	if c.Policy != was.Policy || c.Uncompacted != was.Uncompacted || c.Activated != was.Activated {
		cl.loadSchedule(s)
	}
	if s.config.Rewritten && !old.Rewritten && s.config.Remote {
		cl.queue.Snapshots.MarkTicket(s.id.ID.Topic) // see MarkRewritten
	}
	if s.config.Merging != old.Merging || s.config.compactionDiffers(old) {
		cl.merger.Reset()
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
	return time.UnixMilli(cl.schedule.Start(s.now().UnixMilli())).Add(s.config.Compaction.Probation)
}

// compactionDiffers reports whether a pass planned under old is invalid under c.
func (c Config) compactionDiffers(old Config) bool {
	return c.Compaction != old.Compaction || c.Remote != old.Remote || c.Retention.Suspended != old.Retention.Suspended ||
		c.Retention.CopyPaused != old.Retention.CopyPaused || c.Retention.LegalHold != old.Retention.LegalHold ||
		c.MaxDecompressedBytes != old.MaxDecompressedBytes ||
		c.Compaction.hasPolicy() && c.Retention.Groups != old.Retention.Groups
}

func (cl *logCleaner) interrupt() {
	if cl.running != nil {
		cl.running.Yield()
	}
}

func (cl *logCleaner) stop(s *state, err error) {
	cl.interrupt()
	cl.setOverdue(s, false)
	cl.failWaiting(err)
	notifyAll(&cl.reloads, err)
	notifyAll(&cl.confirms, err)
	answer(&cl.served, CompactionResult{Err: err})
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

func (cl *logCleaner) request(s *state, call passCall) {
	if err := cl.blocked(s); err != nil {
		call.result <- CompactionResult{Err: err}
		return
	}
	cl.waiting = append(cl.waiting, call)
}

// blocked returns why the partition cannot be compacted now.
func (cl *logCleaner) blocked(s *state) error {
	switch c := s.config.Compaction; {
	case s.checkOpen() != nil:
	case !c.On:
		return tiers.E(tiers.InvalidConfig, "compact", s.place, "cleanup.policy does not include compact")
	case s.config.Retention.Suspended:
		return tiers.E(tiers.PolicyViolation, "compact", s.place,
			"deletion is suspended after a rebuild: check the settings, then run `strandline topic resume-deletion`")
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
	case s.index().Rows() > 0 || s.uploader.currentBase() != tiers.NoOffset || s.mayUpload():
		return tiers.E(tiers.InvalidConfig, op, s.place, "the partition has remote segments but uploads are off; set remote.storage.enable=true and remote.log.copy.disable=false")
	}
	return nil
}

func (cl *logCleaner) plan(s *state) {
	defer cl.planMerge(s)
	if cl.schedule.Since == 0 && s.config.Compaction.Policy != (Policy{}) {
		cl.loadSchedule(s)
	}
	now, due := s.plannedAt, cl.due(s)
	cl.setOverdue(s, !due.IsZero() && !now.Before(due))
	if cl.cancelExcision != nil && !s.canExcise() {
		cl.cancelExcision(errLeftISR)
	}
	if cl.running != nil && cl.outranked() {
		cl.interrupt()
	}
	if cl.running == nil && s.catalog.Settled() && len(cl.erases) > 0 && !cl.merger.Interrupt() {
		cl.start(s, cl.erases[0])
		cl.erases = cl.erases[1:]
	}
	if cl.running != nil || !s.catalog.Settled() || len(cl.waiting) == 0 && (!cl.enabled(s) || now.Before(cl.checkAt)) {
		return
	}
	cl.scheduleCheck(s)
	s.evictOutdated()
	if err := cl.blocked(s); err != nil {
		answer(&cl.waiting, CompactionResult{Err: err})
		return
	}
	if len(cl.waiting) > 0 || cl.retry.Due(now) && cl.needsPass(s, s.ageTime(now)) {
		if cl.merger.Interrupt() {
			cl.checkAt = now // the pass starts when the merge has ended
			return
		}
		cl.start(s, nil)
	}
}

// outranked reports whether a caller should not wait for the running job.
func (cl *logCleaner) outranked() bool {
	p := cl.running.Priority
	idle := p == jobs.Background || cl.publishing && len(cl.served)+len(cl.confirms) == 0
	return len(cl.erases) > 0 && p < jobs.Erase || len(cl.waiting) > 0 && idle
}

func (cl *logCleaner) start(s *state, erase *eraseCall) {
	priority := jobs.Background
	if erase != nil {
		priority = jobs.Erase
	} else if len(cl.waiting) > 0 {
		priority = jobs.Request
	}
	cl.running = &cleanJob{cl.queue.NewJob(s.id.Name.Topic, priority), s.id.Name, &cleaner.Progress{}, erase}
	cl.running.progress.Phase.Store("queued")
	s.todo = append(s.todo, *cl.running)
}

func (cl *logCleaner) scheduleCheck(s *state) {
	cl.checkAt = s.now().Add(s.jitter(cmp.Or(cl.deps.CheckInterval, DefaultCleanerInterval)))
}

func (cl *logCleaner) needsPass(s *state, now time.Time) bool {
	if s.pendingExcision() != nil && s.canExcise() || cl.keptNewestAt > 0 && cl.keptNewestAt < s.view.LastStable {
		return true
	}
	if cl.unconfirmed {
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
	return progress.NeedsPass(segs, now.UnixMilli(), overdue, c.MinDirtyRatio) ||
		cl.schedule.NeedsPass(cl.terms(s), now.UnixMilli(), segs)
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
	rules := xxhash.Sum64(fmt.Appendf(nil, "%t %t %q {%q %q %q} {%q %q %q}%s%s", s.tiered(), c.ByTimestamp, c.ByHeader,
		c.Policy.Module, c.Policy.Settings, c.Policy.DataSet, c.Shadow.Module, c.Shadow.Settings, c.Shadow.DataSet,
		c.Policy.Format, c.Policy.Rules)) // without rules, the checkpoints of 0.3.0 stay valid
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
	if t := cl.terms(s); t.Within > 0 && s.checkOpen() == nil {
		closed := s.closedUnits(s.rewritableEnd(), false)
		out.Deadline = cl.schedule.Describe(t, s.now(), &s.view.log, closed, cmp.Or(out.Blocked, cl.last.Err))
	}
	if cl.running != nil {
		out.Phase, _ = cl.running.progress.Phase.Load().(string)
		out.BytesRead, out.Waiting = cl.running.progress.BytesRead.Load(), cl.running.Waiting()
	}
	return out
}

func (c Compaction) hasPolicy() bool { return c.Policy != Policy{} || c.Shadow != Policy{} }
