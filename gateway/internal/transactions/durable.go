package transactions

// Reads that can see a transaction's WAL entry before the bucket has it (X10).
//
// The entry is in the database first, together with the group offsets. If the database is lost then, a
// rebuild aborts the transaction, and a consumer that had started from those offsets would have skipped
// its input. Such a read therefore waits afterwards. The row stays prepared until the entry is durable.
// A read that covers many groups waits only briefly and then omits those offsets, so that an outage of
// the bucket does not hide the other groups.

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

const (
	// briefWait exceeds a commit's usual time to the bucket, and fits into a scrape of the metrics.
	briefWait = time.Second
	// maxBriefWaits bounds the transactions that one read waits for at a time.
	maxBriefWaits = 16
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

// Undurable returns those offsets of the wanted groups that the caller may have read although a rebuild
// could still take them back. A nil Coordinator has none.
func (c *Coordinator) Undurable(ctx context.Context, wanted func(group string) bool) ([]txnstate.Offset, error) {
	if !c.mayHaveRows() {
		return nil, nil
	}
	rows, err := c.o.Store.Transactions(ctx, txnstate.WithOffsets)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, briefWait)
	defer cancel()
	pending := make([][]txnstate.Offset, len(rows))
	var waits errgroup.Group
	waits.SetLimit(maxBriefWaits)
	for i, r := range rows {
		offsets := slices.DeleteFunc(slices.Clone(r.Offsets), func(o txnstate.Offset) bool {
			return !wanted(string(o.Group))
		})
		if !awaitsWAL(&r) || !r.OffsetsStored || len(offsets) == 0 {
			continue
		}
		waits.Go(func() error {
			if c.logMarkers(ctx, &r) != nil {
				pending[i] = offsets
			}
			return nil
		})
	}
	err = waits.Wait()
	return slices.Concat(pending...), err
}

// Lags is g.Lags, except that a group's lag in a topic is unknown while it has undurable offsets there.
func (c *Coordinator) Lags(
	ctx context.Context, g *groups.Coordinator, listed []groups.Listed,
) (map[string]map[string]int64, error) {
	lags, err := g.Lags(ctx, listed)
	if err != nil {
		return nil, err
	}
	undurable, err := c.Undurable(ctx, func(group string) bool { return lags[group] != nil })
	if err != nil {
		return nil, err
	}
	for _, o := range undurable {
		if t, ok := c.o.Broker.Catalog().TopicByID(o.Topic); ok {
			lags[string(o.Group)][t.Name] = -1
		}
	}
	return lags, nil
}

func (c *Coordinator) mayHaveRows() bool { return c != nil && c.inUse() }

func awaitsWAL(r *txnstate.Row) bool {
	return r.State.Prepared() && slices.ContainsFunc(r.Partitions, isObjectFirst)
}

// awaitLogged waits until the WAL entries of the prepared transactions that logged selects are visible.
// It must select only those whose entry exists, because a commit's decision is saved first (X8).
func (c *Coordinator) awaitLogged(ctx context.Context, least txnstate.Activity, logged func(*txnstate.Row) bool) error {
	if !c.mayHaveRows() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	rows, err := c.o.Store.Transactions(ctx, least)
	for _, r := range rows {
		if !awaitsWAL(&r) || !logged(&r) {
			continue
		}
		if err := c.logMarkers(ctx, &r); err != nil {
			return tiers.E(tiers.TimedOut, "", "",
				"the end of the transaction of %q has not reached the bucket yet: retry: %v", r.ID, err)
		}
	}
	return err
}
