package partition

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/catalog"
	"github.com/strandline-io/strandline/tiers/internal/metrics"
	"github.com/strandline-io/strandline/tiers/internal/read"
	"github.com/strandline-io/strandline/tiers/internal/repair"
	"github.com/strandline-io/strandline/tiers/internal/replication"
	"github.com/strandline-io/strandline/tiers/internal/view"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/remote"
)

// environment holds the identity and dependencies of an owner. It never changes.
type environment struct {
	id         Identity
	place      string // names the partition in errors
	opened     time.Time
	cluster    string
	bucket     bool // the node has an object store
	now        func() time.Time
	timeBounds func(time.Time) (earlier, later time.Time)
	newID      func() tiers.SegmentID
	jitter     func(time.Duration) time.Duration
	log        hclog.Logger
	metrics    *metrics.Set
	full       func() error // returns an error while the disk is full
	policies   Policies     // nil if the node runs no policies
	buffers    *local.Buffers
	damage     *repair.Log
	progress   *replication.Tracker // of the followers

	transactions *openTransactions
}

// state is the mutable state of a partition in one leader epoch. Only the loop goroutine
// accesses it, and no struct may store a *state. Its own fields describe the log; the state
// of background work belongs to the activities.
type state struct {
	environment
	config Config

	// The local tier.
	local           *local.Log
	history         tiers.HistoryID
	incarnation     uint64               // incremented when the local log is replaced (F6)
	committed       tiers.Offset         // the high watermark; see marks
	unsynced        bool                 // Owner.commitOverlapped is running
	settled         bool                 // see view.View.Settled
	diskErrorLogged map[string]time.Time // when a failure was last logged, by operation

	// The remote tier.
	catalog  *catalog.Catalog
	lagGauge metrics.Share // this partition's share of the upload lag gauge, in bytes

	wal       objectFirst
	excisions excisionState                           // the content of the erasure-checkpoint file
	setAside  func(save func(dir string) error) error // Deps.SetAside
	continued continuationState
	givenUp   []local.Range // the accepted losses in the local log when it opened

	startsAfterLoss bool // an accepted loss ended at the log start when the log opened

	// damagedUpload is the last interrupted upload that an opening leader needs, and has found damaged. Only committed
	// records are uploaded, so their offsets must not be assigned again.
	damagedUpload tiers.RemoteSegment

	// Followers only.
	leaderHighWatermark tiers.Offset
	matched             tiers.Offset // the leader is known to have the same records below it, as durably as required
	hidden              tiers.Offset // the high watermark before hideUnproven, for an opening leader
	contestedEnd        tiers.Offset // a truncation below it keeps a copy, because an accepted loss asks for one
	checked             bool         // the leader has answered a fetch without finding a divergence
	unaligned           bool         // the log must compare its start and its earliest epochs with the leader's
	diverged            bool         // that comparison has found discarded records
	blank               bool         // the log has none of the leader's records, and must get its starting state from it
	doubt               doubt
	lastBatch           string // see Position.LastBatch
	silentAnswers       int    // see maxSilentAnswers

	// Background work.
	activities
	registered []registration // the result of activities.list
	plannedAt  time.Time      // when onPlan last ran

	// Reasons to reject requests.
	handedOff bool  // a successor owns the log
	failed    error // the disk failed
	fenced    error // the owner was replaced
	ended     error // the owner is closed
	closing   bool

	// The output of the last step.
	todo []job // jobs for the loop to start
	view *View // the last View published
}

type tokens = view.Tokens

const noLimit = view.NoLimit

func (s *state) tokens() tokens {
	return tokens{History: s.history, Incarnation: s.incarnation, Truncations: s.local.Truncations(), Epoch: s.id.Epoch}
}

// tools holds the immutable dependencies that a worker may use.
type tools struct {
	owner    *Owner
	cache    *remote.Cache
	rows     Registry
	policies Policies
	may      func(context.Context) error // Deps.MayDelete
	reader   *read.Reader
}

func (o *Owner) tools() tools {
	return tools{
		owner: o,
		cache: o.deps.Cache, rows: o.deps.Registry, policies: o.deps.Policies, may: o.deps.MayDelete, reader: o.reader,
	}
}

// mayDelete returns an error if this node may not currently delete objects from the bucket.
func (t tools) mayDelete(ctx context.Context) error {
	if t.may == nil {
		return nil
	}
	return t.may(ctx)
}

// offline returns why the partition is offline, or nil.
func (s *state) offline() error {
	switch {
	case s.ended != nil:
		return s.ended
	case s.fenced != nil:
		return s.fenced
	}
	return s.failed
}

// marks returns the current offsets. The high watermark is the ISR's lowest synced offset in
// fsync mode, and otherwise its lowest log end. Only truncation lowers it.
func (s *state) marks() tiers.Watermarks {
	if s.sealed() {
		return s.sealedMarks()
	}
	w := tiers.Watermarks{LogStart: s.authority().Start, LocalLogStart: s.local.LocalLogStart(), LogEnd: s.local.LogEnd()}
	safe := w.LogEnd
	if s.config.Ack == AckFsync {
		safe = s.local.Flushed()
	}
	s.committed = min(max(s.committed, s.agreed(safe), w.LogStart), w.LogEnd)
	w.HighWatermark = s.committed
	w.LastStable = max(w.LogStart, s.local.LastStable(w.HighWatermark))
	w.RemoteEnd = min(s.covered(w), max(w.LastStable, w.LogStart))
	return w
}

// covered returns the end of the contiguous uploaded range (R5), capped at the high watermark. It
// is derived, never stored, and may decrease.
func (s *state) covered(w tiers.Watermarks) tiers.Offset {
	return max(w.LogStart, min(s.catalog.Coverage(s.authority().Lineage, w.LogStart), w.HighWatermark))
}

// sync makes the log durable. A failure takes the partition offline.
func (s *state) sync() error { return s.syncWith(s.local.Commit) }

// syncWith is sync with a function that calls the log's Commit.
func (s *state) syncWith(commit func() error) error {
	began := s.now()
	if err := commit(); err != nil {
		return s.diskFailed("sync", err)
	}
	s.metrics.SyncSeconds.Observe(s.now().Sub(began).Seconds())
	s.flusher.synced()
	return nil
}

// diskFailed wraps a disk error as StorageFailed. If the on-disk state is unknown, the partition
// goes offline until it is reopened.
func (s *state) diskFailed(op string, err error) error {
	failed := tiers.E(tiers.StorageFailed, op, s.place, "%w", err)
	switch {
	case errors.Is(err, local.ErrFull):
		return failed // the disk logs this once for all partitions
	case s.local.Broken() == nil:
		s.logDiskError(op, err)
		return failed
	}
	if s.failed == nil {
		s.failed = failed
		s.metrics.Offline.Add(1)
		s.stopActivities(failed)
		s.log.Error("partition is offline until it is reopened: a failed disk operation left its on-disk state unknown", "op", op, "err", err)
	}
	return failed
}

// diskErrorLogInterval rate-limits the logging of disk errors, since producers retry many times a
// second.
const diskErrorLogInterval = time.Minute

func (s *state) logDiskError(op string, err error) {
	now := s.now()
	if at, ok := s.diskErrorLogged[op]; ok && now.Sub(at) < diskErrorLogInterval {
		return
	}
	if s.diskErrorLogged == nil {
		s.diskErrorLogged = map[string]time.Time{}
	}
	s.diskErrorLogged[op] = now
	s.log.Error("disk operation failed; the log is unchanged", "op", op, "err", err)
}
