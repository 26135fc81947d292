package cluster

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const renewalsPerLease = 6

// lease is the node's own view of its lease.
type lease struct {
	status atomic.Value // the Status to report
	grant  atomic.Pointer[grant]
	outage atomic.Pointer[grant] // when all nodes last confirmed that they lack the database, or nil
	// unknownPeer is the last ping from a leased node that this node's cluster record does not list as online.
	unknownPeer atomic.Pointer[Ping]
}

// grant is the result of a renewal.
type grant struct {
	at      time.Time   // taken before the request, so the node's deadline precedes the database's
	since   time.Time   // renewals have succeeded without a gap since then
	catchUp control.Rev // the elections that the node must apply before it serves
}

// valid reports whether g still allows serving. A fifth of the lease is kept as a margin. The
// monotonic clock stops while a machine is suspended, so the wall clock is checked too.
func (g *grant) valid(lease time.Duration) bool {
	now, deadline := time.Now(), g.at.Add(lease*4/5)
	return now.Before(deadline) && now.Round(0).Before(deadline)
}

// Err returns a NotLeader error while the node has no usable lease. It does no I/O.
func (m *Member) Err() error {
	switch g := m.lease.grant.Load(); {
	case m.life.Err() != nil:
		return tiers.E(tiers.NotLeader, "serve", "", "%w", context.Cause(m.life))
	case !g.valid(m.o.Lease):
		return tiers.Unlabeled(tiers.NotLeader, fmt.Errorf("node %d has not renewed its lease in the control database since %s", m.o.Node, g.at.UTC().Format(time.RFC3339)))
	case m.applied.Load().Leaders < g.catchUp:
		return tiers.Unlabeled(tiers.NotLeader, fmt.Errorf("node %d is loading the current partition leaders", m.o.Node))
	}
	return nil
}

// renew reads the cluster record, and writes it if the lease or another part is due. The node takes
// over from a controller whose lease has expired, and marks every such node as offline.
func (m *Member) renew(ctx context.Context) error {
	old := m.lease.grant.Load()
	next := grant{time.Now(), old.since, old.catchUp}
	if next.at.Sub(old.at) > m.o.Lease/2 {
		next.since = next.at
	}
	unknownPeer := m.lease.unknownPeer.Load()
	var renewed, fenced bool
	var expired nodeIDs
	s, err := m.update(ctx, func(s *State) error {
		n := m.self(s)
		renewed, expired = false, nil
		if !s.confirmedBy(n) {
			return nil
		}
		status, _ := m.lease.status.Load().(Status)
		fenced = n.Status == Offline && status != Offline
		if renewed = next.at.Sub(old.at) >= m.o.Lease/renewalsPerLease || n.Status != status || !s.leased(n) || !n.Renewed.After(s.RollCall); renewed {
			// A second renewal at the same time must change nothing, because each change of the record causes another.
			if status == Online && !n.Renewed.Equal(s.record.Now) {
				s.Claim.Ran = compare.RanUntil(s.Claim.Ran, s.record.Now)
			}
			n.Renewed, n.Stamp = s.record.Now, max(n.Stamp, m.stamp.stored.Load())
			n.Bucket = stale.Location(m.o.Bucket) // an earlier release drops these fields
			if status == Online {
				s.Bucket = cmp.Or(s.Bucket, n.Bucket)
			}
		}
		s.setStatus(n, status)
		health := m.Health()
		if n.Health.Unfit && !health.Unfit {
			n.Since = s.record.Now // its leaderships return after the balance delay
		}
		n.Health = health
		if s.PolicyLock == m.process && len(m.policyLock) == 0 {
			s.PolicyLock = ""
		}
		if !s.leased(s.Node(s.Controller)) {
			s.Controller = n.ID
		}
		for i := range s.Nodes {
			// After a database outage, the other nodes get a whole lease in which to reconnect.
			if peer := &s.Nodes[i]; peer.Status != Offline && !s.leased(peer) && next.at.Sub(next.since) >= peer.Lease {
				s.setStatus(peer, Offline)
				expired = append(expired, peer.ID)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	m.lease.unknownPeer.CompareAndSwap(unknownPeer, nil) // the record is newer than that ping
	if len(expired) > 0 {
		m.o.Log.Warn("marking nodes as offline because they did not renew their leases", "nodes", expired)
	}
	if renewed {
		if fenced {
			m.lease.outage.Store(nil)
		}
		if fenced || !old.valid(m.o.Lease) {
			next.catchUp = s.record.Rev
		}
		m.lease.grant.Store(&next)
		m.changed.Broadcast()
	}
	return nil
}

// IsController reports whether this node holds the controller lease.
func (m *Member) IsController() bool {
	return m.life.Err() == nil && m.State().Controller == m.o.Node && m.lease.grant.Load().valid(m.o.Lease)
}

// WhileController runs duty whenever this node is the controller, and cancels it when the node no
// longer is. It returns when ctx or the membership ends.
func (m *Member) WhileController(ctx context.Context, duty func(context.Context)) {
	for ctx.Err() == nil && m.await(ctx, func(*State) bool { return m.IsController() }) == nil {
		term, end := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { duty(term) })
		for m.IsController() && ctx.Err() == nil {
			pause.Unless(ctx, pollInterval, m.Changed())
		}
		end()
		running.Wait()
	}
}
