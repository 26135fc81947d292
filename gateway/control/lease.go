package control

// A claim with a lease is rewritten periodically (the heartbeat). The holder counts the lease
// from before its last successful write; an observer counts a longer time from after it first
// read that write. The holder has therefore fenced itself before the observer may take over,
// without any comparison between their clocks.

import (
	"context"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

const heartbeatsPerLease = 6

func leaseOf(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// extendLease records a successful write that began at the given time. An expired lease stays expired.
func (c *Claim) extendLease(began time.Time) {
	if c.rec.LeaseMs > 0 && c.LeaseError() == nil {
		deadline := began.Add(leaseOf(c.rec.LeaseMs))
		c.deadline.Store(&deadline)
	}
}

// LeaseError returns a StaleFence error once the lease has expired or the claim was taken over.
// It does no I/O, and always returns nil for a claim without a lease.
func (c *Claim) LeaseError() error {
	if err := c.leaseErr.Load(); err != nil {
		return *err
	}
	deadline := c.deadline.Load()
	if deadline == nil {
		return nil
	}
	// The monotonic clock stops while a machine is suspended, so check the wall clock too.
	if now := time.Now(); now.Before(*deadline) && now.Round(0).Before(*deadline) {
		return nil
	}
	err := fmt.Errorf("no heartbeat reached the bucket for %s, so another node may take over; "+
		"restore access to the bucket and restart", leaseOf(c.rec.LeaseMs))
	if cause := c.heartbeatErr.Load(); cause != nil && *cause != nil {
		err = fmt.Errorf("%w; the last attempt failed: %s", err, (*cause).Error())
	}
	return c.endLease(tiers.E(tiers.StaleFence, "renew bucket claim", c.bucket.String(), "%w", err))
}

func (c *Claim) endLease(err error) error {
	c.leaseErr.CompareAndSwap(nil, &err)
	return *c.leaseErr.Load()
}

// Heartbeat renews the lease until ctx ends, and then returns nil. It returns LeaseError as soon
// as the lease is lost. Without a lease it returns nil at once.
func (c *Claim) Heartbeat(ctx context.Context) error {
	interval := leaseOf(c.rec.LeaseMs) / heartbeatsPerLease
	for interval > 0 && c.LeaseError() == nil {
		deadline := *c.deadline.Load()
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(min(interval, time.Until(deadline))):
		}
		attempt, cancel := context.WithTimeout(ctx, min(2*interval, time.Until(deadline)))
		err := c.rewrite(attempt, "renew bucket claim", false)
		// An attempt that the lease's end cuts short says less than the failure before it.
		if last := c.heartbeatErr.Load(); err == nil || attempt.Err() == nil || last == nil || *last == nil {
			c.heartbeatErr.Store(&err)
		}
		cancel()
		if tiers.KindOf(err) == tiers.StaleFence {
			return c.endLease(err)
		}
	}
	return c.LeaseError()
}

// AwaitVacant returns the claim once its holder is known to have stopped serving: the claim is
// released, or its heartbeat has not changed for longer than the lease. Pass the PutID of the
// result as ClaimOptions.Replaces. The error is a Conflict if the holder is alive or has no
// heartbeat.
func AwaitVacant(ctx context.Context, b remote.Bucket) (ClaimRecord, error) {
	const op = "wait for the bucket claim"
	var first string
	var since time.Time
	for {
		rec, _, err := readClaim(ctx, b)
		if err != nil {
			return rec, claimError(op, b, err)
		}
		if since.IsZero() {
			first, since = rec.PutID, time.Now()
		}
		lease := leaseOf(rec.LeaseMs)
		switch {
		case rec.Released:
			return rec, nil
		case lease <= 0:
			return rec, tiers.E(tiers.Conflict, op, b.String(),
				"node %d holds the bucket's claim and writes no heartbeats, so it may still be running; make sure that it has stopped, then run `strandline rebuild`", rec.Node)
		case rec.PutID != first:
			return rec, tiers.E(tiers.Conflict, op, b.String(), "node %d (%s) is running and owns the bucket; stop it or choose another prefix", rec.Node, rec.Location)
		case time.Since(since)-lease > lease/4: // the margin covers clock drift and requests in flight
			return rec, nil
		}
		select {
		case <-ctx.Done():
			return rec, ctx.Err()
		case <-time.After(min(time.Second, lease/heartbeatsPerLease)):
		}
	}
}
