package transactions

// Commits that outlive the database (X8).
//
// Markers reach the classic partitions one by one. If the database is lost in between, the rebuilt one
// has no row for the transaction, and the leaders without a marker would abort it as an orphan. The
// node that delivers a commit therefore first saves the decision on its own disk. After a rebuild, it
// stores the decision as a new prepared row, and no leader ends an orphan until every node has done so.
//
// A saved decision can be stale, because another node may have completed it. Its markers are then
// repeats, and its bounds keep them from ending a later transaction. Its group offsets have no such
// protection, so they are not saved, and the group reads the transaction's input again if the bucket
// lacks them.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// decisionLifetime is the time for which partitions remember a producer, and so recognize a repeat.
const decisionLifetime = 24 * time.Hour

// saveDecision saves a commit that the loss of the database could split. If the disk fails, the
// transaction still completes.
func (c *Coordinator) saveDecision(row *txnstate.Row) {
	classic := slices.ContainsFunc(row.Partitions, func(p txnstate.Participant) bool { return !p.ObjectFirst })
	if !row.State.Committed() || !classic || len(row.Partitions)+len(row.Offsets) < 2 {
		return
	}
	d := decision{[]byte(row.ID), row.Writer, row.Serial, row.UpdatedMs, slices.Clone(row.Partitions)}
	catalog := c.o.Broker.Catalog().WithDeleted()
	for i, p := range d.Partitions {
		last := p.JoinedIn
		if t, _ := catalog.TopicByID(p.Topic); int(p.Index) < len(t.Partitions) {
			last = max(last, t.Partitions[p.Index].Epoch)
		}
		d.Partitions[i].Before = cmp.Or(p.Before, last+1)
	}
	c.decisions.save(d)
}

// resume settles the saved decisions that this node is not delivering.
func (c *Coordinator) resume(ctx context.Context) (err error) {
	for _, d := range c.decisions.list() {
		c.mu.Lock()
		delivering := c.deliveries[d.key()] != nil
		c.mu.Unlock()
		if !delivering {
			err = errors.Join(err, c.resumeOne(ctx, d))
		}
	}
	return err
}

func (c *Coordinator) resumeOne(ctx context.Context, d decision) error {
	row, err := c.o.Store.Transaction(ctx, string(d.ID))
	if err != nil || keyOf(&row) == d.key() && row.State.Prepared() { // its coordinator will complete it
		return err
	}
	completed := row.Writer.ID == d.Writer.ID &&
		(row.Serial > d.Serial || row.Serial == d.Serial && row.State != txnstate.Ongoing)
	if completed || c.o.Broker.Now().Sub(time.UnixMilli(d.DecidedMs)) > decisionLifetime {
		if !completed {
			c.o.Log.Warn("dropped a saved commit decision that is too old to resume, so the commit may be partial",
				"transactional_id", string(d.ID), "producer_id", d.Writer.ID)
		}
		c.decisions.forget(d.key())
		return nil
	}
	logged, err := c.logged(ctx, d)
	if err == nil && logged {
		row, err = c.restore(ctx, d)
	}
	if err != nil {
		return err
	}
	c.decisions.forget(d.key())
	if logged && row.State.Prepared() {
		c.o.Log.Info("resuming a commit that the control database lacks", "transactional_id", string(d.ID), "as", row.ID)
		c.deliver(row)
	}
	return nil
}

// logged reports whether the WAL has the markers of the object-first participants, if there are any.
// Those come first, so without them the transaction has committed nowhere and is aborted everywhere.
func (c *Coordinator) logged(ctx context.Context, d decision) (bool, error) {
	for _, p := range d.Partitions {
		_, exists := c.o.Broker.Catalog().WithDeleted().TopicByID(p.Topic)
		if !p.ObjectFirst || !exists {
			continue
		}
		log, err := c.o.Broker.ProducersByID(p.ID())
		if err != nil {
			return false, err
		}
		producers, err := log.Producers(ctx, false)
		return slices.ContainsFunc(producers, func(s partition.ProducerState) bool {
			return s.ID == d.Writer.ID && s.Ended(d.Serial)
		}), err
	}
	return true, nil
}

// restore stores a decision as a prepared row. The row gets an ID of its own, because the producer may
// have begun transactions that nothing lists any more, and must not continue them.
func (c *Coordinator) restore(ctx context.Context, d decision) (txnstate.Row, error) {
	var ids []tiers.PartitionID
	for _, p := range d.Partitions {
		ids = append(ids, p.ID())
	}
	id := fmt.Sprintf("strandline-resumed-%d-%d", d.Writer.ID, d.Serial)
	return c.update(ctx, c.o.Session, id, func(r *txnstate.Row, t txnstate.Tables, _ txnstate.NewID) error {
		rows, err := t.Partitions(ids)
		if err != nil || r.State != "" {
			return err
		}
		r.State, r.Producer, r.Writer, r.Serial, r.StartedMs = txnstate.PrepareCommit, d.Writer, d.Writer, d.Serial, d.DecidedMs
		r.Partitions = slices.DeleteFunc(slices.Clone(d.Partitions), func(p txnstate.Participant) bool {
			row, exists := rows[p.ID()]
			return !exists || row.Seal.Phase != seal.Classic
		})
		return nil
	})
}
