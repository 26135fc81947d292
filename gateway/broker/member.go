package broker

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
)

// In a cluster, the catalog follows the member's View instead of the store.

// Cluster returns the node's membership, or nil on a single node.
func (b *Broker) Cluster() *cluster.Member { return b.o.Cluster }

// suspended returns an error while the node has no valid lease in its cluster.
func (o *Options) suspended() error {
	if o.Cluster == nil {
		return nil
	}
	return o.Cluster.Err()
}

// followCluster installs each new view.
func (b *Broker) followCluster(ctx context.Context) {
	for {
		changed := b.o.Cluster.Changed()
		select {
		case b.ops <- struct{}{}:
			b.installView(false)
			b.leave()
		case <-ctx.Done():
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// installView installs the current view if it is new, or if forced. The caller holds the token.
func (b *Broker) installView(force bool) {
	if v := b.o.Cluster.View(); v != b.view || force {
		b.view, b.seen = v, v.Progress.Topics
		b.install(v.Topics)
		b.o.Cluster.Applied(v)
	}
}

// flushCluster waits until the catalog has every change that is stored now. Elections keep taking
// effect meanwhile. The caller holds the token.
func (b *Broker) flushCluster(ctx context.Context, consequence string) error {
	rev, err := b.o.Store.LastRev(ctx)
	if err == nil {
		err = b.o.Cluster.AwaitJournal(ctx, func(*cluster.State) bool {
			b.installView(false)
			return b.seen >= rev
		})
	}
	if err != nil {
		b.wake(b.flushes)
		return tiers.E(tiers.Other, "publish topic change", "", "%s: %w", consequence, err)
	}
	if b.stale {
		b.stale = false
		b.installView(true)
	}
	return nil
}

// resignLoop hands classic partitions whose log has failed here to another in-sync replica.
func (b *Broker) resignLoop(ctx context.Context) {
	every(ctx, guardEvery, func(ctx context.Context) {
		rules := map[tiers.PartitionID]cluster.Rule{}
		for _, e := range b.Catalog().entries {
			for i, p := range e.topic.Partitions {
				if st := e.slots[i].state.Load(); st.offline && !st.remote && p.Leader == b.o.Node.ID && len(p.InSync) > 1 {
					rules[e.slots[i].identity.ID] = cluster.Resign(p.Epoch)
				}
			}
		}
		if len(rules) > 0 {
			errs := b.o.Cluster.Apply(ctx, "resign leadership", rules)
			b.o.Log.Warn("handing offline partitions to other replicas", "partitions", len(rules), "failed", len(errs))
		}
	})
}

// removeReplica deletes the local log of a partition that was reassigned to other nodes.
func (b *Broker) removeReplica(s *slot) {
	id := s.identity.ID
	for {
		err := b.mayDelete(s.life) // a rebuild must not expect the log here
		if err == nil {
			err = errors.Join(b.o.FS.RemoveAll(PartitionDir(b.o.DataDir, id)), b.o.Disk.Forget(id))
		}
		if err == nil {
			s.onDisk.Store(false)
			b.o.Log.Info("deleted a replica that was reassigned", "partition", s.identity.Name.String())
			return
		}
		if !s.rest(lastReopen) {
			return
		}
		b.o.Log.Warn("retrying the deletion of a reassigned replica", "partition", s.identity.Name.String(), "err", err)
	}
}

func errDiskLost(name string) error {
	return tiers.E(tiers.StorageFailed, "open", name, "the last in-sync replica lost its data directory, so acknowledged records may be missing: "+
		"continue with what the bucket and the other replicas have by running `strandline topic reopen --accept-loss`")
}

// OwnersChanged returns a channel that is closed when the result of Following may have changed.
func (b *Broker) OwnersChanged() <-chan struct{} { return b.ownersChanged.Next() }
