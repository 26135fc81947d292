package broker

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

// When nodes share a control database, each hosts the partitions that list it as a replica. A new
// leader epoch gets a new slot, whose owner takes over the open log.

// watchLoop polls for the changes of other nodes.
func (u *catalogUpdater) watchLoop(ctx context.Context) {
	pause.Every(ctx, u.o.WatchEvery, func(ctx context.Context) {
		if err := u.refresh(ctx); err != nil && ctx.Err() == nil {
			u.o.Log.Warn("reading the metadata changes of other nodes failed and will be retried", "err", err)
		}
	})
}

// Refresh applies the changes that other nodes have made.
func (b *Broker) Refresh(ctx context.Context) error {
	return b.updates.refresh(ctx)
}

func (u *catalogUpdater) refresh(ctx context.Context) error {
	if err := u.enter(ctx, "refresh", "topics"); err != nil {
		return err
	}
	defer u.leave()
	if err := u.readNodes(ctx); err != nil {
		return err
	}
	return u.flush(ctx, notVisible)
}

// readNodes reads the nodes, and fences this process if another one has started with its node ID.
func (u *catalogUpdater) readNodes(ctx context.Context) error {
	nodes, err := u.o.Store.Nodes(ctx)
	if err != nil {
		return tiers.E(tiers.Other, "read nodes", "control database", "%w", err)
	}
	if u.o.Peers {
		u.nodes.Store(&nodes)
	}
	for _, n := range nodes {
		if n.ID == u.o.Node.ID && n.Epoch != u.o.Session.Epoch {
			u.guard.Fence(tiers.E(tiers.StaleFence, "read nodes", "control database",
				"another process has started with node ID %d (session %d) and replaced this one (session %d)", n.ID, n.Epoch,
				u.o.Session.Epoch))
			return u.guard.Lost("read nodes", "control database")
		}
	}
	return nil
}

// place chooses the replicas of n new partitions, numbered from first. It returns nil on a single
// node.
func (b *Broker) place(placed []control.Topic, topic string, first, n int32, factor int16) ([][]tiers.NodeID, error) {
	if m := b.o.Cluster; m != nil {
		if factor == -1 {
			factor = m.DefaultFactor()
		}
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
		return nil, tiers.E(tiers.InvalidReplicationFactor, "place partitions", topic, "replication factor %d is invalid with %s online", factor, human.Count(len(nodes), "node"))
	}
	out := make([][]tiers.NodeID, n)
	for i := range out {
		for k := range int(factor) {
			out[i] = append(out[i], nodes[(int(first)+i+k)%len(nodes)].ID)
		}
	}
	return out, nil
}

// Nodes returns the nodes of the cluster by ID, or nil on a single node.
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

// Following returns this node's follower replicas, by leader.
func (b *Broker) Following() map[tiers.NodeID][]*partition.Owner {
	out := map[tiers.NodeID][]*partition.Owner{}
	for _, s := range b.Catalog().slots() {
		if o := s.state.Load().owner; o != nil && !o.Identity().Leads() && s.identity.Leader != noLeader {
			leader := o.Identity().Leader
			out[leader] = append(out[leader], o)
		}
	}
	return out
}
