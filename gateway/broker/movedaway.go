package broker

// The log of a replica that has moved away is deleted only once the partition's leader has confirmed its records.

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	firstLeaderQuestion = 50 * time.Millisecond // the leader enters the new epoch at the same time
	leaderAnswerTimeout = 2 * time.Minute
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
	setAside := func(create func(dir string) error) error { return h.setAsideWith(id, create) }
	message := "deleted the local replica of a partition that was reassigned to other nodes"
	if needed {
		message = "set aside the local replica of a reassigned partition, because it may have the last copy of records"
		err := setAside(func(aside string) error { return h.o.FS.Rename(dir, aside) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := local.KeepSaved(h.o.FS, dir, s.identity.Gen, setAside); err != nil { // no leader can confirm them
		return err
	}
	if err := errors.Join(h.o.FS.RemoveAll(dir), h.o.Disk.Forget(id)); err != nil {
		return err
	}
	s.onDisk.Store(false)
	h.o.Log.Info(message, "partition", s.identity.Name.String())
	return nil
}

// mayBeLastCopy fails until the leader has answered, which one of release 0.6.0 never does. A log of another history
// needs no answer, and is kept if it would be kept on a node that is still a replica.
func (h *host) mayBeLastCopy(ctx context.Context, id partition.Identity, dir string) (bool, error) {
	if id.Seal.Sealed() && (h.o.recovering() || partition.MayBeBeyondWAL(h.o.FS, dir, id.Gen)) {
		return true, nil
	}
	repeated, err := h.repeatedPurge(ctx, id)
	if err != nil {
		return false, err
	}
	if other, err := local.IsOtherHistory(h.o.FS, dir, id.Gen, id.FirstEpoch, repeated); other || err != nil {
		return true, nil //nolint:nilerr // an unreadable log is set aside, where the status shows it
	}
	log, err := h.o.Disk.Outline(id.ID, dir, id.Gen)
	if err != nil {
		return true, nil //nolint:nilerr // as above
	}
	for log.Offsets.From < log.Offsets.To {
		if id.Leader == noLeader {
			return false, tiers.E(tiers.NotLeader, "", "", "the partition has no leader that could confirm its records")
		}
		asking, cancel := context.WithTimeout(ctx, leaderAnswerTimeout)
		answer, err := h.confirmReplica(asking, id.Leader, formerReplica{id.ID, id.Gen, log})
		cancel()
		if err != nil || answer.Lacks {
			return answer.Lacks, err
		}
		log.Offsets.From, log.Batches = answer.Next, nil
	}
	return false, nil
}

// repeatedPurge reports whether a partition's history has begun with a purge that a node has repeated.
func (h *host) repeatedPurge(ctx context.Context, id partition.Identity) (bool, error) {
	documents := h.documents()
	if documents == nil || id.Gen == 1 {
		return false, nil
	}
	return cluster.RepeatedPurge(ctx, documents, id.ID, id.Gen)
}

// formerReplica is the request of broker.confirm-replica.
type formerReplica struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	Log       local.Outline
}

// confirmLocally runs Owner.Confirm on this node, even if the topic is deleted.
func (b *Broker) confirmLocally(ctx context.Context, r formerReplica) (partition.Confirmation, error) {
	if e := b.Catalog().byID[r.Partition.Topic]; e != nil {
		o, err := e.owner(r.Partition.Index)
		if err != nil {
			return partition.Confirmation{}, err
		}
		if o.Identity().Gen == r.Gen {
			return o.Confirm(ctx, r.Log)
		}
	}
	return partition.Confirmation{}, tiers.E(tiers.NotLeader, "confirm replica", r.Partition.String(),
		"this node does not have that history of the partition")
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
