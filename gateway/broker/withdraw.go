package broker

import (
	"context"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// WithdrawIncomplete removes this cluster node from the ISR of partitions in which it has lost
// records. Call it before the node goes online: offline replicas, which may have the only copy, then
// leave the ISR. It waits for logs to open only after a failure of all their in-sync replicas.
func (b *Broker) WithdrawIncomplete(ctx context.Context) error {
	for ctx.Err() == nil {
		slots := b.host.sharedISRs()
		awaitTried(ctx, slots)
		err := b.host.withdraw(ctx, slots)
		if replaced := slices.ContainsFunc(slots, func(s *slot) bool { return s.life.Err() != nil }); err != nil || !replaced {
			return err
		}
	}
	return context.Cause(ctx)
}

// inSync implements partition.Deps.InSync.
func (h *host) inSync(id tiers.PartitionID) bool {
	e := h.catalog.Load().byID[id.Topic]
	if e == nil || int(id.Index) >= len(e.topic.Partitions) {
		return false
	}
	p := e.topic.Partitions[id.Index]
	return slices.Contains(p.InSync, h.o.Node.ID) || slices.Contains(p.Placement.Eligible, h.o.Node.ID)
}

// sharedISRs returns the partitions that rely on replicas, and can elect this node and another.
func (h *host) sharedISRs() (slots []*slot) {
	for _, e := range h.catalog.Load().entries {
		for i, p := range e.topic.Partitions {
			self, eligible := h.o.Node.ID, p.Placement.Eligible
			electable := slices.Contains(p.InSync, self) || slices.Contains(eligible, self)
			if electable && len(p.InSync)+len(eligible) > 1 && p.Seal.Phase != seal.Phase2 {
				slots = append(slots, e.slots[i])
			}
		}
	}
	return slots
}

// withdraw removes the incomplete replicas among slots from their ISRs, and logs the results.
func (h *host) withdraw(ctx context.Context, slots []*slot) (err error) {
	rules := map[tiers.PartitionID]cluster.Rule{}
	for _, s := range slots {
		if st := s.state.Load(); errors.Is(st.err, partition.ErrIncomplete) || st.owner != nil && st.owner.Incomplete() {
			rules[s.identity.ID] = cluster.Withdraw(h.o.Node.ID)
		}
	}
	if len(rules) == 0 {
		return nil
	}
	errs := h.o.Cluster.Apply(ctx, "leave the in-sync replicas", rules)
	h.o.Log.Warn("removing this node from the in-sync replicas of partitions whose local records may be lost; it will fetch them again", "partitions", len(rules), "failed_partitions", len(errs))
	for _, e := range errs {
		if tiers.KindOf(e) != tiers.UnknownTopicOrPartition {
			err = e
		}
	}
	return err
}
