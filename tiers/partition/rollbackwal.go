package partition

// The comparison of rollback.go, for object-first records. plan.LateLog decides. A leader needs a final verdict to
// open. A follower opens without one and asks the other replicas afterwards, so that no two wait for each other.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/fault"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// comparer repeats the comparison of a follower's log until its verdict is final.
type comparer struct {
	retrying
	rollbacks  Rollbacks
	recovering func() bool
	verdict    plan.LateVerdict
	summed     map[tiers.SegmentID]bool // see bucketCopy; each job extends a copy
}

func (c *comparer) prepare(_ *state, d Deps) { c.rollbacks, c.recovering = d.Rollbacks, d.Recovering }

func (c *comparer) known() Rollbacks { return c.rollbacks }

func (c *comparer) standing() plan.LateVerdict { return c.verdict }

// pending reports whether the log must not be extended, because later batches would pass any comparison.
func (c *comparer) pending() bool { return c.verdict != plan.KeepLog }

// failure omits the first ones, since the other replicas are often still opening.
func (c *comparer) failure() error {
	if c.retry.Failures <= 2 {
		return nil
	}
	return c.err
}

// restart makes a new comparison due now.
func (c *comparer) restart() { c.verdict, c.retry = plan.AwaitBucket, jobs.Backoff{} }

func (c *comparer) plan(s *state) {
	if c.pending() && s.id.Leader >= 0 && c.ready(s) { // an election must see the log as it is
		c.busy, s.todo = true, append(s.todo, s.newCompareJob())
	}
}

// certainRollback reports whether the object-first records are not compared since a rollback that the stamps prove.
func (s *state) certainRollback() bool { return s.continued.Compared < s.comparer.rollbacks.Certain }

// aheadError reports a follower's log that is beyond the WAL, unless a recovery is about to continue after it.
func (s *state) aheadError() error {
	recovering := s.comparer.recovering != nil && s.comparer.recovering()
	if !s.continued.Ahead || !s.sealed() || s.id.Leads() || s.id.Leader < 0 || recovering {
		return nil
	}
	return fmt.Errorf("this replica has records that the write-ahead log has lost in a rollback: to keep them, stop "+
		"all nodes before a write reuses their offsets, and run `strandline recover` on %s", s.id.machine())
}

func final(v plan.LateVerdict) bool { return v == plan.KeepLog || v == plan.SetLogAside }

// compareJob gathers the evidence about the object-first records.
type compareJob struct {
	tokens    tokens
	id        Identity
	log       *wal.Log
	authority view.Authority
	summed    map[tiers.SegmentID]bool
	certain   bool
	latest    int64 // local.Log.LatestTimestamp
	ahead     bool  // see continuationState
	walEnd    tiers.Offset
	recreate  rebuildJob // of the whole log
}

func (s *state) newCompareJob() compareJob {
	summed := map[tiers.SegmentID]bool{}
	maps.Copy(summed, s.comparer.summed)
	return compareJob{
		tokens: s.tokens(), id: s.id, log: s.wal.log, authority: s.authority(), summed: summed,
		certain: s.certainRollback(), ahead: s.continued.Ahead, walEnd: s.continued.WALEnd,
		latest: s.local.LatestTimestamp(), recreate: s.newRebuildJob(tiers.NoOffset),
	}
}

func (j compareJob) point() Point { return pointAt("rollback.compare", j.id.Name, tiers.NoOffset) }

func (j compareJob) run(ctx context.Context, t tools) outcome {
	v, drop := t.owner.pinned()
	defer drop()
	if v.Err != nil {
		return compareDone{compareJob: j, verdict: plan.AwaitBucket, err: v.Err}
	}
	if v.LocalLogStart == v.LocalLogEnd { // only an evicted log needs it
		if err := j.recreate.refresh(ctx, t); err != nil {
			return compareDone{compareJob: j, verdict: plan.AwaitBucket, err: err}
		}
	}
	return j.gather(ctx, t.owner.deps, v.wholeLog(), true)
}

// objectFirst restricts a log to its object-first batches below end. checkReplica drops a classic tail.
func (t localTail) objectFirst(id Identity, start, end tiers.Offset) localTail {
	t.offsets, t.epoch = local.Range{From: max(id.Seal.Offset, start), To: min(end, t.logEnd)}, id.Seal.Epoch
	return t
}

// gather compares a log with the bucket, and with the other disks if that decides nothing and askDisks is set.
func (j compareJob) gather(ctx context.Context, d Deps, own localTail, askDisks bool) compareDone {
	status := j.log.Status()
	tail := own.objectFirst(j.id, j.authority.Start, status.Published)
	bucket := d.bucketCopy(ctx, j.id, j.authority, j.log, tail)
	bucket.summed = j.summed
	r := compareDone{compareJob: j}
	r.bucket, r.err = tail.compare(ctx, bucket.probe)
	if r.err == nil && r.bucket.found != plan.OtherRecords && status.Published < own.logEnd {
		var later bool
		if later, r.err = tail.removedAfter(r.bucket.common).predates(ctx, j.latest, d.Now(), bucket.probe); later {
			r.bucket.found = plan.OtherRecords
		}
	}
	moved := j.ahead && status.End > j.walEnd
	accepted := d.accepts(lostAnywhere(ofProof)) && j.id.Leads()
	evidence := plan.LateLog{
		Empty: r.bucket.at == tiers.NoOffset, Restored: moved && r.bucket.common >= j.walEnd,
		Evicted: own.files.Start() == own.logEnd, Unreadable: r.bucket.unreadable,
		Bucket: r.bucket.found, Unread: r.err != nil, Lost: r.bucket.loss != noLoss, Unanswered: true,
		Certain: j.certain, Ahead: own.logEnd > status.End && !moved, Leads: j.id.Leads(),
		Forced: d.recovering() || accepted || r.bucket.loss == gapInWAL && !j.certain,
	}
	if evidence.Evicted && !j.certain && !evidence.Ahead && tail.offsets.From < own.logEnd && r.err == nil {
		own.opening.outside(func() { evidence.Replaceable, r.err = j.replaceable(ctx, d.Cache, own) })
		evidence.Unanchored = errors.Is(r.err, errUnanchored)
		evidence.Unread = r.err != nil && !evidence.Unanchored
	}
	if !final(evidence.Verdict()) && r.err == nil && askDisks {
		r.disks = d.compareWithDisks(ctx, j.id, tail, r.bucket.found == plan.SimilarRecords)
		evidence.Disks, evidence.Unanswered, evidence.Offline = r.disks.found, r.disks.err != nil, len(r.disks.offline) > 0
	}
	r.verdict = evidence.Verdict()
	if final(r.verdict) {
		r.err = nil
	}
	return r
}

var errUnanchored = errors.New("the log has evicted its records and may be from before a rollback, so restore the " +
	"segment that would replace it")

// replaceable is plan.LateLog.Replaceable. It fails with errUnanchored for a lost or unreadable segment, unless the log
// ends before the WAL. It then has the last copy of the lost producers, or is replaced in any case.
func (j compareJob) replaceable(ctx context.Context, cache *remote.Cache, own localTail) (bool, error) {
	r, end := j.recreate, own.logEnd
	last, where := r.Tiers.Remote.Find(end-1, j.authority.Between(j.authority.Start, noLimit))
	fits := where == remoteindex.Covered && last.Segment.End == end && last.Segment.MaxTimestamp <= j.latest
	if fits { // as for an idle partition after a power failure
		meta, err := cache.Meta(ctx, last.Segment)
		producers, unread := own.files.Producers(end)
		if cmp.Or(err, unread) == nil && bytes.Equal(producers, meta.Producers) {
			return false, nil
		}
	}
	err := r.Prepare(ctx, cache)
	_, lost := errors.AsType[*seal.LostSegmentError](err)
	if _, missing := errors.AsType[*seal.MissingError](err); (lost || missing) && end <= r.Tiers.WALStart() {
		return false, nil
	}
	if fault.InObject(err) {
		return false, fmt.Errorf("%w: %w", errUnanchored, err)
	}
	if err != nil || r.Plan.At >= end {
		return err == nil, err
	}
	_, err = j.log.Verify(ctx, true)
	return !slices.ContainsFunc(j.log.Damage(), func(lost wal.Damage) bool { return lost.From < end }), err
}

type compareDone struct {
	compareJob
	verdict plan.LateVerdict
	bucket  comparison
	disks   diskAnswers
	err     error // of the bucket
}

func (r compareDone) on(s *state) {
	c := &s.comparer
	if s.offline() != nil || r.tokens != s.tokens() || r.ahead != s.continued.Ahead {
		c.finish(s, "", nil) // the next plan starts from the current state
		return
	}
	obstacle := r.obstacle()
	if err := r.apply(s); err != nil {
		obstacle = s.diskFailed("set records aside", err)
	}
	c.finish(s, "comparing the local log with the other copies after a possible rollback", obstacle)
}

// offlineAdvice ends the wait for an offline replica.
const offlineAdvice = "start its node, with an empty disk if that is lost, and run `strandline topic reopen TOPIC`, " +
	"or continue without it with `strandline topic reopen TOPIC --accept-loss`"

// obstacle returns why the verdict is not final, or nil.
func (r compareDone) obstacle() error {
	const unproven = "the local log may be from before a rollback, and the bucket cannot prove offset %d"
	switch r.verdict {
	case plan.KeepLog, plan.SetLogAside:
		return nil
	case plan.AwaitBucket:
		return tiers.E(tiers.Other, "", "", "compare the local log with the bucket: %w", r.err)
	case plan.AwaitOffline:
		return tiers.E(tiers.StorageFailed, "", "", unproven+"; node %d may have other records there, but its replica "+
			"is offline: "+offlineAdvice, r.bucket.at, r.disks.offline[0])
	case plan.AwaitRecover:
		return tiers.E(tiers.StorageFailed, "", "", unproven+"; to keep its records, stop all nodes and run "+
			"`strandline recover`", r.bucket.at)
	default:
		return tiers.E(tiers.TimedOut, "", "", unproven+": %w; stop that node if it keeps failing",
			r.bucket.at, cmp.Or(r.disks.err, errSilentReplica))
	}
}

// apply carries out the verdict. After an error, the log stays without a final one.
func (r compareDone) apply(s *state) error {
	if !final(r.verdict) {
		s.comparer.verdict, s.comparer.summed = r.verdict, r.summed
		return nil
	}
	s.comparer.verdict = plan.AwaitBucket
	next := s.continued
	if r.verdict == plan.SetLogAside {
		if err := r.setAside(s); err != nil {
			return err
		}
		next = s.continued
		next.Ahead, next.WALEnd = false, 0
	}
	next.Compared, next.Kept = s.comparer.rollbacks.Possible, false
	if err := s.local.SetContinuationCheckpoint(next); err != nil {
		if next.Ahead != s.continued.Ahead { // the next start would set the new records aside
			return err
		}
		// A repetition is harmless, and a log on a full disk must open to free space.
		s.log.Warn("failed to record the comparison of the local log with the bucket", "err", err)
	}
	s.continued, s.comparer.verdict = next, plan.KeepLog
	s.refreshWAL()
	return nil
}

// setAside removes the records that are refuted or lack proof.
func (r compareDone) setAside(s *state) error {
	if r.bucket.found == plan.OtherRecords {
		s.reportIfEvicted()
	}
	if r.certain || r.bucket.found == plan.OtherRecords || r.disks.found == plan.OtherRecords {
		return s.setAsideFrom(s.id.Seal.Offset) // it is unknown where the two logs part
	}
	// The end was unreadable, or nothing was comparable. Any proven records may be the last copy of a lost segment.
	return s.setAsideWith(max(s.id.Seal.Offset, r.bucket.common+1), s.local.TruncateDamaged)
}

// compareObjectFirstPart is the comparison of an opening log. It also keeps compareWithWAL from taking a newer copy of
// the WAL, which an operator has restored, for one that has reused the offsets.
func (s *state) compareObjectFirstPart(o opening) error {
	moved := s.continued.Ahead && s.wal.log.Status().Published > s.continued.WALEnd
	if s.continued.Compared >= s.comparer.rollbacks.Possible && !s.continued.Kept && !moved {
		return nil
	}
	own := s.wholeLog(o)
	r := s.newCompareJob().gather(o.ctx, o.deps, own, s.id.Leads())
	own.files.Drop()
	if err := cmp.Or(o.ctx.Err(), r.err); err != nil && s.continued.Ahead {
		return tiers.E(tiers.Other, "", "", "compare the local log with the bucket: %w", err)
	}
	if err := r.apply(s); err != nil {
		return err
	}
	if s.continued.Ahead && r.bucket.common >= s.continued.WALEnd {
		return s.endAhead(false) // noteIfAhead then compares the log with the new end
	}
	switch {
	case !s.id.Leads() || r.verdict == plan.AwaitRecover: // passLostCommits has the advice for that
		return nil
	case r.verdict == plan.AwaitOffline || errors.Is(r.err, errUnanchored):
		return refuse(r.obstacle(), lostAnywhere(ofProof))
	}
	return r.obstacle()
}
