package partition

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// cleanJob runs a pass. It is one job rather than a chain, because it keeps its key map throughout.
// It changes the state only through cleanPass.callLoop.
type cleanJob struct {
	*jobs.CleanerJob
	name     tiers.TopicPartition
	progress *cleaner.Progress
	erase    *eraseCall // nil for a compaction pass
}

func (j cleanJob) point() Point { return pointAt("clean.pass", j.name, tiers.NoOffset) }

func (j cleanJob) run(ctx context.Context, t tools) outcome {
	p := newCleanPass(t.owner, j.progress)
	p.job = j.CleanerJob
	if j.erase == nil {
		p.Result.Err = j.Run(ctx, p.compact, p.confirm)
	} else {
		p.Result.Err = j.Run(ctx, func(ctx context.Context) error { return p.eraseKeys(ctx, j.erase.Erased) }, nil)
		j.erase.result <- p.erased() // not through the loop, which may have ended
	}
	return cleanDone{p, j.erase}
}

// maxPolicies limits the policies and shadow policies that the passes of a node run at once. The
// policy host has room for that many, so no pass holds one instance while it waits for another.
const maxPolicies = 2

// reserve waits for the policy instances and the key map of a pass, or of the dry run q. It
// precedes Owner.cleaning, for which the leader's pass on another node may be waiting.
func (p *cleanPass) reserve(ctx context.Context, q CompactionQuery) error {
	var policies, keys int64
	err := p.callLoop(ctx, func(s *state) error {
		c, from := s.config.Compaction, s.authority().Start
		policies = int64(count(cmp.Or(q.Policy, c.Policy) != Policy{}) + count(c.Shadow != Policy{} && !p.dryRun))
		if policies == 0 && p.job.Priority == jobs.Background {
			from = s.cleaner.progress(s).FirstDirty
		}
		keys = int64(s.view.LastStable - from)
		if (q.Key != nil || q.Offset != nil) && c.On && !c.Uncompacted { // thinning ranks the other records too
			keys = 1
		}
		return nil
	})
	if err == nil && policies > 0 {
		_, err = p.job.Reserve(ctx, jobs.Policies, policies, maxPolicies)
	}
	if err != nil {
		return err
	}
	limit := p.owner.mapBytes()
	p.MapBytes = cleaner.MapBytesFor(keys, limit)
	_, err = p.job.Reserve(ctx, jobs.Memory, p.MapBytes, limit)
	return err
}

func (o *Owner) mapBytes() int64 { return cmp.Or(o.deps.Cleaner.MapBytes, DefaultCleanerMapBytes) }

// ReserveDisk implements cleaner.Host. A rewrite that is alone may use the disk's reserve, because
// it frees space in the end. A merge frees none.
func (p *cleanPass) ReserveDisk(ctx context.Context, bytes int64) (release func(), _ error) {
	room := p.owner.deps.Disk.Room()
	if p.job == nil || room.Total == 0 {
		return func() {}, nil
	}
	release, err := p.job.Reserve(ctx, jobs.Disk, bytes, (room.Free-room.Floor)/2)
	if err == nil && !p.owner.deps.Disk.MakeRoom(ctx, bytes) && p.Merged != nil { // the end of the job releases it
		err = tiers.E(tiers.StorageFailed, "merge", p.owner.place, "the disk lacks %d bytes for a temporary file", bytes)
	}
	return release, err
}

// Pace implements cleaner.Host.
func (p *cleanPass) Pace(ctx context.Context, bytes int) error {
	priority := jobs.Request // a pass without a job only reads, for a caller that waits
	if p.job != nil {
		if err := p.job.GiveWay(ctx); err != nil {
			return err
		}
		priority = p.job.Priority
	}
	return p.owner.cleanerQueue.Pace(ctx, priority, bytes, p.owner.deps.Cleaner.BytesPerSecond)
}

type cleanDone struct {
	*cleanPass
	erase *eraseCall
}

func (r cleanDone) on(s *state) {
	cl := &s.cleaner
	cl.running, cl.publishing, cl.cancelExcision, cl.committing = nil, false, nil, nil
	notifyAll(&cl.confirms, nil)
	unknown := cl.abandonRewrite(s)
	if s.offline() != nil || r.erase != nil {
		return
	}
	changed := r.config.Compaction.hasPolicy() && (r.Result.Written > 0 || unknown)
	cl.unconfirmed = r.Result.Err != nil && (cl.unconfirmed || changed)
	if !r.Result.Probation {
		cleaner.CountPass(s.metrics, r.Result)
	}
	outdated := r.invalid(s) != nil || s.authority().Start != r.start
	interrupted := r.Result.Err != nil && (outdated || errors.Is(r.Result.Err, jobs.ErrYielded))
	if interrupted { // not a failure: the next pass sees the new log and settings
		for i := range cl.served {
			cl.served[i].interrupted = cleaner.Continued(cl.served[i].interrupted, r.Result)
		}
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
		if r.Policy != nil && r.invalid(s) == nil {
			cl.schedule.Record(&r.Pass)
			cl.saveSchedule(s)
		}
		s.log.Debug("compaction finished", "end_offset", r.Result.End, "segments", r.Result.Replaced, "bytes_before", r.Result.BytesBefore, "bytes_after", r.Result.BytesAfter)
	}
	cl.setLast(s, r.Result)
	answer(&cl.served, r.Result)
}
