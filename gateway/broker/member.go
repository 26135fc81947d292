package broker

import (
	"context"
	"errors"
	"io/fs"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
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
		u.host.install(v.Topics, u.stale)
		u.catalog.Load().fenceDeleted(v.Deleted)
		u.o.Cluster.Applied(v)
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

// removeReplica deletes the local log of a partition that was reassigned to other nodes.
func (h *host) removeReplica(s *slot) {
	id, dir := s.identity.ID, PartitionDir(h.o.DataDir, s.identity.ID)
	for {
		err := h.guard.MayDelete(s.life) // a rebuild must not expect the log here
		message := "deleted the local replica of a partition that was reassigned to other nodes"
		if err == nil && h.mayBeLastCopy(s.identity, dir) {
			message = "set aside the local replica of a partition that was reassigned before a recovery had ended"
			err = h.setAsideWith(id, func(aside string) error { return h.o.FS.Rename(dir, aside) })
			if errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
		}
		if err == nil {
			err = errors.Join(h.o.FS.RemoveAll(dir), h.o.Disk.Forget(id))
		}
		if err == nil {
			s.onDisk.Store(false)
			h.o.Log.Info(message, "partition", s.identity.Name.String())
			return
		}
		if !s.rest(lastReopen) {
			return
		}
		h.o.Log.Warn("failed to delete the local replica of a reassigned partition; retrying", "partition", s.identity.Name.String(), "err", err)
	}
}

// mayBeLastCopy reports whether a replica that has moved away may have records whose upload or commit is lost. A new
// replica is in sync without those.
func (h *host) mayBeLastCopy(id partition.Identity, dir string) bool {
	if id.Seal.Sealed() && (h.o.recovering() || partition.MayBeBeyondWAL(h.o.FS, dir, id.Gen)) {
		return true
	}
	return h.o.Cluster != nil && h.o.Cluster.State().MayLackUploads(id.Leader)
}

func errDiskLost(name string) error {
	return tiers.E(tiers.StorageFailed, "open", name, "the last in-sync replica lost its data directory, "+
		"or has an outdated copy of it, so acknowledged records may be missing: "+
		"to continue with the records in the bucket and on the other replicas, stop all nodes, mount any missing "+
		"volumes and run `strandline recover`, or run `strandline topic elect TOPIC --unclean`, which moves no group back")
}

// OwnersChanged returns a channel that is closed when the result of Following may have changed.
func (b *Broker) OwnersChanged() <-chan struct{} { return b.host.ownersChanged.Next() }
