package groups

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

// ImportOffsets stores a group's offsets in topics that an import or a restore has not opened yet. It returns once
// a rebuild would restore them.
//
// An import from Kafka can be read, so members could overwrite its offsets, and it fails while the group has any.
// No consumer has seen a topic that is being restored, so the group may go on reading its other topics.
func (c *Coordinator) ImportOffsets(ctx context.Context, group string, cs []Commit) error {
	by := committer{generation: NoGeneration, imports: true, despiteMembers: true}
	for _, m := range cs {
		t, _ := c.o.Node.Topic(m.Topic)
		if !broker.ImportOf(t).Running {
			return tiers.E(tiers.PolicyViolation, "import", m.Topic, "the topic is not being imported")
		}
		by.despiteMembers = by.despiteMembers && topicconfig.Restoring(t.Configs)
	}
	if err := cmp.Or(c.storeAs(ctx, group, by, cs)...); err != nil {
		return err
	}
	if n, ok := c.o.Node.(durableNode); ok {
		return n.BackUpOffsets(ctx, group)
	}
	return nil
}

// durableNode is a Node that can wait until the bucket has a group's offsets.
type durableNode interface {
	BackUpOffsets(ctx context.Context, group string) error
}

// checkOpen keeps consumers from replacing the offsets that a restore stores. They get the same error as before it
// began, when the topic was deleted.
func (c *Coordinator) checkOpen(topic string) error {
	if t, _ := c.o.Node.Topic(topic); topicconfig.Restoring(t.Configs) {
		return tiers.E(tiers.UnknownTopicOrPartition, "commit offset", topic, "the topic is being restored")
	}
	return nil
}

// restoredNode is a Node whose topics can have been restored from the trash.
type restoredNode interface {
	Originals(ctx context.Context, topic string, index int32) ([]trash.Original, error)
}

// continues reports whether a commit is for a deleted topic whose records the present one has. assigned is the
// history in which the member got the partition, if that is known. Only a restored topic needs the bucket for the
// answer. If that fails or misses the deadline, the error is one that clients retry.
func (c *Coordinator) continues(
	ctx context.Context, deadline time.Time, m Commit, assigned classic.History,
) (bool, error) {
	n, ok := c.o.Node.(restoredNode)
	t, _ := c.o.Node.Topic(m.Topic)
	if !ok || m.Index < 0 || int(m.Index) >= len(t.Partitions) {
		return false, nil
	}
	// Epoch 0 can mean that the client has none, so the assignment decides then.
	byEpoch := m.Epoch > 0 && m.Epoch < t.Partitions[m.Index].FirstEpoch
	byAssignment := m.Epoch <= 0 && assigned.Gen == 1 && assigned.Topic != t.ID
	if !byEpoch && !byAssignment {
		return false, nil
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	originals, err := n.Originals(ctx, m.Topic, m.Index)
	if err != nil {
		return false, tiers.E(tiers.RemoteUnavailable, "commit offset", m.Topic,
			"the position is from before a restore, and could not be checked; try again: %w", err)
	}
	return slices.ContainsFunc(originals, func(o trash.Original) bool {
		if byEpoch {
			return o.HasEpoch(m.Epoch) && m.Offset <= o.End
		}
		return o.Topic == assigned.Topic && (o.Whole || m.Offset <= o.End)
	}), nil
}
