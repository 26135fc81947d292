package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func (h *host) newSlot(t control.Topic, p control.Partition, c partition.Config) *slot {
	s := &slot{
		identity: partition.Identity{
			ID:       tiers.PartitionID{Topic: t.ID, Index: p.Index},
			Name:     tiers.TopicPartition{Topic: t.Deletion().Name, Partition: p.Index},
			Gen:      p.Gen,
			Epoch:    p.Epoch,
			Node:     h.o.Node.ID,
			LogStart: p.LogStart,
			Seal:     p.Seal,

			FirstEpoch: p.FirstEpoch,

			Replication: partition.Replication{
				Leader: p.Leader, Replicas: p.Replicas, InSync: p.InSync,
				Eligible: p.Placement.Eligible, Adding: p.Adding(),
			},
		},
		tried:    make(chan struct{}),
		nudge:    make(chan struct{}, 1),
		config:   c,
		diskLost: p.Placement.DiskLost && p.Leader == h.o.Node.ID,
	}
	if h.losses != nil {
		h.losses.outdate()
	}
	if p.Placement.Rebuilt {
		s.identity.Leader = noLeader
	}
	s.life, s.stop = context.WithCancel(h.life)
	why := tiers.E(tiers.NotLeader, "find partition", s.identity.Name.String(), "the partition is being opened")
	if !h.has(s.identity) {
		why = tiers.E(tiers.NotLeader, "find partition", s.identity.Name.String(), "the partition's leader is node %d", p.Leader)
		s.once.Do(func() { close(s.tried) })
	}
	s.state.Store(&slotState{err: why})
	return s
}

// begin starts to open the slot's partition, unless it is opening or closed. broken, if not nil, is
// a failed owner to close first, and why is its error.
func (h *host) begin(s *slot, broken *partition.Owner, why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.attempts != nil {
		return
	}
	s.attempts = make(chan struct{})
	h.tasks.Go(func() { h.keepOpening(s, broken, why) })
}

// keepOpening retries until the partition opens: quickly after transient errors, and slowly after
// those that need an operator.
func (h *host) keepOpening(s *slot, broken *partition.Owner, why error) {
	defer s.end()
	h.publishStart(s)
	if h.inherit(s) {
		s.notify(nil)
		return
	}
	if !h.has(s.identity) {
		h.removeReplica(s)
		return
	}
	if broken != nil && !h.replace(s, broken, why) {
		return
	}
	for failures := 0; ; failures++ {
		requests, err := h.tryOpen(s)
		if s.life.Err() != nil {
			deliver(requests, s.closing())
			return
		}
		if err == nil {
			deliver(requests, nil)
			s.notify(nil)
			return
		}
		wait := reopenPause(err, failures)
		h.goOffline(s, err, wait)
		deliver(requests, err) // a request may read the slot's state next
		wake(h.switches)
		if errors.Is(err, errEpochUsed) {
			wake(h.renewals)
		}
		s.once.Do(func() { close(s.tried) })
		if !s.rest(wait) {
			return
		}
	}
}

// replace closes a failed owner, and backs off if it fails repeatedly. It returns false if the slot
// was closed.
func (h *host) replace(s *slot, broken *partition.Owner, why error) bool {
	v, name := broken.View(), s.identity.Name.String()
	s.mu.Lock()
	s.acked = max(s.acked, v.HighWatermark)
	if h.o.Now().Sub(s.openedAt) > stableAfter {
		s.relapse = 0
	}
	wait := s.relapse
	s.relapse = min(max(2*s.relapse, firstReopen), lastSlow)
	if !s.closed {
		s.state.Store(&slotState{leaving: broken, offline: true, err: tiers.E(tiers.StorageFailed, "find partition", name, "the partition is offline and being reopened: %w", why)})
	}
	s.mu.Unlock()
	h.o.Log.Warn("reopening a partition after a disk failure", "partition", name, "retry_in", wait, "high_watermark", v.HighWatermark, "err", why)
	ctx, cancel := context.WithTimeout(s.life, closeBroken)
	defer cancel()
	if err := broken.Close(ctx); err != nil {
		h.o.Log.Debug("failed to close the partition", "partition", name, "err", err)
	}
	s.mu.Lock()
	s.closedAt, s.started = h.o.Now(), max(s.started, broken.View().LogStart)
	s.durable = broken.View().DurableEnd
	s.mu.Unlock()
	return wait == 0 || s.rest(wait)
}

func (h *host) goOffline(s *slot, err error, wait time.Duration) {
	name := s.identity.Name.String()
	s.state.Store(&slotState{
		offline: true,
		remote:  remoteCause(err),
		err:     tiers.E(tiers.StorageFailed, "find partition", name, "the partition is offline: %w", err),
	})
	s.mu.Lock()
	again := s.logged == err.Error()
	s.logged, s.shown = err.Error(), s.shown.With(err)
	s.mu.Unlock()
	switch {
	case again, errors.Is(err, trash.ErrAbandoned): // already logged
	case transient(err):
		h.o.Log.Warn("partition is offline; opening it will be retried", "partition", name, "retry_in", wait, "err", err)
	default:
		h.o.Log.Error("partition is offline; fix the cause, then wait for the retry or run `strandline topic reopen`", "partition", name, "retry_in", wait, "err", err)
	}
}

// tryOpen makes one attempt to open the partition, and returns the requests that preceded it. An
// accepted loss applies only to this attempt.
func (h *host) tryOpen(s *slot) (requests []chan error, err error) {
	ctx := s.life
	turn := opening{places: h.openings}
	defer turn.leave()
	if err := turn.enter(ctx); err != nil {
		return nil, err
	}
	s.mu.Lock()
	requests, s.waiting = s.waiting, nil
	id, config, deps, closedAt, started := s.identity, s.config, h.deps(s.identity), s.closedAt, s.started
	deps.Acknowledged, deps.DurableEnd = s.acked, s.durable
	if s.accepted != nil {
		deps.AcceptLoss, deps.ReplicaEnd = true, s.accepted.replicaEnd
		deps.ReplicaLineage, deps.AcceptOnly = s.accepted.replicaLineage, s.accepted.only
		s.accepted = nil
	}
	deps.Outside = func(call func()) { turn.outside(ctx, call) }
	s.mu.Unlock()
	if err := h.o.Trash.BeforeOpen(id, deps); err != nil {
		return requests, err
	}
	if s.diskLost {
		s.readRemains(ctx, id, config, deps)
		return requests, errDiskLost(id.Name.String())
	}
	if err := h.checkEpoch(s); err != nil {
		return requests, err
	}
	if !closedAt.IsZero() { // its owner may have raised the log start or changed the in-sync replicas
		turn.outside(ctx, func() { id.LogStart, err = h.startAgain(ctx, &id, closedAt, max(id.LogStart, started)) })
		if err != nil {
			return requests, err
		}
	}
	owner, err := partition.Open(ctx, id, config, deps)
	if errors.Is(err, partition.ErrLossAnnounced) {
		s.epochUsed.Store(true)
		err = cmp.Or(h.checkEpoch(s), err)
	}
	if errors.Is(err, partition.ErrIncomplete) { // the next attempt reads the in-sync replicas again
		s.mu.Lock()
		s.closedAt = h.o.Now()
		s.mu.Unlock()
	}
	if err != nil {
		return requests, err
	}
	h.serve(ctx, s, owner, config)
	return requests, nil
}

// serve publishes the owner, and applies the fences and settings that arrived while it opened.
func (h *host) serve(ctx context.Context, s *slot, owner *partition.Owner, opened partition.Config) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if was := s.state.Load(); was.offline {
		h.o.Log.Info("partition is back online", "partition", s.identity.Name.String(), "log_end", owner.View().LogEnd)
	}
	s.openedAt, s.logged, s.accepted = h.o.Now(), "", nil
	s.acked, s.durable, s.shown = 0, 0, partition.ShownLosses{}
	s.epochUsed.Store(true)
	s.state.Store(&slotState{owner: owner})
	h.ownersChanged.Broadcast()
	// fence stores the reason before it reads the slots, and the owner is stored here before the reason
	// is read, so one of the two sees the other.
	if reason := h.guard.Fenced(); reason != nil {
		owner.Fence(reason)
	}
	if reason := cmp.Or(s.purged.Load(), s.deleted.Load()); reason != nil { // likewise endHistory and fenceDeleted
		owner.Fence(reason)
	}
	if s.config != opened {
		if err := owner.Configure(ctx, s.config); err != nil {
			h.o.Log.Error("failed to apply settings to a partition", "partition", s.identity.Name.String(), "err", err)
		}
	}
}

func (h *host) deps(id partition.Identity) partition.Deps {
	d := partition.Deps{
		FS:          h.o.FS,
		Dir:         PartitionDir(h.o.DataDir, id.ID),
		Disk:        h.o.Disk,
		Space:       h.o.Space,
		Cache:       h.o.Cache,
		WAL:         h.wal,
		Registry:    h.registry,
		Keeper:      h.keeper,
		Scheduler:   h.o.Scheduler,
		Policies:    h.policies(),
		Cleaner:     h.o.Cleaner,
		MayDelete:   h.guard.MayDelete,
		LeaseError:  h.guard.LeaseCheck(),
		Suspended:   h.o.suspended,
		RetainEvery: h.o.RetainEvery,
		ReplicaLag:  h.o.ReplicaLag,
		Cluster:     h.o.Node.Cluster,
		Now:         h.o.Now,
		TimeBounds:  h.o.Clock.Bounds,
		NewID:       h.o.NewID,
		ReadReplica: h.repairs.ReadReplica,
		LostUpload:  h.lostUpload(id),
		Log:         h.o.Log.Named("partition").With("partition", id.Name.String()),
		Metrics:     h.o.Metrics,
	}
	d.MayEvict = h.o.bucketPending
	d.SetAside = func(save func(dir string) error) error { return h.setAsideWith(id.ID, save) }
	d.Recovering, d.Unelected = h.o.Recovering, id.Leader == noLeader
	if h.losses != nil {
		d.Losses = h.losses
		if h.o.Cluster != nil {
			d.Continuations = h.losses
		}
	}
	if h.o.ReadOnly != nil {
		d.Outage = func() (reads, writes bool) { return true, false }
	}
	if m := h.o.Cluster; m != nil {
		d.SetElectable, d.Outage = m.SetElectable, m.Outage
		d.FollowerLags = h.followerLags
		d.Rollbacks.Possible, d.Rollbacks.Certain = m.Rollbacks()
		d.Rollbacks.Skipped = m.SkippedSinceRollback()
		d.Rollbacks.Unskipped = m.Unskipped()
		d.Rollbacks.Returned = m.Returned()
		d.InSync = func() bool { return h.inSync(id.ID) }
		d.RepeatedPurge = func(ctx context.Context) (bool, error) { return h.repeatedPurge(ctx, id) }
	}
	return d
}

// closeSlots closes many partitions at once, a bounded number at a time.
func (h *host) closeSlots(ctx context.Context, slots []*slot) error {
	var (
		g    errgroup.Group
		mu   sync.Mutex
		errs []error
	)
	g.SetLimit(max(32, h.o.OpenAtOnce))
	for _, s := range slots {
		g.Go(func() error {
			if err := s.close(ctx); err != nil {
				mu.Lock()
				defer mu.Unlock()
				errs = append(errs, fmt.Errorf("close partition %s: %w", s.identity.Name, err))
			}
			return nil
		})
	}
	_ = g.Wait() // errs holds all errors
	return errors.Join(errs...)
}
