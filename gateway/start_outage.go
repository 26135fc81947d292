package gateway

// A cluster's node that starts while its bucket is unreachable or full.
//
// The checks of a start show that the bucket is the cluster's, and that the control database is not
// older than it. Another online node with the same bucket vouches for both as well as it did before
// the outage, so this node joins with a pendingBucket and runs the checks in the background.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// firstProbeTime limits the probe of a node that may be able to start without the bucket.
const firstProbeTime = 10 * time.Second

// mayEnd reports whether an error of the bucket can end without a change of the node's configuration.
func mayEnd(err error) bool {
	kind := tiers.KindOf(err)
	return kind == tiers.RemoteUnavailable || kind == tiers.TimedOut || errors.Is(err, remote.ErrUnavailable) ||
		errors.Is(err, remote.ErrThrottled) || errors.Is(err, remote.ErrFull)
}

// probeOrPostpone is probeBucket, but returns a pendingBucket if the node may be able to do without.
func (n *Node) probeOrPostpone(ctx context.Context) (remote.Bucket, error) {
	if n.c.Control == "" || n.d.TakeOver || !IsMember(n.d.FS, n.c.DataDir) {
		return n.probeBucket(ctx)
	}
	bounded, cancel := context.WithTimeout(ctx, firstProbeTime)
	defer cancel()
	b, err := n.probeBucket(bounded)
	if err == nil || ctx.Err() != nil || bounded.Err() == nil && !mayEnd(err) {
		return b, err
	}
	n.pending = newPendingBucket(n.unprobed.String(), bucketAccess{cause: err})
	return n.pending, nil
}

// requireBucket ends the postponement of the probe, unless another node vouches for the bucket.
func (n *Node) requireBucket(ctx context.Context) error {
	store, ok := n.store.(cluster.Store)
	if n.pending == nil || !ok {
		return nil
	}
	state, err := inspectCluster(ctx, store)
	if err != nil {
		return err
	}
	disk, err := n.describeDisk(ctx)
	if err != nil {
		return err
	}
	// A node of an earlier release cannot send its topics, and a store that is only slow must not stop an upgrade.
	answers := func(peer tiers.NodeID) bool {
		asking, cancel := context.WithTimeout(ctx, n.c.Cluster.Lease/2)
		defer cancel()
		_, err := n.askPublished(asking, state.State, peer)
		return err == nil
	}
	if slices.ContainsFunc(state.Vouchers(tiers.NodeID(n.c.NodeID), disk, n.pending), answers) {
		n.d.Log.Warn("starting without the bucket; uploads, remote reads, evictions and object-first topics wait for it",
			"err", n.pending.Err())
		return nil
	}
	if err := n.awaitResponse(ctx); err != nil {
		return err
	}
	b, err := n.probeBucket(ctx)
	if err == nil {
		n.pending.access.Store(&bucketAccess{bucket: s3wire.AbortingOnly(b, backup.OwnKey)})
	}
	return err
}

// askPublished implements cluster.Options.AskPublished. It runs before the node has a mesh of its own.
func (n *Node) askPublished(ctx context.Context, s *cluster.State, peer tiers.NodeID) (cluster.Published, error) {
	m := n.newMesh(func() *cluster.State { return s })
	defer m.Close()
	return mesh.Register[struct{}, cluster.Published](m, cluster.PublishedMethod, nil).Call(ctx, peer, struct{}{})
}

// startBucketChecks runs the postponed checks until they pass, and ends the membership if they fail.
func (n *Node) startBucketChecks(ctx context.Context) error {
	if n.pending.Err() == nil {
		return nil
	}
	n.startTask(ctx, "stop checking the bucket", func(ctx context.Context) {
		// A node that notices the end of an outage a lease later than another hands over its leaderships.
		for pause.For(ctx, n.c.Cluster.Lease/6) {
			access := n.checkPendingBucket(ctx)
			switch {
			case ctx.Err() != nil:
				return
			case access.cause != nil && !mayEnd(access.cause):
				n.member.Fail(access.cause)
				return
			}
			n.pending.access.Store(&access)
			if access.cause == nil {
				n.d.Log.Info("the bucket has passed the checks of the start, and is in use")
				return
			}
		}
	})
	return nil
}

// checkPendingBucket returns how far the bucket may be used now.
func (n *Node) checkPendingBucket(ctx context.Context) bucketAccess {
	b, probed := n.probeBucket(ctx)
	if isFull(probed) {
		// If all nodes restarted meanwhile, none could otherwise read old records or free space.
		b = n.unprobed
		if last := n.pending.access.Load(); last.bucket != nil {
			return bucketAccess{last.bucket, probed}
		}
	} else if probed != nil {
		return bucketAccess{cause: probed}
	}
	if err := n.member.CheckBucket(ctx, remote.WithRetry(b, remote.RetryOptions{})); err != nil {
		return bucketAccess{cause: err}
	}
	return bucketAccess{s3wire.AbortingOnly(b, backup.OwnKey), probed}
}
