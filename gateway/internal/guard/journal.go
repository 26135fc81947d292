package guard

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// PutChanges publishes the changes up to rev, and then verifies the claim, because a node that took
// over earlier would not read them.
func (g *Guard) PutChanges(ctx context.Context, rev control.Rev) error {
	if g.o.Journal == nil {
		return nil
	}
	publish := func() error { return g.o.Journal.Publish(ctx, rev) }
	err := publish()
	if err != nil && g.o.Disk.Full() != nil { // the bucket may be a directory on this disk
		err = g.o.Disk.ForDeletion(publish)
	}
	if err == nil {
		err = g.CheckClaim(ctx)
	}
	if tiers.KindOf(err) == tiers.StaleFence {
		g.Fence(err)
		return g.Lost("publish", "the change")
	}
	return err
}

// refresher is a journal that can skip a snapshot if nothing has changed.
type refresher interface {
	Refresh(context.Context, *control.SnapshotHistory) error
}

// SnapshotLoop periodically brings the bucket's snapshots up to date.
func (g *Guard) SnapshotLoop(ctx context.Context) {
	refresh := g.Snapshot
	if j, ok := g.o.Journal.(refresher); ok {
		var history control.SnapshotHistory
		refresh = func(ctx context.Context) error { return g.noteSnapshot(j.Refresh(ctx, &history)) }
	}
	pause.Every(ctx, g.o.SnapshotEvery, func(ctx context.Context) {
		if g.fenced.Load() != nil {
			return
		}
		err := refresh(ctx)
		switch {
		case err == nil || ctx.Err() != nil:
		case tiers.KindOf(err) == tiers.StaleFence:
			g.Fence(err)
		default:
			g.o.Log.Warn("writing a metadata snapshot failed and will be retried", "retry_in", g.o.SnapshotEvery, "err", err)
		}
	})
}

// Snapshot writes the whole control database to the bucket.
func (g *Guard) Snapshot(ctx context.Context) error {
	return g.noteSnapshot(g.o.Journal.Snapshot(ctx))
}

// noteSnapshot records the result of a snapshot for Status, and returns it.
func (g *Guard) noteSnapshot(err error) error {
	if err != nil {
		if errors.Is(err, control.ErrUnreadable) {
			g.unreadable.Store(&err)
		}
		return err
	}
	g.unreadable.Store(nil)
	now := g.o.Now()
	g.snapshotAt.Store(&now)
	return nil
}

// TrimLoop deletes old changes on a node without a bucket, where no snapshot trims them.
func (g *Guard) TrimLoop(ctx context.Context) {
	pause.Every(ctx, g.o.SnapshotEvery, func(ctx context.Context) {
		rev, err := g.o.Store.LastRev(ctx)
		if err == nil {
			err = g.o.Store.TrimChanges(ctx, rev)
		}
		if err != nil && ctx.Err() == nil {
			g.o.Log.Warn("trimming the control database's change log failed and will be retried", "retry_in", g.o.SnapshotEvery, "err", err)
		}
	})
}
