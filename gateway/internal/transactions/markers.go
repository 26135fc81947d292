package transactions

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/wal"
)

const (
	// attemptTimeout limits one attempt to deliver markers, and a request's wait for the delivery.
	attemptTimeout = 5 * time.Second
	// deliveryTimeout limits all attempts. The coordinator then reads the row and starts again, so a
	// node that has lost the slot stops.
	deliveryTimeout = 30 * time.Second
)

type deliveryKey struct {
	producer int64
	serial   int32
}

// await waits until the transaction of a prepared row is complete (X3).
func (c *Coordinator) await(ctx context.Context, row txnstate.Row) error {
	if !row.State.Prepared() {
		return nil
	}
	timeout := time.NewTimer(attemptTimeout)
	defer timeout.Stop()
	select {
	case <-c.deliver(row):
		return nil
	case <-timeout.C:
	case <-ctx.Done():
	case <-c.life.Done():
	}
	return tiers.E(tiers.ConcurrentTransactions, "end transaction", row.ID,
		"the transaction is in state %s, and not every partition has its marker yet: retry", row.State)
}

// deliver completes a prepared transaction in the background, unless this node is already doing so.
// The result is closed only if that succeeds.
func (c *Coordinator) deliver(row txnstate.Row) <-chan struct{} {
	key := deliveryKey{row.Writer.ID, row.Serial}
	c.mu.Lock()
	defer c.mu.Unlock()
	done := c.deliveries[key]
	if done != nil || c.life.Err() != nil {
		return done
	}
	done = make(chan struct{})
	c.deliveries[key] = done
	c.tasks.Go(func() {
		err := c.complete(row)
		c.mu.Lock()
		delete(c.deliveries, key)
		c.mu.Unlock()
		if err == nil {
			close(done)
		} else if c.life.Err() == nil {
			c.o.Log.Warn("delivering the markers of a transaction failed and will be retried",
				"transactional_id", row.ID, "state", string(row.State), "err", err)
		}
	})
	return done
}

// complete delivers the markers of a prepared row, and then records that.
func (c *Coordinator) complete(row txnstate.Row) error {
	ctx, cancel := context.WithTimeout(c.life, deliveryTimeout)
	defer cancel()
	left := slices.DeleteFunc(slices.Clone(row.Partitions), func(p txnstate.Participant) bool { return p.ObjectFirst })
	logged := len(left) == len(row.Partitions)
	for delay := 5 * time.Millisecond; ; delay = min(2*delay, 500*time.Millisecond) {
		var err error
		if !logged { // first, because a loss of the database before that entry aborts the transaction
			err = c.logMarkers(ctx, &row)
		}
		if logged = err == nil; logged {
			left, err = c.sendMarkers(ctx, &row, left)
		}
		if err == nil {
			err = c.finish(ctx, &row)
		}
		if err == nil || !sleep(ctx, delay) {
			return err
		}
	}
}

// logMarkers stores one WAL entry with the markers of the object-first participants and the offsets.
func (c *Coordinator) logMarkers(ctx context.Context, row *txnstate.Row) error {
	t, catalog := wal.Ending{Marker: row.Marker(txnstate.Participant{}).Written()}, c.o.Broker.Catalog()
	var unknown []txnstate.Participant
	for _, p := range row.Partitions {
		if _, known := catalog.TopicByID(p.Topic); p.ObjectFirst && known {
			t.Partitions = append(t.Partitions, p.ID())
		} else if p.ObjectFirst {
			unknown = append(unknown, p)
		}
	}
	if _, err := c.withoutDeleted(ctx, unknown); err != nil {
		return err
	}
	offsets := row.Commits()
	if len(offsets) > 0 {
		t.Store = func(ctx context.Context, seq int64, entry []byte) error {
			_, err := c.o.Store.UpdateTransaction(ctx, c.o.Session, row.ID, func(r *txnstate.Row, t txnstate.Tables) error {
				r.Logged(row.Serial)
				return t.AppendWAL(seq, entry)
			})
			return err
		}
	}
	return c.o.Broker.EndInWAL(ctx, t, offsets)
}

// finish completes a transaction whose markers are delivered. Its offsets reach the bucket like those
// of any other commit.
func (c *Coordinator) finish(ctx context.Context, row *txnstate.Row) error {
	for _, commits := range row.Commits() {
		if err := c.o.Broker.CommitOffsets(ctx, commits, func() error { return nil }); err != nil {
			return err
		}
	}
	_, err := c.update(ctx, c.o.Session, row.ID, func(r *txnstate.Row, _ txnstate.Tables, _ txnstate.NewID) error {
		if r.Writer == row.Writer { // the row may have expired and been created again
			r.Complete(row.Serial)
		}
		return nil
	})
	return err
}

// sleep waits for d, and reports whether ctx is still alive.
func sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// markerRequest holds the markers for the partitions that one node leads.
type markerRequest struct {
	Leader     tiers.NodeID
	Partitions []txnstate.Participant
	Marker     partition.Marker // without JoinedIn, which each participant has
}

// markerResult is the outcome for one partition.
type markerResult struct{ Error string }

// sendMarkers makes one attempt, with one request to each leader. It returns the participants that
// still need their marker, and why one of them does.
func (c *Coordinator) sendMarkers(
	ctx context.Context, row *txnstate.Row, to []txnstate.Participant,
) (left []txnstate.Participant, failure error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	byLeader, catalog := map[tiers.NodeID]markerRequest{}, c.o.Broker.Catalog()
	var unknown []txnstate.Participant
	for _, p := range to {
		t, _ := catalog.TopicByID(p.Topic)
		if int(p.Index) >= len(t.Partitions) {
			unknown = append(unknown, p)
			continue
		}
		leader := t.Partitions[p.Index].Leader
		byLeader[leader] = markerRequest{leader, append(byLeader[leader].Partitions, p), row.Marker(p)}
	}
	left, failure = c.withoutDeleted(ctx, unknown)
	requests := slices.Collect(maps.Values(byLeader))
	results, errs := c.markers.Scatter(ctx, requests, func(r markerRequest) tiers.NodeID { return r.Leader })
	for i, r := range requests {
		for k, p := range r.Partitions {
			err := errs[i]
			if err == nil && results[i][k].Error != "" {
				err = errors.New(results[i][k].Error)
			}
			if err != nil {
				left, failure = append(left, p), err
			}
		}
	}
	return left, failure
}

// withoutDeleted removes the partitions of deleted topics, which need no marker. Only the database can
// tell them from partitions that are too new for this node's catalog.
func (c *Coordinator) withoutDeleted(ctx context.Context, ps []txnstate.Participant) ([]txnstate.Participant, error) {
	if len(ps) == 0 {
		return nil, nil
	}
	topics, err := c.o.Store.Topics(ctx)
	if err != nil {
		return ps, err
	}
	ps = slices.DeleteFunc(ps, func(p txnstate.Participant) bool {
		return !slices.ContainsFunc(topics, func(t control.Topic) bool { return t.ID == p.Topic })
	})
	if len(ps) > 0 {
		err = tiers.E(tiers.UnknownTopicID, "find partition", ps[0].ID().String(), "this node has not loaded it yet")
	}
	return ps, err
}

// appendMarkers runs on the leader. It queues all markers before it waits for any.
func (c *Coordinator) appendMarkers(ctx context.Context, r markerRequest) ([]markerResult, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	pending, errs := make([]*partition.PendingAppend, len(r.Partitions)), make([]error, len(r.Partitions))
	for i, p := range r.Partitions {
		var o *partition.Owner
		if o, errs[i] = c.o.Broker.OwnerByID(p.Topic, p.Index); errs[i] == nil {
			r.Marker.JoinedIn = p.JoinedIn
			pending[i], errs[i] = o.StartMarker(ctx, r.Marker)
		}
	}
	results := make([]markerResult, len(r.Partitions))
	for i, p := range pending {
		var err error
		if p != nil {
			_, err = p.Wait(ctx)
		}
		if err = cmp.Or(errs[i], err); err != nil {
			results[i].Error = err.Error()
		}
	}
	return results, nil
}
