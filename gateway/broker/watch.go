package broker

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// every runs f each time the interval has passed, until ctx ends.
func every(ctx context.Context, interval time.Duration, f func(context.Context)) {
	t := time.NewTicker(interval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			f(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// Fence stops this node from acknowledging or answering anything from now on,
// because its hold on the bucket was lost. Only Close remains.
func (b *Broker) Fence(reason error) {
	b.guard.fence(reason)
}

func (g *bucketGuard) fence(reason error) {
	e := tiers.E(tiers.NotLeader, "serve", "this node", "it was replaced and acknowledges nothing any more: %w", reason)
	if !g.fenced.CompareAndSwap(nil, e) {
		return
	}
	g.o.Log.Error("FENCED: this node lost its claim on the bucket and stops serving. "+
		"If another node took the claim unexpectedly, two nodes share one bucket prefix: stop both, then start the one that should stay", "err", reason)
	for _, s := range g.catalog.Load().slots() {
		s.state.Load().fence(e)
	}
}

func (g *bucketGuard) snapshotForEver(ctx context.Context) {
	every(ctx, g.o.SnapshotEvery, func(ctx context.Context) {
		if g.fenced.Load() != nil {
			return
		}
		err := g.snapshot(ctx)
		switch {
		case err == nil || ctx.Err() != nil:
		case tiers.KindOf(err) == tiers.StaleFence:
			g.fence(err)
		default:
			g.o.Log.Warn("no snapshot of the control plane in the bucket, trying again later", "after", g.o.SnapshotEvery, "err", err)
		}
	})
}

// Snapshot returns nil once the bucket, if there is one, has the whole control plane as
// it is now, for certain: a start that took over before the write will not read it.
func (b *Broker) Snapshot(ctx context.Context) error {
	if b.o.Journal == nil {
		return nil
	}
	if err := b.guard.lost("write snapshot", "the control plane"); err != nil {
		return err
	}
	err := b.guard.snapshot(ctx)
	if err == nil {
		err = b.guard.checkClaim(ctx)
	}
	if tiers.KindOf(err) == tiers.StaleFence {
		b.Fence(err)
	}
	return err
}

func (g *bucketGuard) snapshot(ctx context.Context) error {
	if err := g.o.Journal.Snapshot(ctx); err != nil {
		return err
	}
	now := g.o.Now()
	g.snapshotAt.Store(&now)
	return nil
}

// Segments that are closed one after the other must not have the checkpoints
// written without a break: with 10,000 partitions one takes some 70 ms.
const (
	checkpointPause = 250 * time.Millisecond
	checkpointShare = 10 // at most this part of the time is spent on them
)

// checkpointForEver writes the recovery points regularly, and when a segment was
// closed: what is in it is durable, and a crash need not look at it again.
func (h *host) checkpointForEver(ctx context.Context) {
	t := time.NewTicker(h.o.CheckpointEvery)
	defer t.Stop()
	var failed bool
	for {
		select {
		case <-t.C:
		case <-h.o.Disk.Due():
		case <-ctx.Done():
			return
		}
		began := h.o.Now()
		var err error
		h.checkpointing.while(h.o.Now, func() { err = h.o.Disk.Checkpoint() })
		took := h.o.Now().Sub(began)
		if err != nil && !failed {
			h.o.Log.Error("checkpoints were not written: recovery after a crash will read more", "err", err)
		}
		failed = err != nil
		if !pause(ctx, max(checkpointPause, checkpointShare*took)) {
			return
		}
	}
}
