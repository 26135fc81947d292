package partition

import (
	"cmp"
	"context"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/local"
)

// maxExplained bounds the records of one key that ExplainCompaction returns.
const maxExplained = 1000

// cleanPass is a compaction pass or a dry run. It belongs to a worker.
type cleanPass struct {
	owner    *Owner
	progress *cleanProgress

	// The state when the pass began.
	tokens    tokens
	config    Config
	start     tiers.Offset
	probation bool // the policy must not drop a survivor
	retry     bool // the previous pass failed
	mayErase  bool // no earlier erasure is unfinished

	units       []cleanUnit // of the current round
	reasons     []string    // of the policy
	scanner     cleaner.Scanner
	throttledTo time.Time

	result     CompactionResult
	erasureErr error // why the replicas could not remove deleted keys together
	cancelled  bool
	unresolved bool // a remote rewrite was started and is not known to be in the index
}

// callLoop runs step on the loop and always waits for it, because step may access the pass.
func (p *cleanPass) callLoop(ctx context.Context, step func(*state) error) error {
	var failed error
	if err := p.owner.do(context.WithoutCancel(ctx), "compact", func(s *state) { failed = step(s) }); err != nil {
		return err
	}
	return failed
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
	if p.tokens != s.tokens() || s.config.compactionDiffers(p.config) {
		return tiers.E(tiers.Conflict, "compact", s.place, "the log or its settings changed during the pass")
	}
	return s.cleaner.blocked(s)
}

func (p *cleanPass) begin(s *state) error {
	p.tokens, p.config, p.start, p.result.At = s.tokens(), s.config, s.authority().start, s.now()
	return s.cleaner.blocked(s)
}

func (p *cleanPass) compact(ctx context.Context) error {
	if err := p.owner.cleaning.Acquire(ctx, 1); err != nil {
		return err
	}
	defer p.owner.cleaning.Release(1)
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		p.cancelled = ctx.Err() != nil
		cancel()
	}()
	var checkpoint cleaner.Checkpoint
	err := p.callLoop(ctx, func(s *state) error {
		cl := &s.cleaner
		cl.cancel, cl.served, cl.waiting = cancel, cl.waiting, nil
		// A policy must see every record, with its key mapped.
		if checkpoint = cl.progress(s); len(cl.served) > 0 || s.config.Compaction.hasPolicy() {
			checkpoint.FirstDirty = s.authority().start
		}
		p.probation, p.retry = len(cl.served) == 0 && s.now().Before(cl.probationEnd(s)), cl.retry.failures > 0
		return p.begin(s)
	})
	if err != nil {
		return err
	}
	// A follower's failure does not hold up the removal of superseded records.
	var unfinished int64
	unfinished, p.erasureErr = p.resumeErasures(ctx)
	err = p.runRounds(ctx, checkpoint)
	p.result.Deferred = max(p.result.Deferred, unfinished) // the rounds count those that the leader still has
	return cmp.Or(err, p.erasureErr)
}

func (p *cleanPass) runRounds(ctx context.Context, checkpoint cleaner.Checkpoint) error {
	c, due := p.config.Compaction, int64(cleaner.Never)
	if c.hasPolicy() && c.PolicyInterval > 0 {
		due = p.result.At.UnixMilli() + c.PolicyInterval.Milliseconds()
	}
	var keys *cleaner.KeyMap
	for end, more := noLimit, true; more; {
		log, err := p.open(ctx, func(s *state) []cleanUnit { return s.cleanable(p.result.At, end) })
		if err != nil || len(log.Segments) == 0 {
			return err
		}
		end = log.End()
		from := min(max(checkpoint.FirstDirty, log.Start), end)
		if keys == nil {
			keys = p.newKeyMap(log, int64(end-from))
		}
		round, err := p.decide(ctx, log, keys, from, c)
		if err != nil {
			return err
		}
		if p.result.Probation = p.probation && round.Undeferred[cleaner.PolicyDropped] > 0; p.result.Probation {
			round.Records = round.Undeferred
			p.result.add(round)
			return nil
		}
		err = p.apply(ctx, round)
		if p.result.add(round); err != nil {
			return err
		}
		// Another round continues with the records that did not fit the key map or the erasure.
		more = round.End < end || len(round.Erasable) > 0 && round.Records[cleaner.Unreplicated] > 0
		due = min(due, round.Due)
		if checkpoint.FirstDirty, checkpoint.Due = round.End, due; more || p.erasureErr != nil {
			checkpoint.Due = log.Now // resume after an interruption
		}
		if err := p.saveCheckpoint(ctx, checkpoint); err != nil {
			return err
		}
	}
	return nil
}

func (p *cleanPass) saveCheckpoint(ctx context.Context, c cleaner.Checkpoint) error {
	return p.ifValid(ctx, func(s *state) error {
		s.cleaner.checkpoint = &c
		return s.local.SetCleanerCheckpoint(c.Encode())
	})
}

func (p *cleanPass) newKeyMap(log *cleaner.Log, maxKeys int64) *cleaner.KeyMap {
	return cleaner.NewKeyMap(cmp.Or(p.owner.deps.Cleaner.MapBytes, DefaultCleanerMapBytes), maxKeys, log.Survivor)
}

// open describes the selected units of the log as they are now.
func (p *cleanPass) open(ctx context.Context, selected func(*state) []cleanUnit) (*cleaner.Log, error) {
	c := p.config.Compaction
	log := &cleaner.Log{
		Name: p.owner.id.Name, Now: p.result.At.UnixMilli(), DeleteRetention: c.DeleteRetention.Milliseconds(), MaxDropPercent: c.MaxDropPercent,
		Survivor: cleaner.Survivor{Timestamp: c.ByTimestamp, Header: c.ByHeader}, Aborted: map[int64][]local.AbortedTxn{},
		MaxBatchBytes: cmp.Or(p.config.MaxDecompressedBytes, batch.DefaultMaxValidated),
	}
	err := p.ifValid(ctx, func(s *state) error {
		p.units = selected(s)
		log.Replicated, log.MaxErasable = !s.tiered() && !s.id.alone(), p.maxErasable(s)
		log.Follower = !s.id.Leads()
		log.Start, log.Lineage, log.Producers = s.view.LogStart, s.view.Lineage, s.local.Producers().LastOffsets()
		return nil
	})
	if err != nil || len(p.units) == 0 {
		return log, err
	}
	for _, u := range p.units {
		u.Read = func(visit func(batch.Batch) error) error { return p.read(ctx, u, visit) }
		log.Segments = append(log.Segments, u.Segment)
	}
	v, drop := p.owner.pinned()
	defer drop()
	if v.files == nil {
		return nil, v.Err
	}
	aborted, err := p.owner.abortedTiers(ctx, v, v.LogStart, log.End())
	for _, txn := range aborted {
		log.Aborted[txn.ProducerID] = append(log.Aborted[txn.ProducerID], txn)
	}
	return log, err
}

// decide runs the read-only steps of a round with the policies of c.
func (p *cleanPass) decide(ctx context.Context, log *cleaner.Log, keys *cleaner.KeyMap, from tiers.Offset, c Compaction) (*cleaner.Round, error) {
	if c.Policy != (Policy{}) {
		role := RoleActive
		if log.DryRun {
			role = RoleDryRun
		}
		policy, err := p.openPolicy(ctx, c.Policy, role)
		if err != nil {
			return nil, err
		}
		defer policy.Close()
		log.Policy, p.reasons = policy, policy.Manifest().Reasons
	}
	if c.Shadow != (Policy{}) {
		if shadow, err := p.openPolicy(ctx, c.Shadow, RoleShadow); err != nil {
			p.result.ShadowErr = err
		} else {
			defer shadow.Close()
			log.Shadow = shadow
		}
	}
	if c.hasPolicy() {
		p.progress.phase.Store("deciding")
		return log.DecideAll(keys)
	}
	p.progress.phase.Store("mapping")
	round, err := log.Map(keys, from)
	if err != nil {
		return nil, err
	}
	p.progress.phase.Store("deciding")
	return round, round.Decide()
}

func (p *cleanPass) openPolicy(ctx context.Context, policy Policy, role PolicyRole) (Compactor, error) {
	if p.owner.deps.Cleaner.Policies == nil {
		return nil, plugins.Fail(plugins.Missing, "compaction policies are not enabled on this node")
	}
	return p.owner.deps.Cleaner.Policies.OpenCompactor(ctx, policy, p.owner.id.Name, role)
}

func (r *CompactionResult) add(round *cleaner.Round) {
	n := round.Records
	r.End, r.ShadowErr = round.End, cmp.Or(r.ShadowErr, round.ShadowErr)
	r.Kept = n[cleaner.Latest] + n[cleaner.Retained] + n[cleaner.PolicyKept] + n[cleaner.Pinned] + n[cleaner.Unreplicated] // every round starts at the log start
	r.Superseded += n[cleaner.Superseded]
	r.Tombstones += n[cleaner.Expired]
	r.PolicyDropped += n[cleaner.PolicyDropped]
	r.Keyless += n[cleaner.Keyless]
	r.Unreadable += n[cleaner.Unreadable]
	r.Deferred, r.Pinned = n[cleaner.Pinned]+n[cleaner.Unreplicated], n[cleaner.Pinned]
	r.ShadowDifferences += round.ShadowDifferences
}

func (p *cleanPass) explain(ctx context.Context, q CompactionQuery) error {
	p.mayErase = true
	if err := p.callLoop(ctx, p.begin); err != nil {
		return err
	}
	log, err := p.open(ctx, func(s *state) []cleanUnit { return s.cleanable(p.result.At, noLimit) })
	if err != nil || len(log.Segments) == 0 {
		return err
	}
	log.DryRun, log.Key, p.result.End = true, q.Key, log.End()
	log.Replicated = log.Replicated && log.MaxErasable == 0 // a pass would run as many erasures as it needs
	if q.Offset != nil {
		rec, found, err := log.Find(*q.Offset)
		if found && rec.Key == nil {
			p.addDecision(cleaner.Decision{Offset: rec.Offset, Timestamp: rec.Timestamp, Cause: cleaner.Keyless})
		}
		if log.Key = rec.Key; err != nil || rec.Key == nil {
			return err
		}
	}
	maxKeys := int64(log.End() - log.Start)
	if log.Key != nil {
		maxKeys, log.MaxDropPercent = 1, 100
		log.Explain = func(d cleaner.Decision) {
			if q.Offset == nil || d.Offset == *q.Offset {
				p.addDecision(d)
			}
		}
	}
	round, err := p.decide(ctx, log, p.newKeyMap(log, maxKeys), log.Start, Compaction{Policy: cmp.Or(q.Policy, p.config.Compaction.Policy)})
	if round != nil {
		p.result.add(round)
	}
	return err
}

func (p *cleanPass) addDecision(d cleaner.Decision) {
	out := RecordDecision{Offset: d.Offset, Timestamp: d.Timestamp, Tombstone: d.Tombstone, Drop: d.Cause.Drops(), Cause: d.Cause.String()}
	if d.Verdict != nil && int(d.Verdict.Reason) < len(p.reasons) {
		out.Reason = p.reasons[d.Verdict.Reason]
	}
	if p.result.Records = append(p.result.Records, out); len(p.result.Records) > maxExplained {
		p.result.Records = p.result.Records[1:]
	}
}
