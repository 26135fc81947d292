package broker

import (
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/pause"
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

// Fence permanently stops this node from serving, because it has lost the bucket. Only Close may
// follow.
func (b *Broker) Fence(reason error) {
	b.guard.fence(reason)
}

func (g *bucketGuard) fence(reason error) {
	e := tiers.E(tiers.NotLeader, "serve requests on", "this node", "the node was replaced by another node or process and no longer serves requests: %w", reason)
	if !g.fenced.CompareAndSwap(nil, e) {
		return
	}
	if g.o.Cluster == nil { // a member logs why it left
		g.o.Log.Error("node fenced: it lost its claim on the bucket and stops serving. "+
			"If another node took the claim unexpectedly, two nodes share one bucket prefix: stop both, then start the one that should stay", "err", reason)
	}
	for _, s := range g.catalog.Load().slots() {
		s.state.Load().fence(e)
	}
}

func (g *bucketGuard) snapshotLoop(ctx context.Context) {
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
			g.o.Log.Warn("writing a metadata snapshot failed and will be retried", "retry_in", g.o.SnapshotEvery, "err", err)
		}
	})
}

// Snapshot writes the whole control database to the bucket, if there is one, and then verifies the
// claim.
func (b *Broker) Snapshot(ctx context.Context) error {
	if b.o.Journal == nil {
		return nil
	}
	if err := b.guard.lost("write snapshot", "the control database"); err != nil {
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

// Limits on the checkpoint rate. With 10,000 partitions, one checkpoint takes about 70 ms.
const (
	checkpointPause = 250 * time.Millisecond
	checkpointShare = 10 // checkpoints take at most 1/checkpointShare of the time
)

// checkpointLoop writes the recovery points periodically and after a segment rolls.
func (h *host) checkpointLoop(ctx context.Context) {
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
			h.o.Log.Error("failed to write partition checkpoints; recovery after a crash will take longer", "err", err)
		}
		failed = err != nil
		if !pause.For(ctx, max(checkpointPause, checkpointShare*took)) {
			return
		}
	}
}

// journalLoop flushes the disk's commit journal.
func (h *host) journalLoop(ctx context.Context) {
	for tick, failed := time.Tick(h.o.CheckpointEvery), false; ; {
		select {
		case <-tick:
		case <-h.o.Disk.JournalDue():
		case <-ctx.Done():
			return
		}
		err := h.o.Disk.FlushJournal()
		if err != nil && !failed {
			h.o.Log.Error("syncing recently appended records from the commit journal (*.journal) to their segments failed and will be retried", "err", err)
		}
		failed = err != nil
	}
}
