package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/garbage"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Freed is the result of a deletion that did not wait for the bucket to record it.
type Freed = garbage.Freed

// trimToFreeSpace performs a trim with Trim.FreeSpace.
func (b *Broker) trimToFreeSpace(
	ctx context.Context, o *partition.Owner, upTo tiers.Offset, out Trimmed,
) (Trimmed, error) {
	id := o.Identity()
	t, err := b.gc.PrepareFree(ctx, id.ID.Topic)
	if err == nil && t != nil {
		err = b.configs.CheckHold("trim", t.Configs, t.Name)
	}
	if err == nil {
		out.Offset, err = o.DeleteRecordsUnrecorded(ctx, upTo)
		err = withOutcome(err)
	}
	if err == nil {
		out.Freed, err = b.gc.FreeTrimmed(ctx, id.ID, id.Gen, out.Offset)
		err = mayHaveTrimmed(err)
	}
	return out, err
}

// DeleteTopicToFreeSpace is DeleteTopic for a full bucket. It deletes the topic's segments from the bucket
// at once. The topic stays listed until the bucket has recorded the deletion, but serves no requests.
func (b *Broker) DeleteTopicToFreeSpace(ctx context.Context, id tiers.TopicID) (Freed, error) {
	if err := b.removeRowUnrecorded(ctx, id); err != nil {
		return Freed{}, err
	}
	if err := b.stopServing(ctx, id); err != nil {
		return Freed{}, err
	}
	freed, err := b.gc.FreeDeleted(ctx, id)
	if freed.Recorded {
		freed.Recorded = b.updates.flushOnce(ctx)
	}
	wake(b.flushes)
	return freed, err
}

// removeRowUnrecorded deletes a topic from the control database, even if the bucket lacks earlier changes.
func (b *Broker) removeRowUnrecorded(ctx context.Context, id tiers.TopicID) error {
	const op = "delete topic"
	if err := b.updates.enter(ctx, op, id.String()); err != nil {
		return err
	}
	defer b.updates.leave()
	defer wake(b.flushes) // a deletion that fails may have been committed
	t, err := b.gc.PrepareFree(ctx, id)
	if err != nil || t == nil {
		return err
	}
	if err := b.CheckDeleteTopic(*t); err != nil {
		return err
	}
	session := b.o.Session
	session.AsOf = t.Rev
	return b.updates.removeRow(ctx, session, id)
}

// stopServing returns once no node serves a topic that the control database no longer has.
func (b *Broker) stopServing(ctx context.Context, id tiers.TopicID) error {
	if b.o.Cluster == nil {
		b.Catalog().fenceDeleted(func(other tiers.TopicID) bool { return other == id })
		return nil
	}
	rev, err := b.o.Store.LastRev(ctx)
	if err != nil {
		return err
	}
	return b.o.Cluster.AwaitApplied(ctx, cluster.Progress{Leaders: rev}) // see installView
}

// fenceDeleted fences the owners of the deleted topics, including those that are still opening.
func (c *Catalog) fenceDeleted(deleted func(tiers.TopicID) bool) {
	for _, e := range c.entries {
		if deleted(e.topic.ID) {
			reason := tiers.E(tiers.UnknownTopicOrPartition, "", "", "the topic was deleted")
			for _, s := range e.slots {
				s.deleted.Store(reason)
				s.state.Load().fence(reason)
			}
		}
	}
}
