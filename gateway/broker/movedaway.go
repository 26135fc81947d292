package broker

// A new replica copies only the end of the log, and is in sync without the earlier records whose upload or commit is
// lost. A replica that has moved away may have their last copy, so it is deleted only once the leader has answered that
// it can read the whole log.

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	firstLeaderQuestion = 50 * time.Millisecond // the leader enters the new epoch at the same time
	leaderAnswerTimeout = 10 * time.Second
)

// removeReplica deletes or sets aside the local log of a partition that was reassigned to other nodes.
func (h *host) removeReplica(s *slot) {
	for failures := 0; ; failures++ {
		err := h.tryRemoveReplica(s)
		if err == nil {
			return
		}
		wait := pause.Doubled(firstLeaderQuestion, lastReopen, failures)
		if !s.rest(wait) {
			return
		}
		if wait == lastReopen {
			h.o.Log.Warn("cannot delete the local replica of a reassigned partition yet; retrying",
				"partition", s.identity.Name.String(), "err", err)
		}
	}
}

func (h *host) tryRemoveReplica(s *slot) error {
	id, dir := s.identity.ID, PartitionDir(h.o.DataDir, s.identity.ID)
	if err := h.guard.MayDelete(s.life); err != nil { // a rebuild must not expect the log here
		return err
	}
	needed, err := h.mayBeLastCopy(s.life, s.identity, dir)
	if err != nil {
		return err
	}
	message := "deleted the local replica of a partition that was reassigned to other nodes"
	if needed {
		message = "set aside the local replica of a reassigned partition, because it may have the last copy of records"
		err := h.setAsideWith(id, func(aside string) error { return h.o.FS.Rename(dir, aside) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := errors.Join(h.o.FS.RemoveAll(dir), h.o.Disk.Forget(id)); err != nil {
		return err
	}
	s.onDisk.Store(false)
	h.o.Log.Info(message, "partition", s.identity.Name.String())
	return nil
}

// mayBeLastCopy fails until the leader has answered. Its answer is not enough while a recovery still checks the bucket.
func (h *host) mayBeLastCopy(ctx context.Context, id partition.Identity, dir string) (bool, error) {
	if id.Seal.Sealed() && (h.o.recovering() || partition.MayBeBeyondWAL(h.o.FS, dir, id.Gen)) {
		return true, nil
	}
	if id.Leader == noLeader {
		return false, tiers.E(tiers.NotLeader, "", "", "the partition has no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, leaderAnswerTimeout)
	defer cancel()
	unchecked := h.o.recovering() // first, because the end of a recovery can reveal a gap
	end, err := h.askLogEnd(ctx, id.Leader, cluster.Replica{Partition: id.ID, Epoch: id.Epoch, Node: id.Leader})
	if err != nil {
		return false, tiers.E(tiers.Other, "", "", "ask the leader whether it can read all records: %w", err)
	}
	return end.Unreadable || unchecked, nil
}

// movedAway returns the partitions whose logs are still on the disk, although they were reassigned to other nodes.
func (h *host) movedAway() (ids []tiers.PartitionID) {
	for _, s := range h.catalog.Load().WithDeleted().slots() {
		if s.onDisk.Load() && !h.has(s.identity) {
			ids = append(ids, s.identity.ID)
		}
	}
	return ids
}
