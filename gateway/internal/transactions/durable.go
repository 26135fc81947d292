package transactions

// Reads that can see a transaction's WAL entry before the bucket has it (X10).
//
// The entry is in the database first, together with the group offsets. If the database is lost then, a
// rebuild aborts the transaction, and a consumer that had started from those offsets would have skipped
// its input. Such a read therefore waits afterwards. The row stays prepared until the entry is durable.

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

// AwaitOffsets returns once the offsets that the caller has read for a group are as durable as their
// transactions, except for those that it hides. A nil Coordinator returns at once.
func (c *Coordinator) AwaitOffsets(ctx context.Context, group string, hidden map[tiers.PartitionID]bool) error {
	return c.awaitLogged(ctx, txnstate.WithOffsets, func(r *txnstate.Row) bool {
		return r.OffsetsStored && slices.ContainsFunc(r.Offsets, func(o txnstate.Offset) bool {
			return string(o.Group) == group && !hidden[o.Partition()]
		})
	})
}

// awaitLogged waits until the WAL entries of the prepared transactions that logged selects are visible.
// It must select only those whose entry exists, because a commit's decision is saved first (X8).
func (c *Coordinator) awaitLogged(ctx context.Context, least txnstate.Activity, logged func(*txnstate.Row) bool) error {
	if c == nil || !c.inUse() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	rows, err := c.o.Store.Transactions(ctx, least)
	for _, r := range rows {
		if !r.State.Prepared() || !slices.ContainsFunc(r.Partitions, isObjectFirst) || !logged(&r) {
			continue
		}
		if err := c.logMarkers(ctx, &r); err != nil {
			return tiers.E(tiers.TimedOut, "", "",
				"the end of the transaction of %q has not reached the bucket yet: retry: %v", r.ID, err)
		}
	}
	return err
}
