package transactions

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/wal"
)

const (
	// attemptTimeout limits one attempt to deliver markers, and a brief wait for the delivery.
	attemptTimeout = 5 * time.Second
	// deliveryTimeout limits all attempts. The coordinator then reads the row and starts again, so a
	// node that has lost the slot stops.
	deliveryTimeout = 30 * time.Second
)

type deliveryKey struct {
	producer int64
	serial   int32
}

func keyOf(r *txnstate.Row) deliveryKey { return deliveryKey{r.Writer.ID, r.Serial} }

// delivery is the progress of a prepared transaction in its classic partitions.
type delivery struct {
	txnstate.Row
	left []txnstate.Participant // still need their marker
	ends []txnstate.Participant // have it, and JoinedIn and JoinedAt are its end
}

func isObjectFirst(p txnstate.Participant) bool { return p.ObjectFirst }

// await waits until the transaction of a prepared row is complete (X3), or ctx ends. It watches the row
// too, because this node's delivery can give up, and another node's can finish first.
func (c *Coordinator) await(ctx context.Context, row txnstate.Row) error {
	for key := keyOf(&row); row.State.Prepared() && keyOf(&row) == key; {
		select {
		case <-c.deliver(row):
			return nil
		case <-time.After(busyInterval):
			if now, err := c.o.Store.Transaction(ctx, row.ID); err == nil && now.State != "" {
				row = now
			}
			continue
		case <-ctx.Done():
		case <-c.life.Done():
		}
		return tiers.E(tiers.ConcurrentTransactions, "end transaction", row.ID,
			"the transaction is in state %s, and not every partition has its marker yet: retry", row.State)
	}
	return nil
}

// awaitBriefly is await for a request that every client repeats.
func (c *Coordinator) awaitBriefly(ctx context.Context, row txnstate.Row) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return c.await(ctx, row)
}

// deliver completes a prepared transaction in the background, unless this node is already doing so.
// The result is closed only if that succeeds.
func (c *Coordinator) deliver(row txnstate.Row) <-chan struct{} {
	key := keyOf(&row)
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
	d := delivery{Row: row, left: slices.DeleteFunc(slices.Clone(row.Partitions), isObjectFirst)}
	logged := len(d.left) == len(row.Partitions)
	log := func() error {
		if logged {
			return nil
		}
		return insist(ctx, func() error { return c.logMarkers(ctx, &row) })
	}
	c.saveDecision(&row)
	var markers errgroup.Group
	if !row.State.Committed() { // classic partitions need not wait for the bucket
		markers.Go(log)
	} else if err := log(); err != nil { // first, because a loss of the database before that entry aborts it
		return err
	}
	markers.Go(func() error { return insist(ctx, func() error { return c.sendMarkers(ctx, &d) }) })
	if err := markers.Wait(); err != nil {
		return err
	}
	c.decisions.forget(keyOf(&row))
	return insist(ctx, func() error { return c.finish(ctx, &d) })
}

// insist repeats try until it succeeds or ctx ends.
func insist(ctx context.Context, try func() error) error {
	for retry := pause.Doubling(5*time.Millisecond, 500*time.Millisecond); ; {
		if err := try(); err == nil || !retry.Wait(ctx) {
			return err
		}
	}
}

// logMarkers stores one WAL entry with the markers of the object-first participants and the offsets.
func (c *Coordinator) logMarkers(ctx context.Context, row *txnstate.Row) error {
	t, catalog := wal.Ending{Marker: row.Marker(txnstate.Participant{}).Written()}, c.o.Broker.Catalog().WithDeleted()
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
func (c *Coordinator) finish(ctx context.Context, d *delivery) error {
	for _, commits := range d.Commits() {
		if err := c.o.Broker.CommitOffsets(ctx, commits, func() error { return nil }); err != nil {
			return err
		}
	}
	_, err := c.update(ctx, c.o.Session, d.ID, func(r *txnstate.Row, t txnstate.Tables, _ txnstate.NewID) error {
		if r.Writer != d.Writer { // the row has moved on, or has expired and been created again
			return nil
		}
		return r.Delivered(t, d.Serial, d.ends)
	})
	return err
}

// markerRequest holds the markers for the partitions that one node leads.
type markerRequest struct {
	Leader     tiers.NodeID
	Partitions []txnstate.Participant
	Marker     partition.Marker // without the bounds, which each participant has
}

// markerResult is the outcome for one partition.
type markerResult struct {
	Error string
	Epoch tiers.LeaderEpoch
	End   tiers.Offset // not below the end of the marker, and not above the log end
}

// sendMarkers makes one attempt, with one request to each leader. If participants are left
// afterwards, it returns the error of one.
func (c *Coordinator) sendMarkers(ctx context.Context, d *delivery) (failure error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	byLeader, catalog := map[tiers.NodeID]markerRequest{}, c.o.Broker.Catalog().WithDeleted()
	var unknown []txnstate.Participant
	for _, p := range d.left {
		t, _ := catalog.TopicByID(p.Topic)
		if int(p.Index) >= len(t.Partitions) {
			unknown = append(unknown, p)
			continue
		}
		leader := t.Partitions[p.Index].Leader
		byLeader[leader] = markerRequest{leader, append(byLeader[leader].Partitions, p), d.Marker(p)}
	}
	d.left, failure = c.withoutDeleted(ctx, unknown)
	requests := slices.Collect(maps.Values(byLeader))
	results, errs := c.markers.Scatter(ctx, requests, func(r markerRequest) tiers.NodeID { return r.Leader })
	for i, r := range requests {
		for k, p := range r.Partitions {
			err := errs[i]
			if err == nil && results[i][k].Error != "" {
				err = errors.New(results[i][k].Error)
			}
			if err != nil {
				d.left, failure = append(d.left, p), err
				continue
			}
			p.JoinedIn, p.JoinedAt = results[i][k].Epoch, results[i][k].End
			d.ends = append(d.ends, p)
		}
	}
	return failure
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
	results := make([]markerResult, len(r.Partitions))
	for i, p := range r.Partitions {
		var o *partition.Owner
		if o, errs[i] = c.o.Broker.ReplicaByID(p.Topic, p.Index); errs[i] == nil {
			r.Marker.Transaction, results[i].Epoch = p.Bound(r.Marker.Transaction), o.Identity().Epoch
			pending[i], errs[i] = o.StartMarker(ctx, r.Marker)
		}
	}
	for i, p := range pending {
		var appended partition.AppendResult
		if errs[i] == nil {
			appended, errs[i] = p.Wait(ctx)
		}
		if results[i].End = appended.Base + 1; errs[i] != nil {
			results[i].Error = errs[i].Error()
		}
	}
	return results, nil
}
