package partition

import (
	"cmp"
	"context"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// cleanPass connects a cleaner.Pass to the loop. It belongs to a worker.
type cleanPass struct {
	cleaner.Pass
	owner *Owner
	job   *jobs.CleanerJob // nil if the work does not wait for the node's cleaner

	// The state when the pass began.
	tokens    tokens
	config    Config
	start     tiers.Offset
	stable    tiers.Offset // the last stable offset
	mayExcise bool         // no earlier excision is unfinished

	onRequest string // the operation, if it does not depend on cleanup.policy
	dryRun    bool
	resumes   bool // see logCleaner.unconfirmed
	uncertain bool // an installation failed, and may have taken effect

	afterCommit error // why the owner could not apply an erase request's rewrite, which did take effect
}

func newCleanPass(o *Owner, progress *cleaner.Progress) *cleanPass {
	p := &cleanPass{owner: o}
	p.Host, p.Reader, p.Progress = p, o.reader, progress
	return p
}

// callLoop runs step on the loop and always waits for it, because step may access the pass.
func (p *cleanPass) callLoop(ctx context.Context, step func(*state) error) error {
	return p.owner.try(context.WithoutCancel(ctx), "compact", step)
}

// ifValid is callLoop for steps that a truncation or a change of settings must prevent (CMP-K6).
func (p *cleanPass) ifValid(ctx context.Context, step func(*state) error) error {
	return p.callLoop(ctx, func(s *state) error {
		if err := p.invalid(s); err != nil {
			return err
		}
		return step(s)
	})
}

func (p *cleanPass) invalid(s *state) error {
	mergeOutdated := p.Merged != nil && (p.Merged.Base < s.authority().Start || s.config.Merging != p.config.Merging)
	if p.tokens != s.tokens() || s.config.compactionDiffers(p.config) || mergeOutdated {
		return tiers.E(tiers.Conflict, "compact", s.place, "the log or its settings changed during the pass")
	}
	if s.clockWasAhead(p.Rules.Now) {
		return tiers.E(tiers.Conflict, "compact", s.place, "the clock was set back during the pass")
	}
	if p.onRequest != "" {
		return s.cleaner.obstacle(s, p.onRequest)
	}
	return s.cleaner.blocked(s)
}

// begin copies the settings to the pass.
func (p *cleanPass) begin(s *state) error {
	p.tokens, p.config, p.start, p.Result.At = s.tokens(), s.config, s.authority().Start, s.now()
	c := s.config.Compaction
	p.setRules(s.config, p.Result.At)
	if p.stable = s.view.LastStable; s.sealed() {
		p.Rules.Seal = s.id.Seal.Offset
	}
	p.Policy, p.Shadow = p.opener(c.Policy, RoleActive), p.opener(c.Shadow, RoleShadow)
	p.Began = cleaner.Goal{At: p.Rules.Now, End: s.view.HighWatermark}
	if c.SpareAged {
		p.Rules.Since = s.cleaner.schedule.Activated
	}
	p.PolicyInterval, p.SegmentBytes = c.PolicyInterval, p.owner.deps.Disk.Room().RewriteLimit(s.config.Local.SegmentBytes)
	if r := s.config.Retention; r.Policy != (Policy{}) {
		p.Window = s.config.Local.SegmentAge
	} else if r.On {
		p.Window = r.Total.Age / 4
	}
	return p.invalid(s)
}

func (p *cleanPass) setRules(config Config, now time.Time) {
	c := config.Compaction
	now, later := p.owner.deps.timeBounds(now)
	p.Rules = cleaner.Log{
		ClockSkew: later.Sub(now).Milliseconds(),

		Name: p.owner.id.Name, Now: now.UnixMilli(), DeleteRetention: c.DeleteRetention.Milliseconds(), MaxDropPercent: c.MaxDropPercent,
		Survivor: cleaner.Survivor{Timestamp: c.ByTimestamp, Header: c.ByHeader}, MaxBatchBytes: cmp.Or(config.MaxDecompressedBytes, batch.DefaultMaxValidated),
	}
	if p.Rules.Uncompacted = c.Uncompacted || !c.On; p.Rules.Uncompacted {
		p.Rules.Survivor = cleaner.Survivor{}
	}
}

// opener returns a function that loads a policy, or nil for the zero Policy.
func (p *cleanPass) opener(policy Policy, role PolicyRole) func(context.Context) (cleaner.Compactor, error) {
	if policy == (Policy{}) {
		return nil
	}
	return func(ctx context.Context) (cleaner.Compactor, error) {
		if p.owner.deps.Cleaner.Policies == nil {
			return nil, plugins.Fail(plugins.Missing, "compaction policies are not enabled on this node")
		}
		return p.owner.deps.Cleaner.Policies.OpenCompactor(ctx, policy, p.owner.id.Name, role)
	}
}

func (p *cleanPass) compact(ctx context.Context) error {
	if err := p.reserve(ctx, CompactionQuery{}); err != nil {
		return err
	}
	if err := p.owner.cleaning.Acquire(ctx, 1); err != nil {
		return err
	}
	defer p.owner.cleaning.Release(1)
	defer p.Free()
	var checkpoint cleaner.Checkpoint
	err := p.callLoop(ctx, func(s *state) error {
		cl := &s.cleaner
		cl.served, cl.waiting, cl.keptNewestAt = cl.waiting, nil, 0
		// A policy must see every record, with its key mapped.
		if checkpoint = cl.progress(s); len(cl.served) > 0 || s.config.Compaction.hasPolicy() {
			checkpoint.FirstDirty = s.authority().Start
		}
		p.Probation, p.resumes = len(cl.served) == 0 && s.now().Before(cl.probationEnd(s)), cl.unconfirmed
		if len(cl.served) == 0 { // a caller gets the counts of all records
			p.Examined = cl.schedule.Examined
		}
		return p.begin(s)
	})
	if err == nil {
		err = p.protect(ctx)
	}
	if keeper := p.owner.deps.Keeper; err == nil && keeper != nil && !p.Rules.Uncompacted {
		p.Rules.KeepTombstones, err = keeper.Keeps(ctx, p.owner.id.ID, p.owner.id.Gen)
	}
	if err != nil {
		return err
	}
	// A follower's failure does not hold up the removal of superseded records.
	var unfinished int64
	unfinished, p.ExcisionErr = p.resumeExcisions(ctx)
	p.Rules.GivenUp = p.owner.losses.List(p.Rules.MaxBatchBytes)
	err = p.Run(ctx, checkpoint)
	replaced := p.Redacted() || p.resumes && p.config.Rewritten
	if announce := p.owner.deps.Cleaner.Announce; err == nil && announce != nil && replaced {
		err = announce(ctx, p.owner.id.ID)
	}
	p.Result.Deferred = max(p.Result.Deferred, unfinished) // the rounds count those that the leader still has
	return cmp.Or(err, p.ExcisionErr)
}

func (p *cleanPass) explain(ctx context.Context, q CompactionQuery) error {
	p.dryRun = true
	if q.Policy != (Policy{}) {
		p.onRequest = "compact"
	}
	if err := p.reserve(ctx, q); err != nil {
		return err
	}
	if err := p.callLoop(ctx, p.begin); err != nil {
		return err
	}
	policy := cmp.Or(q.Policy, p.config.Compaction.Policy)
	p.mayExcise, p.Policy, p.Shadow = true, p.opener(policy, RoleDryRun), nil
	p.WholeLog = policy.Rules != "" && !q.Requested
	if policy != p.config.Compaction.Policy {
		p.Rules.Since = 0
	}
	if err := p.protect(ctx); err != nil {
		return err
	}
	return p.Explain(ctx, q.Key, q.Offset, q.Sample)
}

// preview decides all committed records under c, which need not be the partition's settings. Unless at is
// zero, it measures their age at that time.
func (p *cleanPass) preview(ctx context.Context, c Config, q CompactionQuery, at time.Time) error {
	p.Result.At = p.owner.deps.Now()
	p.setRules(c, p.Result.At)
	if !at.IsZero() {
		if c.Compaction.SpareAged { // a proposed policy would be active from now on
			p.Rules.Since = p.Rules.Now
		}
		p.Result.At, p.Rules.Now = at, at.UnixMilli()
	}
	if p.owner.deps.Cleaner.Policies != nil {
		p.Policy = p.opener(c.Compaction.Policy, RoleDryRun)
	}
	rules := p.Rules // the step may still run after ctx has ended
	err := p.owner.try(ctx, "preview compaction", func(s *state) error {
		if err := s.offline(); err != nil {
			return err
		}
		for _, segment := range s.policyInput(c, s.now(), plugins.Unprotected, 0).Segments {
			rules.CallEnds = append(rules.CallEnds, segment.End)
		}
		// So far, no record has come of age under a policy that is not active yet.
		if c.Compaction.SpareAged && c.Compaction.Policy == s.config.Compaction.Policy {
			rules.Since = s.cleaner.schedule.Activated
		}
		return nil
	})
	if err != nil {
		return err
	}
	p.Rules = rules
	return p.Preview(ctx, q.Key, q.Offset, q.Sample)
}

// Describe implements cleaner.Host.
func (p *cleanPass) Describe(ctx context.Context, log *cleaner.Log, limit tiers.Offset, aged bool) (units []cleaner.Unit, err error) {
	err = p.ifValid(ctx, func(s *state) error {
		if !p.dryRun {
			limit = min(limit, s.rewritableEnd())
		}
		if units = s.closedUnits(limit, log.Erasing); aged {
			units = s.aged(units, time.UnixMilli(p.Rules.Now))
		}
		log.Replicated, log.MaxExcisable = !s.tiered() && !s.id.alone(), p.maxExcisable(s, units)
		log.Follower = !s.id.Leads()
		// The pass may have waited since it read the clock, and these units can have tombstones from after that.
		if log.DeleteRetention > 0 {
			_, later := p.owner.deps.timeBounds(s.now())
			log.ClockSkew = max(log.ClockSkew, later.UnixMilli()-log.Now)
		}
		log.Start, log.Lineage, log.Producers = s.view.LogStart, s.view.Lineage, s.local.Producers().LastOffsets()
		return nil
	})
	return units, err
}

// closedUnits returns the prefix of the log that is closed, committed and intact, up to limit.
func (s *state) closedUnits(limit tiers.Offset, validOnly bool) []cleaner.Unit {
	if base := s.uploader.currentBase(); s.tiered() && base != tiers.NoOffset { // it may overlap, if it began before compaction was enabled
		limit = min(limit, base)
	}
	return cleaner.Units(&s.view.log, s.local.Segments(), min(limit, s.intactEnd()), validOnly)
}

// rewritableEnd returns the offset from which the WAL has records, if the partition has one (CMP-K16).
func (s *state) rewritableEnd() tiers.Offset {
	if !s.sealed() {
		return noLimit
	}
	return s.view.log.WALStart
}

// aged returns the prefix of units that is older than min.compaction.lag.ms.
func (s *state) aged(units []cleaner.Unit, now time.Time) []cleaner.Unit {
	lag := s.config.Compaction.MinLag.Milliseconds()
	return cleaner.Before(units, func(u cleaner.Unit) bool { return lag > 0 && u.MaxTimestamp > now.UnixMilli()-lag })
}

// SaveCheckpoint implements cleaner.Host.
func (p *cleanPass) SaveCheckpoint(ctx context.Context, c cleaner.Checkpoint) error {
	return p.ifValid(ctx, func(s *state) error {
		s.cleaner.checkpoint = &c
		stored := c
		if p.KeptNewest { // the next owner does not know keptNewestAt, and finds out with a pass
			s.cleaner.keptNewestAt, stored.Due = p.stable, p.Rules.Now
		}
		return s.local.SetCleanerCheckpoint(stored.Encode())
	})
}
