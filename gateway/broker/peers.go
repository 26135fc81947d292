package broker

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Several nodes share a control plane: each has the partitions whose rows name it, as
// leader or as a replica that follows. A new leader epoch is a new slot whose owner
// takes over the open log of the one before.

// watchForEver looks for what other nodes have changed.
func (b *Broker) watchForEver(ctx context.Context) {
	every(ctx, b.o.WatchEvery, func(ctx context.Context) {
		if err := b.Refresh(ctx); err != nil && ctx.Err() == nil {
			b.o.Log.Warn("what other nodes have changed is not known, trying again", "err", err)
		}
	})
}

// Refresh takes over what other nodes have changed by now.
func (b *Broker) Refresh(ctx context.Context) error {
	if err := b.enter(ctx, "refresh", "topics"); err != nil {
		return err
	}
	defer b.leave()
	if err := b.look(ctx); err != nil {
		return err
	}
	return b.flush(ctx, notVisible)
}

// look reads which nodes there are. If this one was started again, by whomever, it is
// over with this process: the leader epochs belong to the other one (B4).
func (b *Broker) look(ctx context.Context) error {
	nodes, err := b.o.Store.Nodes(ctx)
	if err != nil {
		return tiers.E(tiers.Other, "read nodes", "control plane", "%w", err)
	}
	if b.o.Peers {
		b.nodes.Store(&nodes)
	}
	for _, n := range nodes {
		if n.ID == b.o.Node.ID && n.Epoch != b.o.Session.Epoch {
			b.Fence(tiers.E(tiers.StaleFence, "read nodes", "control plane", "node %d was started again as %d, this is %d", n.ID, n.Epoch, b.o.Session.Epoch))
			return b.lost("read nodes", "control plane")
		}
	}
	return nil
}

// place chooses the nodes of n new partitions, of which first is the number: each has
// its leader on the next node, so that no node leads more than its share. Nil: this
// node has them alone.
func (b *Broker) place(topic string, first, n int32, factor int16) ([][]tiers.NodeID, error) {
	if m := b.o.Cluster; m != nil {
		return m.State().Place(b.Catalog().Topics(), n, factor)
	}
	if !b.o.Peers {
		return nil, nil
	}
	nodes := slices.DeleteFunc(slices.Clone(b.Nodes()), func(n control.NodeInfo) bool { return n.Away() })
	if factor == -1 {
		factor = int16(min(3, len(nodes)))
	}
	if factor < 1 || int(factor) > len(nodes) {
		return nil, tiers.E(tiers.InvalidReplicationFactor, "place partitions", topic, "replication factor %d: %d nodes are there", factor, len(nodes))
	}
	out := make([][]tiers.NodeID, n)
	for i := range out {
		for k := range int(factor) {
			out[i] = append(out[i], nodes[(int(first)+i+k)%len(nodes)].ID)
		}
	}
	return out, nil
}

// Nodes returns the nodes that share the control plane, by id, as of the last look;
// none if this node is alone.
func (b *Broker) Nodes() []control.NodeInfo {
	if m := b.o.Cluster; m != nil {
		return m.State().Infos()
	}
	if n := b.nodes.Load(); n != nil {
		return *n
	}
	return nil
}

// has reports whether the node has the partition, as leader or replica.
func (b *Broker) has(id partition.Identity) bool {
	return id.Leader == b.o.Node.ID || slices.Contains(id.Replicas, b.o.Node.ID)
}

// Following returns the owners of this node that follow another one, by leader.
func (b *Broker) Following() map[tiers.NodeID][]*partition.Owner {
	out := map[tiers.NodeID][]*partition.Owner{}
	for _, s := range b.Catalog().slots() {
		if o := s.state.Load().owner; o != nil && !o.Identity().Leads() {
			leader := o.Identity().Leader
			out[leader] = append(out[leader], o)
		}
	}
	return out
}

// inherit sees to the slot that s takes the place of. If only the leader epoch is
// another one its owner's log goes on, and s serves; it reports true then. Else the
// old owner is closed: until then it has the folder.
func (b *Broker) inherit(s *slot) bool {
	s.mu.Lock()
	was, config := s.before, s.config
	s.mu.Unlock()
	if was == nil {
		return false
	}
	defer b.wake(b.burials)
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.before = nil
	}()
	ctx, cancel := context.WithTimeout(b.life, closeBroken)
	defer cancel()
	old := was.retire()
	if old != nil && was.identity.Gen == s.identity.Gen && b.has(s.identity) {
		next, err := old.Succeed(ctx, s.identity, config, b.deps(s.identity))
		if err == nil {
			b.serve(ctx, s, next, config)
			return true
		}
		b.o.Log.Warn("the partition is opened anew for its leader epoch", "partition", s.identity.Name.String(), "epoch", s.identity.Epoch, "err", err)
	}
	if err := was.close(ctx); err != nil {
		b.o.Log.Debug("closing an earlier owner", "partition", s.identity.Name.String(), "err", err)
	}
	if was.identity.Gen == s.identity.Gen && b.has(s.identity) {
		s.remember(was, b.o.Now())
	}
	return false
}

// remember takes over what was acknowledged and removed by the owners of was, which is
// closed: what follows is held against that.
func (s *slot) remember(was *slot, now time.Time) {
	was.mu.Lock()
	acked, started, closedAt := was.acked, was.started, was.closedAt
	was.mu.Unlock()
	if o := was.state.Load().leaving; o != nil {
		v := o.View()
		acked, started, closedAt = max(acked, v.HighWatermark), max(started, v.LogStart), now
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acked, s.started, s.closedAt = acked, started, closedAt
}

// retire ends the attempts to open the slot's partition and returns the owner that
// there is, nil if there is none that could be taken over.
func (s *slot) retire() *partition.Owner {
	s.giveUp()
	if o := s.state.Load().owner; o != nil && !failed(o) {
		return o
	}
	return nil
}

// bridge keeps the owner of was visible until s has taken over its log during a switch. That owner
// holds appends and passes them on, so producers need not retry.
func (s *slot) bridge(was *slot) {
	if was == nil || was.identity.Gen != s.identity.Gen || !s.identity.Leads() || !was.identity.Seal.Switching() && !s.identity.Seal.Switching() {
		return
	}
	s.state.Store(&slotState{err: s.state.Load().err, previous: was.state.Load().owner})
}

// serves reports whether s, which may be nil, stays the slot of p. A slot that was fenced for a
// purge stays closed while the outcome of the purge is undecided.
func (s *slot) serves(p control.Partition, undecided bool) bool {
	if s == nil || s.identity.Gen != p.Gen {
		return false
	}
	if s.purged.Load() != nil {
		return undecided
	}
	return s.identity.Epoch == p.Epoch && s.identity.Seal.Phase == p.Seal.Phase
}

// supersede stops s, which may be nil, from acknowledging anything if next has another leader.
func (s *slot) supersede(next *slot) {
	switch {
	case s == nil:
	case !s.onDisk.Load():
		s.stop()
	case s.identity.Leader != next.identity.Leader:
		s.state.Load().fence(tiers.E(tiers.FencedLeaderEpoch, "", "", "node %d leads in epoch %d", next.identity.Leader, next.identity.Epoch))
	}
}
