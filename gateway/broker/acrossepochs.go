package broker

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// AcrossEpochs calls do with o. If a new leader epoch on this node makes the call fail, it repeats the
// call with the new owner, so do must be safe to repeat. A switch or a change of the eligible replicas
// begins such an epoch.
func (b *Broker) AcrossEpochs(ctx context.Context, o *partition.Owner, do func(*partition.Owner) error) error {
	fenced := []tiers.Kind{tiers.StaleFence, tiers.FencedLeaderEpoch, tiers.NotLeader, tiers.Closed}
	for {
		err := do(o)
		if !slices.Contains(fenced, tiers.KindOf(err)) {
			return err
		}
		if o = b.awaitSuccessor(ctx, o); o == nil {
			return err
		}
	}
}

// awaitSuccessor returns the owner that continues the log of o as its leader, or nil. The control
// database rejects the old epoch a moment before the catalog has the new one.
func (b *Broker) awaitSuccessor(ctx context.Context, o *partition.Owner) *partition.Owner {
	ctx, cancel := context.WithTimeout(ctx, maxRemoteOpen)
	defer cancel()
	was := o.Identity()
	for {
		changed := b.OwnersChanged()
		next, err := b.OwnerByID(was.ID.Topic, was.ID.Index)
		switch {
		case err != nil && tiers.KindOf(err) != tiers.NotLeader, b.LeaderOf(was.Name) != was.Node, b.Fenced() != nil:
			return nil
		case err == nil && next.Identity().Gen != was.Gen:
			return nil
		case err == nil && next != o:
			return next
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}
