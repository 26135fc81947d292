package gateway

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// cleanerDeps resolves the optional capabilities that log compaction uses.
func (n *Node) cleanerDeps() partition.CleanerDeps {
	d := partition.CleanerDeps{CleanerLimits: n.c.Cleaner, Policies: n.policies}
	d.MayMerge = func() bool { return n.format.Level() >= format.Merging }
	if store, ok := n.store.(control.RewriteStore); ok && n.bucket != nil {
		// Release 0.1.0 ignores generations, so its rebuild could restore deleted keys.
		// A cluster writes the guard when it claims the bucket.
		if d.Rewrites = control.RewritesOf(store, n.session); n.journal != nil {
			d.BeforeUpload, d.Publish = n.journal.GuardDowngrade, n.journal.Snapshot
		} else {
			d.Publish = n.member.Snapshot
		}
	}
	return d
}

// startCachePruning periodically removes deleted segments from the disk cache. The node that deletes
// a segment evicts it at once, but any former leader may have cached it too.
func (n *Node) startCachePruning(ctx context.Context) error {
	if n.spool == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	// Stop does not wait for the loop, because the cache's disk may hang.
	n.onStop("stop pruning the disk cache", func(context.Context) error { cancel(); return nil })
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(n.c.RetentionCheck):
			}
			err := n.spool.Prune(func(report func(tiers.SegmentID)) error { return n.listSegments(ctx, report) })
			if err != nil && ctx.Err() == nil {
				n.d.Log.Warn("failed to remove deleted segments from the disk cache; retrying at the next retention check", "err", err)
			}
		}
	}()
	return nil
}

// listSegments reports the remote segments of all topics. It reads one partition at a time, so that
// its memory does not grow with the size of the control database.
func (n *Node) listSegments(ctx context.Context, report func(tiers.SegmentID)) error {
	topics, err := n.store.Topics(ctx)
	if err != nil {
		return err
	}
	for _, t := range topics {
		for _, p := range t.Partitions {
			segs, err := n.store.Segments(ctx, tiers.PartitionID{Topic: t.ID, Index: p.Index}, p.Gen)
			if err != nil && tiers.KindOf(err) != tiers.UnknownTopicOrPartition { // deleted meanwhile
				return err
			}
			for _, seg := range segs {
				if seg.State != tiers.DeleteStarted {
					report(seg.ID)
				}
			}
		}
	}
	return nil
}
