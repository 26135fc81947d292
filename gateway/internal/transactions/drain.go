package transactions

// A topic has one drain, which its holders share, because release 0.6.0 reads no other. Each of them ends it for all.
// That only delays a switch, which the database rejects while a transaction has the topic. A reader has no such
// check, so it verifies afterwards that the drain has lasted.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// drainPoll is the interval at which a drain reads the transactions.
	drainPoll = 50 * time.Millisecond
	// drainLease is how long a drain outlasts its node, which renews it at intervals of drainRenewal.
	drainLease   = 5 * time.Second
	drainRenewal = time.Second
	// abortPatience is how long a drain waits for the markers of its aborts.
	abortPatience = 15 * time.Second
	// drainAttempts limits the drains of WhileDrained.
	drainAttempts = 3
)

// Drain keeps new transactions out of a topic until release is called (X6). Those that have the topic may
// finish. If that takes longer than limit, Drain fails, or aborts them in all their partitions if abort is
// set. An abort loses the records of a producer that does not write them again, such as Flink.
func (c *Coordinator) Drain(
	ctx context.Context, topic tiers.TopicID, limit time.Duration, abort bool,
) (release func(), err error) {
	if _, err := c.drain(ctx, topic, limit, abort); err != nil {
		c.endDrain(topic)
		return nil, err
	}
	return func() { c.endDrain(topic) }, nil
}

// WhileDrained drains a topic and calls read, which must return within two seconds. It succeeds only if no
// transaction had the topic during the last call of read.
func (c *Coordinator) WhileDrained(
	ctx context.Context, topic tiers.TopicID, limit time.Duration, read func(context.Context) error,
) error {
	defer c.endDrain(topic)
	for range drainAttempts {
		until, err := c.drain(ctx, topic, limit, false)
		if err != nil {
			return err
		}
		if err := read(ctx); err != nil {
			return err
		}
		// A later end may belong to a new drain, after a gap. The margin is for the clocks of the other nodes.
		stored, err := c.drainsUntil(ctx, topic)
		if err != nil || stored.Equal(until) && until.Sub(c.o.Broker.Now()) > drainRenewal {
			return err
		}
	}
	return tiers.Unlabeled(tiers.ConcurrentTransactions, errors.New("the drain of the topic was interrupted repeatedly"))
}

// drain waits until no transaction has a topic. It returns the end of the drain that was stored before it found none.
func (c *Coordinator) drain(
	ctx context.Context, topic tiers.TopicID, limit time.Duration, abort bool,
) (until time.Time, err error) {
	end := c.o.Broker.Now().Add(limit)
	ctx, cancel := context.WithTimeout(ctx, limit+abortPatience)
	defer cancel()
	for err == nil {
		if until.Sub(c.o.Broker.Now()) <= drainLease-drainRenewal {
			if until, err = c.renewDrain(ctx, topic); err != nil {
				break
			}
		}
		var rows []txnstate.Row
		rows, err = c.List(ctx, true)
		rows = slices.DeleteFunc(rows, func(r txnstate.Row) bool { return !r.Lists(topic) })
		if err == nil && len(rows) == 0 {
			break
		}
		for _, r := range rows {
			switch {
			case c.o.Broker.Now().Before(end):
			case !abort:
				err = tiers.Unlabeled(tiers.ConcurrentTransactions, fmt.Errorf(
					"nothing was changed, because the transaction of %q did not end within the drain of %s: "+
						"try again, or use a longer one (--drain or transactions.switch_drain)", r.ID, limit))
			case r.State == txnstate.Ongoing:
				_, failed := c.abort(ctx, r, "one of its topics is being switched to object-first storage")
				err = cmp.Or(err, failed)
			}
		}
		if err == nil && !pause.For(ctx, drainPoll) {
			err = tiers.E(tiers.TimedOut, "", "", "the transaction of %q is still in state %s", rows[0].ID, rows[0].State)
		}
	}
	return until, err
}

// renewDrain begins or extends a drain, and returns its end. It leaves a recent renewal alone, because readers that
// kept replacing each other's would all fail.
func (c *Coordinator) renewDrain(ctx context.Context, topic tiers.TopicID) (time.Time, error) {
	until, err := c.drainsUntil(ctx, topic)
	now := c.o.Broker.Now()
	if err != nil || until.Sub(now) > drainLease-drainRenewal {
		return until, err
	}
	until = now.Add(drainLease).Truncate(time.Millisecond) // as it is stored
	return until, c.o.Store.DrainTopic(ctx, c.o.Session, topic, until)
}

// drainsUntil reads the end of a topic's drain. The empty transactional ID has no row, so nothing is written.
func (c *Coordinator) drainsUntil(ctx context.Context, topic tiers.TopicID) (until time.Time, err error) {
	_, err = c.o.Store.UpdateTransaction(ctx, c.o.Session, "", func(_ *txnstate.Row, t txnstate.Tables) (err error) {
		until, err = t.DrainsUntil(topic)
		return err
	})
	return until, err
}

func (c *Coordinator) endDrain(topic tiers.TopicID) {
	ctx, cancel := context.WithTimeout(c.life, attemptTimeout)
	defer cancel()
	_ = c.o.Store.DrainTopic(ctx, c.o.Session, topic, time.Time{}) // the drain also ends by itself
}
