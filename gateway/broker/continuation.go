package broker

// The record of where object-first logs continue after a rollback. Package partition explains its use.

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/acceptedloss"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/wal"
)

// continuationWait limits how long an election waits for the bucket's copy of its continuation.
const continuationWait = time.Second

func (r *lossRecord) Continuations(ctx context.Context, id partition.Identity) ([]partition.Continuation, error) {
	known, err := r.read(ctx)
	var out []partition.Continuation
	for _, c := range known.continuations[historyOf(id)] {
		out = append(out, partition.Continuation{ID: c.ID, At: c.At, Epoch: c.Epoch})
	}
	for _, c := range known.resumptions[historyOf(id)] {
		out = append(out, partition.Continuation{ID: c.ID, At: c.At, Epoch: c.Epoch, Provisional: true})
	}
	return out, err
}

func historyOf(id partition.Identity) acceptedloss.History {
	return acceptedloss.History{ID: id.ID, Gen: id.Gen}
}

func (r *lossRecord) RecordContinuation(ctx context.Context, id partition.Identity, at tiers.Offset) error {
	c := acceptedloss.NewContinuation(id.ID, id.Gen, id.Epoch, at)
	return r.addContinuations(ctx, []acceptedloss.Continuation{c}, nil)
}

func (r *lossRecord) addContinuations(ctx context.Context, added, resumed []acceptedloss.Continuation) error {
	defer r.outdate()
	return r.documents.Update(ctx, acceptedloss.Kind, "", func(body []byte) ([]byte, error) {
		return acceptedloss.Continue(body, added, resumed)
	})
}

// recordContinuations is a cluster.ContinueFunc. If no log is beyond the WAL, it records only a resumption,
// because an answer may have come from an unmounted volume.
func (b *Broker) recordContinuations(
	ctx context.Context, rows map[tiers.PartitionID]control.Partition, ends map[tiers.PartitionID]cluster.LogEnds,
) error {
	var added, resumed []acceptedloss.Continuation
	var givesUp bool
	for id, p := range rows {
		if !p.Placement.Rebuilt || !p.Seal.Sealed() || b.host.losses == nil || b.wal == nil {
			continue
		}
		inWAL := max(p.LogStart, b.wal.Writer(wal.Partition{ID: id, Gen: p.Gen, Seal: p.Seal}).Status().End)
		resealable := p.Seal.Phase == seal.Phase1 && inWAL == p.Seal.Offset // a continuation would forbid a lower seal
		if onDisk, all := ends[id].LongestOnDisk(p); onDisk > inWAL || !all && !resealable {
			added = append(added, acceptedloss.NewContinuation(id, p.Gen, p.Epoch, max(onDisk, inWAL)))
			givesUp = givesUp || !all
		} else {
			resumed = append(resumed, acceptedloss.NewContinuation(id, p.Gen, p.Epoch, inWAL))
		}
	}
	if len(added)+len(resumed) == 0 {
		return nil
	}
	if err := b.host.losses.addContinuations(ctx, added, resumed); err != nil {
		return tiers.E(tiers.Other, "", "", "record where the log continues: %w", err)
	}
	if !givesUp && len(resumed) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, continuationWait)
	defer cancel()
	if err := b.Snapshot(ctx); err != nil {
		b.o.Log.Warn("failed to copy to the bucket where the logs continue; the next snapshot will", "err", err)
	}
	return nil
}

// checkContinued guards the uses of the WAL that need no leader. It fails while a disk may have records beyond the
// WAL's end, whose offsets a batch or a marker would take.
func (h *host) checkContinued(ctx context.Context, s *slot) error {
	id := s.identity
	switch {
	case s.continued.Load() || h.o.Cluster == nil || h.losses == nil || s.deleted.Load() != nil:
		return nil //nolint:nilerr // a deleted topic must not hold up the markers of other partitions
	case id.Leader == noLeader:
		return errRebuilt(id)
	}
	known, err := h.losses.read(ctx)
	if err != nil {
		return tiers.E(tiers.NotLeader, "find partition", id.Name.String(), "read where the log continues: %w", err)
	}
	if all := known.continuations[historyOf(id)]; len(all) > 0 {
		end := h.wal.Writer(wal.Partition{ID: id.ID, Gen: id.Gen, Seal: id.Seal}).Status().End
		if at := all[len(all)-1].At; end < at {
			return tiers.E(tiers.NotLeader, "find partition", id.Name.String(), "offsets [%d,%d) are only on a "+
				"replica's disk, and no leader has continued after them: see `strandline status`", end, at)
		}
	}
	s.continued.Store(true)
	return nil
}

// checkContinuedByID is checkContinued for a partition that may not exist.
func (h *host) checkContinuedByID(ctx context.Context, id tiers.PartitionID) error {
	if e := h.catalog.Load().byID[id.Topic]; e != nil && id.Index >= 0 && int(id.Index) < len(e.slots) {
		return h.checkContinued(ctx, e.slots[id.Index])
	}
	return nil
}
