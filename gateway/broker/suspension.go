package broker

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// effective returns the configuration that a topic's partitions run with.
func (h *host) effective(t control.Topic) partition.Config {
	c := h.settings.Effective(t.Configs)
	if t.Deleted() || h.o.Suspensions.Reason(t.ID) != "" {
		return topicconfig.Suspend(c)
	}
	return c
}

// ApplySuspensions reconfigures the partitions after Options.Suspensions has changed.
func (b *Broker) ApplySuspensions(ctx context.Context) error {
	if err := b.updates.enter(ctx, "reconfigure", "topics"); err != nil {
		return err
	}
	defer b.updates.leave()
	for _, e := range b.Catalog().entries {
		b.host.configure(e)
	}
	return nil
}

// resumeWait limits how long ResumeDeletion waits for the other nodes.
const resumeWait = 2 * time.Second

// ResumeDeletion ends the suspension of topics on every node that answers. The others notice it by themselves.
func (b *Broker) ResumeDeletion(ctx context.Context, topics []control.Topic) error {
	if err := b.o.Suspensions.Resume(ctx, topics); err != nil || b.o.Cluster == nil {
		return err
	}
	var others []tiers.NodeID
	for _, n := range b.o.Cluster.State().Infos() {
		if n.ID != b.o.Node.ID && !n.Away() {
			others = append(others, n.ID)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, resumeWait)
	defer cancel()
	_, _ = b.leaders.resumed.Scatter(ctx, others, func(id tiers.NodeID) tiers.NodeID { return id })
	return nil
}

func (b *Broker) reloadSuspensions(ctx context.Context, _ tiers.NodeID) (struct{}, error) {
	return struct{}{}, b.o.Suspensions.Reload(ctx)
}

// ResumeEffects returns the partitions from which retention would delete records without a suspension.
func (b *Broker) ResumeEffects(ctx context.Context, t control.Topic) []Effect {
	held := map[string]string{topicconfig.CleanupPolicy: "delete", "retention.ms": "-1", topicconfig.LegalHold: "true"}
	effects, unread := b.effects(ctx, t, held, t.Configs)
	for _, e := range unread { // resuming always needs a confirmation, so an unknown effect stops no script
		effects = slices.DeleteFunc(effects, func(known Effect) bool { return known.Partition == e.Partition })
		effects = append(effects, e)
	}
	slices.SortFunc(effects, func(a, b Effect) int { return cmp.Compare(a.Partition, b.Partition) })
	return effects
}
