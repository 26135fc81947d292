package broker

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// Fence permanently stops this node from serving, because it has lost the bucket. Only Close may
// follow.
func (b *Broker) Fence(reason error) {
	b.guard.Fence(reason)
}

// Snapshot writes the whole control database to the bucket, if there is one, and then verifies the
// claim.
func (b *Broker) Snapshot(ctx context.Context) error {
	if b.o.Journal == nil {
		return nil
	}
	if err := b.guard.Lost("write snapshot", "the control database"); err != nil {
		return err
	}
	err := b.guard.Snapshot(ctx)
	if err == nil {
		err = b.guard.CheckClaim(ctx)
	}
	if tiers.KindOf(err) == tiers.StaleFence {
		b.Fence(err)
	}
	return err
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
