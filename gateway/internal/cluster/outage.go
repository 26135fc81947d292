package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// A node without a lease cannot tell whether the database is down or the other nodes have replaced
// it. It therefore asks them. While all nodes that were online lack the database too, no election
// takes place among them, and the node goes on serving what it knows (N8).
//
// A node that was offline can return with the database and hold elections. Its pings then show that it
// has a lease, and their receivers stop.
//
// The messages decide only whether serving is useful. They are no lease, and can be lost. Safety rests
// on the leader instead: it serves only committed records, and acknowledges only what every replica
// has confirmed in its leader epoch (partition.Deps.Outage).

// Ping asks another node whether it has the database.
type Ping struct {
	Node    tiers.NodeID
	Process string
	Leased  bool // the sender is renewing its lease
}

// Pong answers a Ping.
type Pong struct {
	// Outage means that the node lacks the database, and that the sender was online as far as it knows.
	Outage bool
}

// missesRenewals reports whether the node has missed a renewal, which is well before its lease ends.
func (m *Member) missesRenewals() bool { return time.Since(m.lease.grant.Load().at) > m.o.Lease/3 }

// AnswerPing answers another node's Ping.
func (m *Member) AnswerPing(_ context.Context, p Ping) (Pong, error) {
	known := m.State().knows(p)
	if !known && p.Leased {
		m.lease.unknownPeer.Store(&p)
	}
	return Pong{known && m.life.Err() == nil && m.missesRenewals()}, nil
}

// knows reports whether the sender of p is online in s.
func (s *State) knows(p Ping) bool { return s.online(p.Node) && s.Node(p.Node).Process == p.Process }

// Outage reports what the node may serve without a lease. Writes also need the bucket, because its
// claim is then the only sign that the cluster was rebuilt with another database.
func (m *Member) Outage() (reads, writes bool) {
	confirmed := m.lease.outage.Load()
	if confirmed == nil || !confirmed.valid(m.o.Lease) || m.life.Err() != nil {
		return false, false
	}
	if p := m.lease.unknownPeer.Load(); p != nil && !m.State().knows(*p) {
		return false, false
	}
	return true, m.Health().Bucket == ""
}

// ReadErr is like Err, but returns nil while the node may serve metadata and committed records.
func (m *Member) ReadErr() error {
	err := m.Err()
	if err != nil {
		if reads, _ := m.Outage(); reads {
			return nil
		}
	}
	return err
}

// WhileLeased returns a context that ends soon after the lease does, for requests that must not wait
// out a database outage.
func (m *Member) WhileLeased(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for pause.For(ctx, pollInterval) && m.Err() == nil {
		}
	}()
	return ctx, cancel
}

// peerProbe holds the state of the task that pings the other nodes.
type peerProbe struct {
	*Member
	ping    func(context.Context, tiers.NodeID, Ping) (Pong, error)
	last    time.Time
	serving bool // without a lease
	missed  bool // the last ping was sent without a lease
}

// step pings the online nodes once per lease, often while a link or the database is in doubt, and
// at once when the database is back.
func (p *peerProbe) step(ctx context.Context) {
	s, missing := p.State(), p.missesRenewals()
	doubted := func(n Node) bool { return n.Status == Online && len(n.Health.Unreachable) > 0 }
	p.logOutage()
	if !missing && !p.missed && !slices.ContainsFunc(s.Nodes, doubted) && time.Since(p.last) < p.o.Lease {
		return
	}
	p.last, p.missed = time.Now(), missing
	others := without(only(s.rotation(0), s.online), p.o.Node)
	pongs, errs := p.pingAll(ctx, s, others)
	unreachable := only(others, func(id tiers.NodeID) bool { return errs[slices.Index(others, id)] != nil })
	p.health.edit(func(h *Health) { h.Unreachable = append(nodeIDs(nil), unreachable...) })

	current := s.online(p.o.Node) && p.applied.Load().Leaders >= p.lease.grant.Load().catchUp
	if missing && current && !slices.Contains(pongs, Pong{}) {
		p.lease.outage.Store(&grant{at: p.last})
	}
}

func (p *peerProbe) pingAll(ctx context.Context, s *State, ids nodeIDs) ([]Pong, []error) {
	ctx, cancel := context.WithTimeout(ctx, p.o.Lease/2)
	defer cancel()
	pongs, errs := make([]Pong, len(ids)), make([]error, len(ids))
	ping := Ping{p.o.Node, p.process, !p.missesRenewals()}
	var calls sync.WaitGroup
	for i, id := range ids {
		if s.Node(id).Supports() >= format.NodeHealth {
			calls.Go(func() { pongs[i], errs[i] = p.ping(ctx, id, ping) })
		}
	}
	calls.Wait()
	return pongs, errs
}

func (p *peerProbe) logOutage() {
	was, leased := p.serving, p.Err() == nil
	switch p.serving = !leased && p.ReadErr() == nil; {
	case p.serving && !was:
		p.o.Log.Warn("no node has the control database; serving with the last known leaders until it returns")
	case was && leased:
		p.o.Log.Info("the control database is available again")
	case was && !p.serving:
		p.o.Log.Warn("serving stops because not all nodes confirm that they lack the control database")
	}
}
