package broker

import (
	"context"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// In a cluster, the catalog follows the member's View instead of the store.

// Cluster returns the node's membership, or nil on a single node.
func (b *Broker) Cluster() *cluster.Member { return b.o.Cluster }

// bucketPending returns an error until the bucket has passed the checks of the node's start.
func (o *Options) bucketPending() error {
	if o.BucketPending == nil {
		return nil
	}
	return o.BucketPending()
}

// suspended returns an error while the node has no valid lease in its cluster, or only serves reads.
func (o *Options) suspended() error {
	if o.Cluster == nil {
		return o.ReadOnly
	}
	return o.Cluster.Err()
}

// leased reports whether the control database is worth waiting for at shutdown.
func (o *Options) leased() bool { return o.suspended() == nil }

// followCluster installs each new view.
func (u *catalogUpdater) followCluster(ctx context.Context) {
	for {
		changed := u.o.Cluster.Changed()
		select {
		case u.ops <- struct{}{}:
			u.installView(false)
			u.leave()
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
func (u *catalogUpdater) installView(force bool) {
	if v := u.o.Cluster.View(); v != u.view || force {
		u.view, u.seen = v, v.Progress.Topics
		gained := u.host.install(v.Topics, u.stale)
		u.catalog.Load().fenceDeleted(v.Deleted)
		u.o.Cluster.Applied(v)
		if gained {
			u.o.Cluster.NoteNewReplica()
		}
	}
}

// following calls wait, which can take as long as a snapshot, and lets elections take effect meanwhile. The caller
// holds the token. It gets the session for a change that it has validated before the wait.
func (u *catalogUpdater) following(wait func() error) (control.Session, error) {
	validated := u.validated()
	if u.o.Cluster == nil {
		return validated, wait()
	}
	done := make(chan error, 1)
	go func() { done <- wait() }()
	for {
		changed := u.o.Cluster.Changed()
		u.installView(false)
		select {
		case <-changed:
		case err := <-done:
			return validated, err
		}
	}
}

// flushCluster waits until the catalog has every change that is stored now. Elections keep taking
// effect meanwhile. The caller holds the token.
func (u *catalogUpdater) flushCluster(ctx context.Context, consequence string) error {
	rev, err := u.o.Store.LastRev(ctx)
	if err == nil {
		err = u.o.Cluster.AwaitJournal(ctx, func(*cluster.State) bool {
			u.installView(false)
			return u.seen >= rev
		})
	}
	if err != nil {
		wake(u.flushes)
		return tiers.E(tiers.Other, "write topic change to the bucket", "", "%s: %w", consequence, err)
	}
	if u.stale {
		u.stale = false
		u.installView(true)
	}
	return nil
}

// resignLoop hands classic partitions whose log has failed here to another in-sync replica.
func (h *host) resignLoop(ctx context.Context) {
	pause.Every(ctx, guardEvery, func(ctx context.Context) {
		_ = h.withdraw(ctx, h.sharedISRs()) // the next pass retries
		rules := map[tiers.PartitionID]cluster.Rule{}
		for _, e := range h.catalog.Load().entries {
			for i, p := range e.topic.Partitions {
				st, shared := e.slots[i].state.Load(), len(p.InSync)+len(p.Placement.Eligible) > 1
				if st.offline && !st.remote && p.Leader == h.o.Node.ID && shared {
					rules[e.slots[i].identity.ID] = cluster.Resign(p.Epoch)
				}
			}
		}
		if len(rules) > 0 {
			errs := h.o.Cluster.Apply(ctx, "resign leadership", rules)
			h.o.Log.Warn("transferring the leadership of offline partitions to other replicas", "partitions", len(rules), "failed_partitions", len(errs))
		}
	})
}

func errDiskLost(name string) error {
	return tiers.E(tiers.StorageFailed, "open", name, "the last in-sync replica lost its data directory, "+
		"or has an outdated copy of it, so acknowledged records may be missing: "+
		"to continue with the records in the bucket and on the other replicas, stop all nodes, mount any missing "+
		"volumes and run `strandline recover`, or run `strandline topic elect TOPIC --unclean`, which moves no group back")
}

// OwnersChanged returns a channel that is closed when the result of Following may have changed.
func (b *Broker) OwnersChanged() <-chan struct{} { return b.host.ownersChanged.Next() }
