package partition

// This file is the API of log compaction. clean.go decides when a pass runs, and cleanjob.go takes it
// through the node's cleaner. cleanpass.go, cleaninstall.go and cleanpublish.go have the steps that a
// pass takes on the loop. excision.go coordinates the replicas of an untiered partition. The pass
// itself is in tiers/internal/cleaner.

import (
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// Compaction holds a topic's compaction settings. The zero value compacts nothing.
type Compaction struct {
	On              bool          // cleanup.policy includes compact, or Uncompacted is set
	Uncompacted     bool          // no record is superseded, and only the policy changes the log
	Only            bool          // cleanup.policy does not include delete
	DeleteRetention time.Duration // delete.retention.ms
	MinLag          time.Duration // min.compaction.lag.ms
	MaxLag          time.Duration // max.compaction.lag.ms; 0: no limit
	MinDirtyRatio   float64       // min.cleanable.dirty.ratio

	// The survivor of a key has the highest timestamp, or else header value, or else offset.
	ByTimestamp bool
	ByHeader    string

	Policy, Shadow Policy
	MaxDropPercent int           // share of live values that Policy may drop in one pass (EC4)
	PolicyInterval time.Duration // the longest time between passes with a policy; 0: no limit
	// Probation is the time after a change of Policy during which a background pass is a dry run if the
	// policy would drop a survivor (EC5).
	Probation time.Duration
	// Deadline is the time within which a verdict of Policy takes effect, also in the active segment. 0: none.
	Deadline time.Duration
	// ShortestDeadline is set if the rules compute age limits. Those can lower Deadline to this time.
	ShortestDeadline time.Duration
	// SpareAged exempts from MaxDropPercent the records that reach a rule's age limit after its activation.
	SpareAged bool
	// Activated is when the topic got Policy, in Unix milliseconds. If it is 0, each replica uses its own time.
	Activated int64
}

// CleanerLimits are the node's settings for the log cleaner. Zero fields take Kafka's defaults.
type CleanerLimits struct {
	MapBytes       int64         // log.cleaner.dedupe.buffer.size
	BytesPerSecond int64         // log.cleaner.io.max.bytes.per.second
	CheckInterval  time.Duration // log.cleaner.backoff.ms
}

// Defaults of CleanerLimits.
const (
	DefaultCleanerMapBytes = 128 << 20
	DefaultCleanerInterval = 15 * time.Second
)

// CleanerDeps holds the dependencies of the log cleaner.
type CleanerDeps struct {
	CleanerLimits
	Rewrites RewriteRegistry    // nil: tiered partitions are not compacted
	Policies CompactionPolicies // nil: partitions with a compaction policy are not compacted
	// MayMerge, if set, reports whether the format level allows Config.Merging. It must not block.
	MayMerge func() bool
	// BeforeUpload, if set, must succeed before a rewritten segment is written to the bucket.
	BeforeUpload func(context.Context) error
	// Publish, if set, records the committed replacements in the bucket. A rebuild then never falls
	// back to their sources, even if a rewritten object is lost.
	Publish func(context.Context) error
	// MarkRewritten, if set, must succeed before a partition whose Config lacks Rewritten is changed
	// in a way that plain compaction could not repeat (CMP-K14).
	MarkRewritten func(context.Context, tiers.TopicID) error
	// Announce, if set, calls Owner.ReloadSegments on the online followers of a partition.
	Announce func(context.Context, tiers.PartitionID) error
	// Erase calls Owner.Erase on another node. Without it, an untiered partition with several
	// replicas never removes the last record of a key.
	Erase func(context.Context, tiers.NodeID, ErasureRequest) (*Erasure, error)
}

// RewriteRegistry replaces remote segments. A rewrite starts with Registry.CopyStarted for a segment
// whose Generation is positive.
type RewriteRegistry interface {
	// ReplaceSegments moves s to CopyFinished and the old segments to DeleteStarted in one
	// transaction. It fails with Conflict unless each old segment is CopyFinished, lies within s and
	// has a lower generation. Repeating a successful call changes nothing.
	ReplaceSegments(ctx context.Context, f Fence, s tiers.RemoteSegment, old []tiers.SegmentID) error
	// AbortRewrites moves the partition's unfinished rewrites to DeleteStarted. Unlike
	// Registry.DeleteStarted, it is safe while the outcome of a ReplaceSegments call is unknown.
	AbortRewrites(ctx context.Context, f Fence) error
}

// CompactionPolicies runs compaction policies. gateway/policies implements it.
type CompactionPolicies interface {
	// TryCompaction returns an error unless p loads as a compaction policy.
	TryCompaction(ctx context.Context, p Policy) error
	// OpenCompactor loads a policy for one pass over a partition.
	OpenCompactor(ctx context.Context, p Policy, name tiers.TopicPartition, role PolicyRole) (Compactor, error)
	// NoteCompaction records a pass that had a policy or a shadow policy. It must not block.
	NoteCompaction(name tiers.TopicPartition, c Compaction, r CompactionResult)
}

// PolicyRole is the purpose for which a policy runs.
type PolicyRole uint8

// The roles of a policy.
const (
	RoleActive PolicyRole = iota // its decisions are applied
	RoleShadow                   // its decisions are only compared
	RoleDryRun                   // it runs on request, and its failures are not recorded
)

// Compactor is a loaded compaction policy. The caller must Close it.
type Compactor interface {
	plugins.Compactor
	Manifest() plugins.Manifest
	Close()
}

type (
	// CompactionCounts counts the records that a pass removed or left in place, by cause.
	CompactionCounts = cleaner.CompactionCounts
	// CompactionResult describes a pass or a dry run.
	CompactionResult = cleaner.CompactionResult
	// RecordDecision explains what a pass would do with one record.
	RecordDecision = cleaner.RecordDecision
	// PolicyDeadline describes how far a compaction policy has been applied.
	PolicyDeadline = cleaner.Deadline
)

// CompactionStatus is the state of a partition's log cleaner.
type CompactionStatus struct {
	Blocked      error  // why the partition cannot be compacted now, or nil
	Phase        string // idle, queued, mapping, deciding, rewriting or publishing
	BytesRead    int64  // by the running pass
	FirstDirty   tiers.Offset
	ProbationEnd time.Time        // zero unless the policy is on probation
	Last         CompactionResult // At is zero if no pass has ended under the current settings
	Waiting      string           // what the running pass is waiting for, if that is other work of the node
	Deadline     *PolicyDeadline  // nil unless the policy has one and this replica leads
}

// Compaction returns the partition's compaction settings.
func (o *Owner) Compaction() Compaction { return o.config.Load().Compaction }

// Compact runs a pass over all closed segments older than min.compaction.lag.ms and waits for it. A
// tiered partition uploads its closed segments first. The leader of an untiered partition also waits
// until its followers have removed the keys that the pass deletes. Probation does not apply. The
// pass continues if ctx ends.
func (o *Owner) Compact(ctx context.Context) (CompactionResult, error) { return o.compact(ctx, false) }

// CompactUnconfirmed is like Compact, but does not wait for the metadata snapshot that records a
// policy's changes in the bucket. To share one snapshot between many partitions, call it for all of
// them, and then call ConfirmCompaction for each.
func (o *Owner) CompactUnconfirmed(ctx context.Context) (CompactionResult, error) {
	return o.compact(ctx, true)
}

func (o *Owner) compact(ctx context.Context, early bool) (CompactionResult, error) {
	if o.View().log.Tiered && o.Compaction().On {
		if err := o.copyAndPrune(ctx); err != nil {
			return CompactionResult{}, err
		}
	}
	result := make(chan CompactionResult, 1)
	call := passCall{result: result, early: early}
	if err := o.do(ctx, "compact", func(s *state) { s.cleaner.request(s, call) }); err != nil {
		return CompactionResult{}, err
	}
	return o.awaitPass(ctx, result)
}

func (o *Owner) awaitPass(ctx context.Context, result <-chan CompactionResult) (CompactionResult, error) {
	select {
	case r := <-result:
		return r, r.Err
	case <-o.done:
		if len(result) > 0 {
			return o.awaitPass(ctx, result)
		}
		return CompactionResult{}, o.closed("compact")
	case <-ctx.Done():
		return CompactionResult{}, tiers.E(tiers.TimedOut, "compact", o.place, "stopped waiting for the pass: %w", context.Cause(ctx))
	}
}

// CompactionStatus returns the state of the log cleaner.
func (o *Owner) CompactionStatus(ctx context.Context) (CompactionStatus, error) {
	return query(ctx, o, "describe compaction", func(s *state) (CompactionStatus, error) { return s.cleaner.status(s), nil })
}

// CompactionQuery selects what ExplainCompaction examines.
type CompactionQuery struct {
	Policy Policy        // zero: the topic's policy, if it has one
	Key    []byte        // if not nil, explain the newest records of this key
	Offset *tiers.Offset // if not nil, explain the record at this offset
	Sample bool          // without Key and Offset, explain the first records that the policy drops or replaces

	// Requested explains the pass that Compact would run now. Otherwise rules are tried on the whole log.
	Requested bool
}

// ExplainCompaction returns what a pass would do now, and changes nothing. Without a policy it
// covers only the first round. On a topic that is not compacted, it shows what q.Policy would do as
// a policy for uncompacted topics. If the policy exceeds its drop limit, only the result's Err
// reports it.
func (o *Owner) ExplainCompaction(ctx context.Context, q CompactionQuery) (CompactionResult, error) {
	r, err := o.dryRun(ctx, func(ctx context.Context, p *cleanPass) error { return p.explain(ctx, q) })
	if errors.Is(err, plugins.ErrDropLimit) {
		return r, nil
	}
	return r, err
}

// dryRun runs read as a job of the node's cleaner.
func (o *Owner) dryRun(ctx context.Context, read func(context.Context, *cleanPass) error) (CompactionResult, error) {
	const attempts = 5 // a pass or an erase runs beside it, and may replace the segments that it is reading
	r, err := o.tryDryRun(ctx, read)
	for i := 1; i < attempts && tiers.KindOf(err) == tiers.Conflict; i++ {
		r, err = o.tryDryRun(ctx, read)
	}
	return r, err
}

func (o *Owner) tryDryRun(ctx context.Context, read func(context.Context, *cleanPass) error) (CompactionResult, error) {
	result := make(chan CompactionResult, 1)
	p := newCleanPass(o, &cleaner.Progress{})
	p.job = o.cleanerQueue.NewJob(o.id.Name.Topic, jobs.Request)
	defer p.job.Yield()
	o.deps.Scheduler.Go(pointAt("clean.explain", o.id.Name, tiers.NoOffset), func() {
		p.Result.Err = p.job.Run(ctx, func(ctx context.Context) error { return read(ctx, p) }, nil)
		result <- p.Result
	})
	return o.awaitPass(ctx, result)
}

// PreviewCompaction counts the records that compaction under c would remove in the end, if nothing
// more were appended. It reads the log as a consumer does, so it includes the active segment, does
// not wait for the cleaner, and works on a topic that is not compacted yet. Delays are ignored, so
// every tombstone counts as expired. A policy that exceeds its drop limit is reported in WouldFail.
func (o *Owner) PreviewCompaction(ctx context.Context, c Config) (CompactionCounts, error) {
	p := newCleanPass(o, &cleaner.Progress{})
	err := p.preview(ctx, c, CompactionQuery{}, time.Time{})
	return p.Result.CompactionCounts, err
}

// PreviewRecords is PreviewCompaction for a caller without a time limit, so it shares the memory and the
// rate of the node's cleaner. It also lists the decisions that q selects. The policy is that of c.
func (o *Owner) PreviewRecords(ctx context.Context, c Config, q CompactionQuery) (CompactionResult, error) {
	return o.PreviewRecordsAt(ctx, c, q, time.Time{})
}

// PreviewRecordsAt is PreviewRecords for the age that the present records have at a time, unless that is zero.
func (o *Owner) PreviewRecordsAt(
	ctx context.Context, c Config, q CompactionQuery, at time.Time,
) (CompactionResult, error) {
	q.Policy = c.Compaction.Policy
	return o.dryRun(ctx, func(ctx context.Context, p *cleanPass) error {
		p.dryRun, p.WholeLog = true, true
		if err := p.reserve(ctx, q); err != nil {
			return err
		}
		return p.preview(ctx, c, q, at)
	})
}
