package broker

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Several nodes share a control plane: each has the partitions whose rows name it, as
// leader or as a replica that follows. A new leader epoch is a new slot whose owner
// takes over the open log of the one before.

// watchForEver looks for what other nodes have changed.
func (u *catalogUpdater) watchForEver(ctx context.Context) {
	every(ctx, u.o.WatchEvery, func(ctx context.Context) {
		if err := u.refresh(ctx); err != nil && ctx.Err() == nil {
			u.o.Log.Warn("what other nodes have changed is not known, trying again", "err", err)
		}
	})
}

// Refresh takes over what other nodes have changed by now.
func (b *Broker) Refresh(ctx context.Context) error {
	return b.updates.refresh(ctx)
}

func (u *catalogUpdater) refresh(ctx context.Context) error {
	if err := u.enter(ctx, "refresh", "topics"); err != nil {
		return err
	}
	defer u.leave()
	if err := u.look(ctx); err != nil {
		return err
	}
	return u.flush(ctx, notVisible)
}

// look reads which nodes there are. If this one was started again, by whomever, it is
// over with this process: the leader epochs belong to the other one (B4).
func (u *catalogUpdater) look(ctx context.Context) error {
	nodes, err := u.o.Store.Nodes(ctx)
	if err != nil {
		return tiers.E(tiers.Other, "read nodes", "control plane", "%w", err)
	}
	if u.o.Peers {
		u.nodes.Store(&nodes)
	}
	for _, n := range nodes {
		if n.ID == u.o.Node.ID && n.Epoch != u.o.Session.Epoch {
			u.guard.fence(tiers.E(tiers.StaleFence, "read nodes", "control plane", "node %d was started again as %d, this is %d", n.ID, n.Epoch, u.o.Session.Epoch))
			return u.guard.lost("read nodes", "control plane")
		}
	}
	return nil
}

// place chooses the nodes of n new partitions, of which first is the number: each has
// its leader on the next node, so that no node leads more than its share. Nil: this
// node has them alone.
func (b *Broker) place(placed []control.Topic, topic string, first, n int32, factor int16) ([][]tiers.NodeID, error) {
	if m := b.o.Cluster; m != nil {
		return m.State().Place(placed, n, factor)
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
	return b.knownNodes()
}

func (v *env) knownNodes() []control.NodeInfo {
	if m := v.o.Cluster; m != nil {
		return m.State().Infos()
	}
	if n := v.nodes.Load(); n != nil {
		return *n
	}
	return nil
}

// has reports whether the node has the partition, as leader or replica.
func (v *env) has(id partition.Identity) bool {
	return id.Leader == v.o.Node.ID || slices.Contains(id.Replicas, v.o.Node.ID)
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
