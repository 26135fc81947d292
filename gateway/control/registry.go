package control

import (
	"context"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Remember blocks until the log start offset o is durable in the bucket, which requires every
// change up to rev. The fence is the partition owner's. If ctx ends first, the write continues in the
// background.
type Remember func(ctx context.Context, f partition.Fence, o tiers.Offset, rev Rev) error

// RegistryOf adapts a store for the partition owners of one session. It adds the session's node
// epoch to every fence, which rejects owners from an earlier incarnation of the node. Raising a
// log start also waits for remember, which is nil on a node without a bucket.
func RegistryOf(s Store, session Session, remember Remember) partition.Registry {
	return registry{s, session, remember}
}

type registry struct {
	store    Store
	session  Session
	remember Remember
}

func (r registry) fence(f partition.Fence) partition.Fence {
	f.NodeEpoch = r.session.Epoch
	return f
}

func (r registry) Segments(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) ([]tiers.RemoteSegment, error) {
	return r.store.Segments(ctx, id, gen)
}

func (r registry) SegmentsVersion(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (string, error) {
	return SegmentsVersion(ctx, r.store, id, gen)
}

func (r registry) CopyStarted(ctx context.Context, f partition.Fence, s tiers.RemoteSegment) error {
	return r.store.CopyStarted(ctx, r.fence(f), s)
}

func (r registry) CopyFinished(ctx context.Context, f partition.Fence, s tiers.RemoteSegment) error {
	return r.store.CopyFinished(ctx, r.fence(f), s)
}

func (r registry) DeleteStarted(ctx context.Context, f partition.Fence, id tiers.SegmentID) error {
	return r.store.DeleteStarted(ctx, r.fence(f), id)
}

func (r registry) DeleteFinished(ctx context.Context, f partition.Fence, id tiers.SegmentID) error {
	return r.store.DeleteFinished(ctx, r.fence(f), id)
}

func (r registry) SetInSync(ctx context.Context, f partition.Fence, in []partition.Member) error {
	return r.store.SetInSync(ctx, r.fence(f), in)
}

func (r registry) Progress(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen, group string) (tiers.Offset, error) {
	c, ok, err := r.store.Offset(ctx, group, id)
	if err != nil || !ok || c.Gen != gen {
		return tiers.NoOffset, err
	}
	return c.Offset, nil
}

func (r registry) Advance(ctx context.Context, f partition.Fence, ps []partition.Progress) error {
	cs := make([]OffsetCommit, len(ps))
	for i, p := range ps {
		cs[i] = OffsetCommit{Group: p.Group, Partition: f.Partition, Gen: f.Gen, Offset: p.Next, Epoch: p.Epoch, Raise: true, Since: p.Since}
	}
	return r.store.CommitOffsets(ctx, r.session, cs)
}

func (r registry) RaiseLogStart(ctx context.Context, f partition.Fence, o tiers.Offset) error {
	rev, err := r.store.RaiseLogStart(ctx, r.fence(f), o)
	if err != nil || r.remember == nil {
		return err
	}
	return r.remember(ctx, f, o, rev)
}

// StoreLogStart is RaiseLogStart without the wait for the bucket.
func (r registry) StoreLogStart(ctx context.Context, f partition.Fence, o tiers.Offset) error {
	rev, err := r.store.RaiseLogStart(ctx, r.fence(f), o)
	if err == nil && r.remember != nil {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_ = r.remember(ended, f, o, rev) // only starts the write
	}
	return err
}
