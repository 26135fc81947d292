package broker

// A log can be shorter when it is opened again, because a failed sync or a power failure loses its unsynced tail.
// Followers may have that tail, and they compare only leader epochs and offsets. If the leader assigned the offsets
// again in the same epoch, their logs would differ unnoticed (B4). A leader with followers therefore never opens its
// log in an epoch in which it has already led, whatever closed the log. It stays offline until the next epoch, in
// which the followers truncate what it lacks.

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

var errEpochUsed = errors.New("the leader reopens its log only in a new leader epoch, which has not taken effect yet")

// checkEpoch returns an error if the slot must not open its log. A sealed partition is exempt, because the control
// database assigns its offsets.
func (h *host) checkEpoch(s *slot) error {
	id := s.identity
	if h.o.Cluster == nil || !s.epochUsed.Load() || !id.Leads() || len(id.Replicas) < 2 || id.Seal.Sealed() {
		return nil
	}
	return tiers.E(tiers.TimedOut, "open partition", id.Name.String(), "%w", errEpochUsed)
}

// usedBeforeStart reports whether the node's previous process may have served the epoch of a partition's first slot.
// A start ends the node's epochs, but a purge or switch that is not in the bucket yet hides that from the catalog.
// A partition of the first catalog counts even without a directory, which may have been deleted.
func (h *host) usedBeforeStart(s *slot) bool {
	existed := !h.installed || h.found[s.identity.ID]
	return existed && h.o.Cluster != nil && h.o.Cluster.View().Ended(s.identity.ID, s.identity.Epoch)
}

// renewLoop ends the epochs that checkEpoch has rejected. They share a transaction, because a disk failure reopens
// thousands of partitions at once. After an error, the next attempt to open one of them wakes the loop again.
func (h *host) renewLoop(ctx context.Context) {
	for {
		select {
		case <-h.renewals:
		case <-ctx.Done():
			return
		}
		rules := map[tiers.PartitionID]cluster.Rule{}
		for _, s := range h.catalog.Load().slots() {
			if errors.Is(s.state.Load().err, errEpochUsed) {
				rules[s.identity.ID] = cluster.Renew(s.identity.Epoch)
			}
		}
		if len(rules) > 0 {
			errs := h.o.Cluster.Apply(ctx, "begin a leader epoch", rules)
			h.o.Log.Info("beginning new leader epochs to reopen partitions",
				"partitions", len(rules), "failed_partitions", len(errs))
		}
	}
}

// awaitRenewal returns the slot that continues s in a new epoch. It returns nil if s needs none, or none comes in time.
func (h *host) awaitRenewal(ctx context.Context, s *slot) *slot {
	if h.checkEpoch(s) == nil || !pause.Unless(ctx, maxRemoteOpen, s.life.Done()) {
		return nil
	}
	next, err := h.slotOf(s.identity.Name)
	if err != nil || next == s || next.identity.ID != s.identity.ID || next.identity.Gen != s.identity.Gen {
		return nil
	}
	return next
}
