package partition

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/diskgate"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/cleaner"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/internal/metrics"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Ack determines when an append is acknowledged.
type Ack uint8

// The ack modes (strandline.ack).
const (
	AckFsync    Ack = iota // after fsync: survives power loss
	AckInterval            // after the write; synced every FlushEvery
	AckOS                  // after the write; the operating system decides
)

// Config holds a partition's topic settings. Configure changes them at run time.
type Config struct {
	Local           local.Config
	Ack             Ack
	FlushEvery      time.Duration // sync interval for AckInterval
	MaxMessageBytes int64
	LogAppendTime   bool          // message.timestamp.type
	TimestampBefore time.Duration // message.timestamp.before.max.ms; 0: no limit
	TimestampAfter  time.Duration // message.timestamp.after.max.ms; 0: no limit
	Keyed           bool          // every record must have a key: cleanup.policy has compact
	Remote          bool          // remote.storage.enable
	MinInSync       int           // min.insync.replicas, for acks=all
	Retention       Retention
	SwitchHoldBytes int64 // local bytes that a phase-1 leader keeps for lagging followers
	Compaction      Compaction
	Merging         Merging
	Rewritten       bool          // CleanerDeps.MarkRewritten has marked the topic
	Importing       bool          // only Owner.Import appends
	UploadAge       time.Duration // age at which the active segment is rolled for upload; 0: no limit

	Compression          batch.Compression // compression.type and its levels
	MaxDecompressedBytes int64             // limit for one produced batch; 0 selects batch.DefaultMaxValidated
}

// Retention configures automatic deletion. The zero value keeps everything.
type Retention struct {
	On    bool
	Total plan.Limits // retention.*
	Local plan.Limits // local.retention.*; never wider than Total
	// Policy decides instead of Total and Local, within the Envelope (policy.go).
	Policy    Policy
	Shadow    Policy // evaluated alongside Policy, without effect
	Envelope  plugins.Envelope
	LegalHold bool   // blocks all record deletion
	Groups    string // comma-separated groups whose unread records do not expire
	// Suspended stops compaction and expiry by a policy, and keeps the segments in their grace period,
	// because the settings are in doubt. The caller also removes the Total limits.
	Suspended bool
	// CopyPaused stops uploads (remote.log.copy.disable, KIP-950). Total then applies to local
	// segments too, and remote segments stay readable until they expire.
	CopyPaused bool
	// ForgetRemote deletes remote data once Remote is off and advances the log start to the local
	// log start (remote.log.delete.on.disable, KIP-950).
	ForgetRemote bool
	// Delay keeps objects after DeleteStarted so that reads in progress can finish
	// (file.delete.delay.ms).
	Delay time.Duration
}

// check validates the settings.
func (c Config) check(place string) error {
	switch {
	case c.Local.SegmentBytes <= 0:
		return tiers.E(tiers.InvalidConfig, "configure", place, "segment.bytes must be positive, not %d", c.Local.SegmentBytes)
	case c.Ack > AckOS:
		return tiers.E(tiers.InvalidConfig, "configure", place, "unknown value %d for strandline.ack: use fsync, interval or os", c.Ack)
	case c.Ack == AckInterval && c.FlushEvery <= 0:
		return tiers.E(tiers.InvalidConfig, "configure", place, "strandline.ack=interval requires a positive strandline.flush.interval.ms, not %s", c.FlushEvery)
	}
	return nil
}

// retentionDiffers reports whether retention decisions made under old are invalid under c.
func (c Config) retentionDiffers(old Config) bool {
	return c.Retention != old.Retention || c.Remote != old.Remote
}

// Identity identifies the partition of an owner, with its leader epoch and replica state.
type Identity struct {
	ID    tiers.PartitionID
	Name  tiers.TopicPartition
	Gen   tiers.HistoryGen
	Epoch tiers.LeaderEpoch // fixed for the owner's lifetime
	Node  tiers.NodeID
	Replication
	// LogStart is the log start offset in the control database. The larger of this and the local value
	// applies.
	LogStart tiers.Offset
	// Seal is the state of the switch to object-first. An owner serves one phase.
	Seal seal.State
	// FirstEpoch is at most the leader epoch with which the history began. It is 0 if that is unknown.
	FirstEpoch tiers.LeaderEpoch
}

// Fence is the fencing token that an owner sends with every control database change. It is checked in
// the change's transaction. A mismatch fails with StaleFence and changes nothing.
type Fence = catalog.Fence

// Registry is an owner's interface to the control database: remote segment rows and consumer progress.
// gateway/control implements it.
type Registry interface {
	Offsets

	// Segments returns every row of the partition's history, in order of base.
	Segments(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) ([]tiers.RemoteSegment, error)
	// CopyStarted adds a row in state CopyStarted.
	CopyStarted(ctx context.Context, f Fence, s tiers.RemoteSegment) error
	// CopyFinished moves the row to CopyFinished and stores the metadata of s.
	CopyFinished(ctx context.Context, f Fence, s tiers.RemoteSegment) error
	// DeleteStarted moves the row to DeleteStarted.
	DeleteStarted(ctx context.Context, f Fence, id tiers.SegmentID) error
	// DeleteFinished removes the row, which must be in DeleteStarted.
	DeleteFinished(ctx context.Context, f Fence, id tiers.SegmentID) error
	// SetInSync stores a new ISR. After an error the update may still have been applied. It fails
	// with Conflict, changing nothing, if a member restarted after its last fetch, because its
	// disk may have been replaced (KIP-903).
	SetInSync(ctx context.Context, f Fence, in []Member) error
	// RaiseLogStart advances the log start offset and returns once it is durable in the control
	// database and the bucket, if any (R8). A lower offset is a no-op. RemoteUnavailable means that
	// only the control database is known to have it, and the caller retries. After any other error
	// nothing was written.
	RaiseLogStart(ctx context.Context, f Fence, o tiers.Offset) error
}

// Deps holds an owner's immutable dependencies.
type Deps struct {
	FS        fsys.FS
	Dir       string // partition directory
	Disk      *local.Disk
	Space     *diskgate.Gate // delays writes while disk space is low; may be nil
	Cache     *remote.Cache  // nil if the node has no bucket
	WAL       *wal.WAL       // nil if the node cannot host object-first partitions
	Registry  Registry
	Policies  Policies   // nil if the node runs no retention policies
	Keeper    Keeper     // nil if removals cannot be undone
	Losses    LossRecord // may be nil on a single node
	Scheduler Scheduler
	Cleaner   CleanerDeps
	Cluster   string
	// MayDelete checks the node's claim on the bucket just before segment objects are deleted. An
	// error blocks the deletion. Nil always allows it.
	MayDelete func(ctx context.Context) error
	// MayEvict returns an error while no local segment may be deleted for having a remote copy. It may be nil.
	MayEvict func() error
	// LeaseError returns an error once the node's lease on the bucket has ended, which fences the
	// owner. It is called before every response and must not block. Nil: there is no lease.
	LeaseError func() error
	// Suspended returns an error while the node must neither acknowledge nor serve records. Unlike
	// LeaseError, it can return nil again. It must not block, and may be nil.
	Suspended func() error
	// Outage reports what a suspended node may still serve, because no node has the control database:
	// committed records, and acks=all writes that every replica confirms. It must not block, and may be nil.
	Outage func() (reads, writes bool)
	// SetElectable, if set, replaces Registry.SetInSync. intact lists the followers that have every
	// committed record, and may therefore become or stay eligible replicas. FencedLeaderEpoch means that
	// the change takes effect in a new leader epoch.
	SetElectable func(ctx context.Context, f Fence, in []Member, intact []tiers.NodeID) error
	// ReadReplica calls ReadDisk on another replica, for a repair. It may be nil.
	ReadReplica func(ctx context.Context, node tiers.NodeID, id Identity, want local.Range) (DiskPage, error)
	// FollowerLags reports whether a running follower has yet to copy the WAL up to end. It may be nil.
	FollowerLags func(ctx context.Context, id Identity, end tiers.Offset) bool
	// Outside wraps the steps of Open that wait for the bucket, so that the caller can open other
	// partitions meanwhile. If nil, they run directly.
	Outside func(call func())
	// ReplicaLag is how long a follower may lag before it leaves the ISR, like
	// replica.lag.time.max.ms. Zero means 30 s.
	ReplicaLag time.Duration
	// RetainEvery is the interval between retention passes, like Kafka's
	// log.retention.check.interval.ms. Zero means 5 minutes.
	RetainEvery time.Duration
	// TimeBounds returns the earliest and the latest time that it may be when the node's clock shows now.
	// Records age by the earlier one. It must not block. Nil trusts the node's clock.
	TimeBounds func(now time.Time) (earlier, later time.Time)
	// Acknowledged is the high watermark of an earlier owner in this process, or 0. A log that
	// ends below it has lost acknowledged records. It opens only with AcceptLoss, and then
	// continues at this offset.
	Acknowledged tiers.Offset
	AcceptLoss   bool
	// AcceptOnly, unless it is nil, limits what Open gives up with AcceptLoss. Open fails for any other loss.
	AcceptOnly *ShownLosses
	// DurableEnd is the View.DurableEnd of that owner, or 0. The records below it may have been committed without
	// its knowledge, so a log that lacks some must leave the ISR, unless it is the last one there.
	DurableEnd tiers.Offset
	// Recovering reports whether the WAL may be older than the disks, and the longest log of a sealed partition leads.
	// The WAL then continues after that log, and takes no direct appends before. A gap is filled from any replica.
	// It must not block, and may be nil.
	Recovering func() bool
	// Continuations is nil on a single node.
	Continuations ContinuationRecord
	// Unelected means that the partition has no leader since a rebuild, and that its replicas' logs are compared.
	Unelected bool
	// Rollbacks makes each log compare itself once with the bucket or its leader.
	Rollbacks Rollbacks
	// InSync reports whether the node is still in the ISR or eligible. If it is nil, the Identity decides.
	InSync func() bool
	// SetAside calls save with the name for a new directory, which it then shows to the operator. If it is nil, records
	// are set aside as files in the log's own directory.
	SetAside func(save func(dir string) error) error
	// RepeatedPurge is local.Options.RepeatedPurge, and may be nil.
	RepeatedPurge func(context.Context) (bool, error)
	// LostUpload counts as Acknowledged, unless the log has continued in a later leader epoch.
	LostUpload LostUpload
	// ReplicaEnd is the highest local log end among the other running replicas, or 0. A sealed partition
	// stays offline despite AcceptLoss if such a replica can take over without a lost segment.
	ReplicaEnd tiers.Offset
	// ReplicaLineage is that of the running replica which an unclean election would choose, or nil. With
	// AcceptLoss, it shows which of their records continue a log that has lost its own leader epochs.
	ReplicaLineage tiers.Lineage
	Now            func() time.Time
	NewID          func() tiers.SegmentID
	Log            hclog.Logger
	Metrics        *Metrics // may be nil
	// Jitter randomizes a retry delay. If nil, 50% to 100% of the delay is used.
	Jitter func(time.Duration) time.Duration
	// QueueBytes limits the size of queued appends; further callers block. Zero means 32 MiB.
	QueueBytes int64
}

// Owner is the entry point to one partition. All methods are safe for concurrent use.
type Owner struct {
	id    Identity
	deps  Deps
	place string // names the partition in errors

	metrics *metrics.Set
	reader  *read.Reader

	keptStart       tiers.Offset  // see state.keptStart
	keptEpochs      tiers.Lineage // see state.keptEpochs
	hadTransactions bool          // in the producer state, when the log opened

	config           atomic.Pointer[Config] // the settings that Append validates against
	view             atomic.Pointer[View]
	subs             view.Subscribers
	watchers         view.Subscribers
	progress         *replication.Tracker // of the other replicas
	appendBudget     *semaphore.Weighted  // bytes of appends in progress
	appendBudgetSize int64
	cleaning         *semaphore.Weighted // held by a compaction pass or a step of an excision
	losses           cleaner.Losses
	offered          atomic.Pointer[repair.Source] // by a backup, in place of damaged WAL objects
	cleanerQueue     *jobs.Cleaner
	transactions     *openTransactions

	// Channels to the loop. mail and successors are unbuffered. A queued append can be withdrawn
	// until the loop claims it.
	appends    chan *appendCall
	mail       chan loopRequest
	successors chan successor
	outcomes   chan finished // buffers the outcomes of all jobs in flight, so workers never block

	wal       *wal.Log      // nil unless the partition is sealed
	switching atomic.Bool   // a handoff that is part of a switch has begun
	replaced  chan struct{} // closed when that handoff ends
	next      *Owner        // its result, which may be nil; set before replaced is closed

	fenced    atomic.Pointer[error]
	fenceOnce sync.Once
	fence     chan struct{} // closed after fenced was set

	expiredLogged atomic.Int64 // when reportExpired last logged, in Unix milliseconds

	damage         *repair.Log
	endPreparation atomic.Pointer[context.CancelCauseFunc] // of the last advanceJob.prepare

	verifying atomic.Bool  // Verify or AcceptLoss is running
	accepting atomic.Int32 // the calls of AcceptLoss

	closeOnce sync.Once
	closing   chan struct{}
	closeCtx  context.Context // of the first Close; set before closing is closed
	done      chan struct{}
	closeErr  error // set before done is closed
}

// Open opens the partition's local log, or starts an empty one at the end of the remote segments,
// and runs the loop until Close. It blocks while the log recovers.
func Open(ctx context.Context, id Identity, c Config, d Deps) (*Owner, error) {
	s, err := openState(ctx, id, c, d)
	if err != nil {
		return nil, err
	}
	return begin(s, d), nil
}

// begin starts the owner of s.
func begin(s *state, d Deps) *Owner {
	o := newOwner(s, d)
	o.publish(s)
	go o.loop(s)
	return o
}

// View returns the latest published state. It is never nil.
func (o *Owner) View() *View { return o.view.Load() }

// Identity returns the identity that the owner was opened with.
func (o *Owner) Identity() Identity { return o.id }

// loopRequest is a request for the loop.
type loopRequest struct {
	step func(*state)
	ran  chan struct{} // closed once the View reflects the step
}

// do runs step on the loop and waits until the View reflects it. The caller may read variables that
// step writes only if do returns nil, because step may still run after ctx ends.
func (o *Owner) do(ctx context.Context, op string, step func(*state)) error {
	if err := o.checkOpen(op); err != nil {
		return err
	}
	l := loopRequest{step, make(chan struct{})}
	select {
	case o.mail <- l:
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, op, o.place, "%w", context.Cause(ctx))
	case <-o.done:
		return o.closed(op)
	}
	select {
	case <-l.ran:
		return nil
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, op, o.place, "stopped waiting for the operation, so its outcome is unknown: %w", context.Cause(ctx))
	}
}

// try is do for a step that can fail.
func (o *Owner) try(ctx context.Context, op string, step func(*state) error) error {
	var failed error
	if err := o.do(ctx, op, func(s *state) { failed = step(s) }); err != nil {
		return err
	}
	return failed
}

// query is do for a step with a result.
func query[T any](ctx context.Context, o *Owner, op string, step func(*state) (T, error)) (none T, _ error) {
	var result T
	if err := o.try(ctx, op, func(s *state) (err error) { result, err = step(s); return err }); err != nil {
		return none, err
	}
	return result, nil
}

// await is do for a step that passes response to an activity, and then waits for that response.
// after describes the state of the operation if ctx ends first.
func (o *Owner) await(ctx context.Context, op, after string, step func(s *state, response chan<- error)) error {
	response := make(chan error, 1)
	if err := o.do(ctx, op, func(s *state) { step(s, response) }); err != nil {
		return err
	}
	select {
	case err := <-response:
		_ = o.do(ctx, op, func(*state) {}) // waits for the View that reflects the result
		return err
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, op, o.place, "stopped waiting%s: %w", after, context.Cause(ctx))
	}
}

// checkOpen returns an error if the owner is fenced or closing.
func (o *Owner) checkOpen(op string) error {
	if isClosed(o.closing) {
		return o.closed(op)
	}
	return o.fencedErr(op)
}

// closed returns the error for calls on a closed owner: the fencing reason, if it was fenced.
func (o *Owner) closed(op string) error {
	if err := o.fencedErr(op); err != nil {
		return err
	}
	return tiers.E(tiers.Closed, op, o.place, "the partition is being closed on this node")
}

func (o *Owner) suspended() error {
	if o.deps.Suspended == nil {
		return nil
	}
	return o.deps.Suspended()
}

func (o *Owner) leaseError() error {
	if o.deps.LeaseError == nil {
		return nil
	}
	return o.deps.LeaseError()
}

func (o *Owner) fencedErr(op string) error {
	// After a pause, a request in flight can finish before any timer fences the node.
	if err := o.leaseError(); err != nil {
		o.Fence(err)
	}
	reason := o.fenced.Load()
	switch {
	case reason == nil:
		return nil
	case tiers.KindOf(*reason) == tiers.HistoryChanged, tiers.KindOf(*reason) == tiers.UnknownTopicOrPartition:
		return tiers.E(tiers.Other, op, o.place, "%w", *reason)
	case o.over():
		return tiers.E(tiers.NotLeader, op, o.place, "%w", *reason)
	}
	return tiers.E(tiers.NotLeader, op, o.place, "another node or process took over from this node: %w", *reason)
}

// over reports whether the owner was fenced only because its leader epoch ended, through an
// election or a purge.
func (o *Owner) over() bool {
	reason := o.fenced.Load()
	return reason != nil && (tiers.KindOf(*reason) == tiers.HistoryChanged || tiers.KindOf(*reason) == tiers.FencedLeaderEpoch)
}

// Fence stops the owner from acknowledging, serving or uploading, because the node, its claim or
// the partition's history was replaced. All calls, including those in flight, fail with
// NotLeader, or with HistoryChanged (H5) or UnknownTopicOrPartition if reason has that kind. If reason
// is HistoryChanged or FencedLeaderEpoch, requests carrying the ended epoch get FencedLeaderEpoch. Only
// Close and Succeed still work.
func (o *Owner) Fence(reason error) {
	o.fenceOnce.Do(func() {
		o.fenced.Store(&reason)
		close(o.fence)
	})
}

// Configure changes the settings. When it sets a legal hold, it waits for pending log start
// updates, after which the log start is fixed. If the wait fails, the settings still apply and
// the error gives the offset up to which records may be deleted.
func (o *Owner) Configure(ctx context.Context, c Config) (err error) {
	if err := c.check(o.place); err != nil {
		return err
	}
	var moving, committing <-chan struct{}
	if err := o.try(ctx, "configure", func(s *state) error {
		moving, committing = s.logStart.moving(), s.cleaner.replacing()
		return s.onConfigure(c)
	}); err != nil {
		return err
	}
	o.config.Store(&c)
	o.interruptIfHeld()
	if c.Retention.LegalHold && committing != nil {
		select {
		case <-committing:
		case <-ctx.Done():
			return tiers.E(tiers.TimedOut, "configure", o.place, "the legal hold is set, but a compaction in progress may still replace one segment: %w", context.Cause(ctx))
		}
	}
	if !c.Retention.LegalHold || moving == nil {
		return nil
	}
	select {
	case <-moving:
		return o.confirmLogStart(ctx)
	case <-o.done:
		return nil
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, "configure", o.place, "the legal hold is set, but a deletion in progress may still advance the log start offset: %w", context.Cause(ctx))
	}
}

func (s *state) onConfigure(c Config) error {
	if err := s.offline(); err != nil {
		return err
	}
	stricter := c.Ack == AckFsync && s.config.Ack != AckFsync
	old := s.config
	s.config = c
	s.local.Configure(c.Local)
	for _, a := range s.registered {
		a.configure(s, old)
	}
	if stricter {
		// Records acknowledged under the old mode are already visible. They must be durable before the
		// first acknowledgement under the new mode.
		return s.sync()
	}
	return nil
}

// Roll closes the active segment, unless it is empty.
func (o *Owner) Roll(ctx context.Context) error {
	if err := o.awaitConsolidated(ctx, "roll"); err != nil {
		return err
	}
	return o.try(ctx, "roll", (*state).onRoll)
}

func (s *state) onRoll() error {
	if err := s.offline(); err != nil {
		return err
	}
	if err := s.local.Roll(); err != nil {
		return s.diskFailed("roll", err)
	}
	return nil
}
