package transactions

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// The requests of operators. Any node serves them.

// maxListed is the most IDs in one list.
const maxListed = 1_000_000

// Query selects transactional IDs.
type Query struct {
	OnlyActive bool
	ID         func(string) bool // checked first, because it needs no row
	Row        func(*txnstate.Row) bool
}

// List returns the rows of all transactional IDs, or only of those with an active transaction.
func (c *Coordinator) List(ctx context.Context, onlyActive bool) ([]txnstate.Row, error) {
	return c.Find(ctx, Query{onlyActive, func(string) bool { return true }, func(*txnstate.Row) bool { return true }})
}

// Find returns the rows that match q. It holds no others in memory, except for the active ones.
func (c *Coordinator) Find(ctx context.Context, q Query) (out []txnstate.Row, _ error) {
	if q.OnlyActive {
		rows, err := c.o.Store.Transactions(ctx, txnstate.InProgress)
		return slices.DeleteFunc(rows, func(r txnstate.Row) bool { return !q.ID(r.ID) || !q.Row(&r) }), err
	}
	err := c.o.Store.ScanTransactions(ctx, q.ID, func(r txnstate.Row) error {
		if q.Row(&r) {
			out = append(out, r)
		}
		if len(out) > maxListed {
			return tiers.E(tiers.PolicyViolation, "list transactional IDs", "",
				"there are more than %d: list only the open transactions, or filter by ID", maxListed)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// Describe returns the row of a transactional ID.
func (c *Coordinator) Describe(ctx context.Context, id string) (txnstate.Row, error) {
	if err := txnstate.CheckID(id); err != nil {
		return txnstate.Row{}, err
	}
	row, err := c.o.Store.Transaction(ctx, id)
	if err == nil && row.State == "" {
		err = tiers.E(tiers.TransactionalIDNotFound, "find transaction", id, "there is no such transactional ID")
	}
	return row, err
}

// Abort aborts the transaction that seen describes in all its partitions, and fences its producer.
func (c *Coordinator) Abort(ctx context.Context, seen txnstate.Row) error {
	row, err := c.abort(ctx, seen, "an operator requested it")
	switch {
	case err != nil:
		return err
	case !seen.State.Active() || row.Serial != seen.Serial || row.State.Committed() || row.State == txnstate.Empty:
		return tiers.E(tiers.InvalidTxnState, "abort transaction", seen.ID,
			"the transaction has already ended, and the ID is in state %s", row.State)
	}
	if err = c.awaitBriefly(ctx, row); err != nil {
		err = tiers.E(tiers.ConcurrentTransactions, "abort transaction", seen.ID,
			"the abort is decided and has released the partitions that are available; it completes by itself "+
				"once the others have a leader and enough replicas, and the bucket is reachable")
	}
	return err
}

// Producers returns the producers of a partition that is object-first or that this node leads.
func (c *Coordinator) Producers(ctx context.Context, tp tiers.TopicPartition) ([]partition.ProducerState, error) {
	id, log, err := c.o.Broker.ProducersOf(tp)
	if err != nil {
		return nil, err
	}
	producers, err := log.Producers(ctx, false)
	if _, classic := log.(*partition.Owner); classic || err != nil {
		return producers, err
	}
	err = c.awaitLogged(ctx, txnstate.InProgress, func(r *txnstate.Row) bool {
		return r.Listed()[id].ObjectFirst && slices.ContainsFunc(producers, func(p partition.ProducerState) bool {
			return p.ID == r.Writer.ID && p.Ended(r.Serial)
		})
	})
	if err != nil {
		return nil, err
	}
	return producers, nil
}

// AbortIn aborts the whole transaction that a producer has open in such a partition.
func (c *Coordinator) AbortIn(ctx context.Context, tp tiers.TopicPartition, p txnstate.Producer) error {
	id, _, err := c.o.Broker.ProducersOf(tp)
	if err != nil {
		return err
	}
	open, err := c.openIn(ctx, id)
	open = slices.DeleteFunc(open, func(s suspect) bool { return s.producer.ID != p.ID })
	switch {
	case err != nil || len(open) == 0:
		return err
	case open[0].producer.Epoch != p.Epoch:
		return tiers.E(tiers.InvalidProducerEpoch, "abort transaction", tp.String(),
			"the open transaction of producer %d has epoch %d, not %d", p.ID, open[0].producer.Epoch, p.Epoch)
	}
	rows, err := c.List(ctx, true)
	if err != nil {
		return err
	}
	if row, listed := listing(rows, p.ID, open[0].id); listed {
		return c.Abort(ctx, row)
	}
	return c.endOrphans(ctx, open)
}
