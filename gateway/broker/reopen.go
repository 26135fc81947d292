package broker

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
)

// After a disk failure, a partition is closed and reopened without a restart. If it then lacks
// records that this process acknowledged, it stays offline until an operator accepts the loss.

// guardEvery is the interval between checks of the disk and the partitions.
const guardEvery = time.Second

// diskLoop monitors free space and reopens failed partitions.
func (h *host) diskLoop(ctx context.Context) {
	h.checkDisk()
	t := time.NewTicker(guardEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-h.reopens:
		case <-ctx.Done():
			return
		}
		h.checkDisk()
	}
}

func (h *host) checkDisk() {
	h.guarding.while(h.o.Now, func() {
		h.o.Disk.CheckRoom()
		h.forgetRemovedAside()
		if err := h.o.Disk.Mend(); err != nil {
			h.o.Log.Debug("disk is still offline", "err", err)
		}
	})
	if h.guard.Fenced() != nil {
		return
	}
	gone := h.o.Disk.Failed()
	if !errors.Is(gone, local.ErrGone) {
		gone = nil
	}
	for _, s := range h.catalog.Load().slots() {
		o := s.state.Load().owner
		switch {
		case o == nil:
		case failed(o):
			h.begin(s, o, o.View().Err)
		case gone != nil: // an idle partition does not notice that its files are missing
			h.begin(s, o, gone)
		case h.o.Trash.Abandons(s.identity.ID.Topic):
			h.begin(s, o, trash.ErrAbandoned)
		}
	}
}

// failed reports whether the owner's disk failed, as opposed to its being closed
// or replaced.
func failed(o *partition.Owner) bool {
	err := o.View().Err
	return err != nil && tiers.KindOf(err) == tiers.StorageFailed
}

// Reopen retries an offline partition now and returns the result. With acceptLoss, the partition
// opens although acknowledged records are missing, and its unreadable ranges are skipped.
// A partition without a leader then gets one in an unclean election. That request, and one
// that finds a new loss while a replica is stopped, must be repeated to accept what it has found.
func (b *Broker) Reopen(ctx context.Context, topic string, index int32, acceptLoss bool) error {
	tp := tiers.TopicPartition{Topic: topic, Partition: index}
	if acceptLoss {
		_, err := b.acceptLoss(ctx, tp)
		return err
	}
	s, err := b.host.slotOf(tp)
	if err != nil {
		return err
	}
	b.reopenFollowers(ctx, tp)
	switch p := b.row(tp); { // this node's replica may be open, but have no leader
	case p.Placement.Rebuilt:
		return errRebuilt(s.identity)
	case cluster.SwitchForbidsUnclean(p) && b.leaderless(tp):
		return tiers.E(tiers.NotLeader, opReopen, tp.String(), "it has no leader during its switch to object-first "+
			"storage: see `strandline topic switch %s --status`", topic)
	case p.Placement.DiskLost:
		return errDiskLost(tp.String())
	case b.leaderless(tp):
		return tiers.E(tiers.NotLeader, opReopen, tp.String(), "its leader, node %d, is offline: start that node, or "+
			"elect a replica that may lack acknowledged records with `strandline topic elect %s/%d --unclean`",
			p.Leader, topic, index)
	}
	if s, err = b.host.slotOf(tp); err != nil { // a follower that has opened may have begun a new epoch
		return err
	}
	if err := b.host.retry(ctx, s, nil); err != nil {
		return b.reopenOnReturned(ctx, s, err)
	}
	return nil
}

const opReopen = "reopen partition"

// leaderless reports whether no node of the cluster serves a partition.
func (b *Broker) leaderless(tp tiers.TopicPartition) bool {
	return b.o.Cluster != nil && !b.o.Cluster.State().HasLeader(b.row(tp))
}

// slotOf returns the slot of a partition that is to be reopened.
func (h *host) slotOf(tp tiers.TopicPartition) (*slot, error) {
	if err := h.guard.Lost(opReopen, tp.Topic); err != nil {
		return nil, err
	}
	e, ok := h.catalog.Load().byName[tp.Topic]
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, opReopen, tp.Topic, "there is no such topic")
	}
	if tp.Partition < 0 || int(tp.Partition) >= len(e.slots) {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, opReopen, tp.Topic,
			"partition %d does not exist; the topic's partition count is %d", tp.Partition, len(e.slots))
	}
	return e.slots[tp.Partition], nil
}

// acceptance lets one attempt open a partition without acknowledged records.
type acceptance struct {
	replicaEnd     tiers.Offset // see partition.Deps.ReplicaEnd
	replicaLineage tiers.Lineage
	only           *partition.ShownLosses
}

// retry makes an attempt to open this node's replica now, unless it is open. accepted may be nil.
func (h *host) retry(ctx context.Context, s *slot, accepted *acceptance) error {
	err := h.retryInEpoch(ctx, s, accepted)
	if err == nil {
		return nil
	}
	if next := h.awaitRenewal(ctx, s); next != nil && (accepted == nil || next.identity.Leads()) {
		return h.retryInEpoch(ctx, next, accepted)
	}
	return err
}

func (h *host) retryInEpoch(ctx context.Context, s *slot, accepted *acceptance) error {
	outcome := s.await(accepted)
	if outcome == nil {
		return nil
	}
	wake(h.reopens)
	select {
	case err := <-outcome:
		return err
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, opReopen, s.identity.Name.Topic,
			"partition %d is still opening in the background: %w", s.identity.ID.Index, context.Cause(ctx))
	}
}

// await requests an attempt now and returns a channel for its result, or nil if the partition is
// open.
func (s *slot) await(accepted *acceptance) <-chan error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.state.Load().owner; o != nil && !failed(o) {
		return nil
	}
	outcome := make(chan error, 1)
	switch st := s.state.Load(); {
	case s.closed:
		outcome <- s.closing()
		return outcome
	case st.owner == nil && s.attempts == nil: // the partition is on another node
		outcome <- st.err
		return outcome
	}
	s.accepted = cmp.Or(accepted, s.accepted)
	s.waiting = append(s.waiting, outcome)
	select {
	case s.nudge <- struct{}{}:
	default: // already requested
	}
	return outcome
}

// startAgain refreshes id's in-sync replicas and returns the log start for a reopened partition. A
// stored log start above had applies only once it is in the bucket, because objects below it are
// deleted.
func (h *host) startAgain(ctx context.Context, id *partition.Identity, closedAt time.Time, had tiers.Offset) (tiers.Offset, error) {
	p, err := h.rows.partition(ctx, h, id.ID, id.Epoch, closedAt)
	if p.Gen == id.Gen && p.Epoch == id.Epoch {
		id.InSync = p.InSync
	} else if err == nil && h.o.Cluster != nil {
		err = tiers.E(tiers.TimedOut, "open partition", id.Name.String(), "leader epoch %d has ended, and this node has not received the new leader epoch yet", id.Epoch)
	}
	row := p.LogStart
	if err != nil || row <= had {
		return had, err
	}
	rev, err := h.o.Store.LastRev(ctx)
	if err != nil {
		return had, tiers.E(tiers.Other, "open partition", id.Name.String(), "read the latest metadata revision: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, h.o.ClaimEvery) // the partition can open with the old log start
	defer cancel()
	err = h.guard.PutChanges(ctx, rev)
	switch {
	case err == nil:
		return row, nil
	case h.guard.Fenced() != nil:
		return had, err
	}
	wake(h.flushes)
	h.o.Log.Warn("the change of the log start offset is not backed up to the bucket yet; opening the partition with the previous log start offset",
		"partition", id.Name.String(), "log_start", had, "new_log_start", row, "err", err)
	return had, nil
}

// rowsAsOf caches the rows of all partitions, because a disk failure reopens thousands at once.
type rowsAsOf struct {
	turn chan struct{} // held during the read
	read time.Time     // when the read began
	rows map[tiers.PartitionID]control.Partition
}

// partition returns a row as of some moment after since and after the start of a leader epoch, or the
// zero value if it was deleted.
func (r *rowsAsOf) partition(
	ctx context.Context, h *host, id tiers.PartitionID, epoch tiers.LeaderEpoch, since time.Time,
) (control.Partition, error) {
	r.turn <- struct{}{}
	defer func() { <-r.turn }()
	if !r.read.After(since) || r.rows[id].Epoch < epoch {
		began := h.o.Now()
		topics, err := h.o.Store.Topics(ctx)
		if err != nil {
			return control.Partition{}, tiers.E(tiers.Other, "open partition", id.String(), "read the partition's metadata: %w", err)
		}
		r.read, r.rows = began, map[tiers.PartitionID]control.Partition{}
		for _, t := range topics {
			for _, p := range t.Partitions {
				r.rows[tiers.PartitionID{Topic: t.ID, Index: p.Index}] = p
			}
		}
	}
	return r.rows[id], nil
}
