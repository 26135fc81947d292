package gateway

// The startup steps that claim the bucket, and check that neither it nor the control database is outdated.

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/tiers"
)

func (n *Node) takeClaim(ctx context.Context) error {
	if n.bucket == nil {
		n.d.Log.Warn("no bucket is configured: every record is on this disk only")
		return nil
	}
	o := control.ClaimOptions{
		Cluster: n.cluster, Node: tiers.NodeID(n.c.NodeID), Instance: uuid.NewString(), Now: n.d.Now, Log: n.d.Log.Named("claim"),
	}
	if n.d.Store == nil { // the control database is local, so this directory must be the bucket's last user
		var began compare.Progress
		held, err := n.readClaim(ctx)
		if err == nil {
			err = n.recordStart(ctx, held, &o)
		}
		if err == nil {
			began, err = stale.ProgressOf(ctx, n.bucket, n.store, held.Released && !n.d.TakeOver)
		}
		if err != nil {
			return err
		}
		own, _ := recovery.ReadHistory(n.d.FS, n.c.DataDir) // a corrupt file remembers as little as a missing one
		if own != nil {
			began.Ran = own.Reached.Ran
		}
		o.Began, o.Remembered = &began, own
	}
	if n.d.Store == nil {
		var err error
		if n.rows, err = rowsSince(n.d.FS, n.c.DataDir, n.d.Now(), n.d.TakeOver, n.d.Log); err != nil {
			return err
		}
	}
	if n.d.Store == nil && n.d.TakeOver {
		if err := broker.DoubtCopies(n.d.FS, n.c.DataDir, n.d.Now()); err != nil {
			return err
		}
		if err := recovery.MarkTakeOver(n.d.FS, n.c.DataDir, n.d.Now()); err != nil {
			return err
		}
	}
	n.outdatedWAL.Store(recovery.IsMarked(n.d.FS, n.c.DataDir))
	n.claimAt = n.d.Now()
	claim, err := control.AcquireClaim(ctx, n.bucket, n.withLease(o))
	if err != nil {
		return err
	}
	n.claim = claim
	if n.d.Store == nil {
		n.taken = claim.History()
		n.taken.Reached.Ran = compare.RanUntil(o.Began.Ran, n.d.Now())
	}
	n.onStop("release the bucket claim", n.releaseClaim)
	n.startHeartbeat(ctx)
	if n.d.Store == nil {
		if err := recovery.WriteHistory(n.d.FS, n.c.DataDir, n.taken); err != nil {
			return err
		}
	}
	if n.d.TakeOver {
		return n.advanceEpochFloor(ctx)
	}
	return nil
}

// openTakeOver precedes the admin API, so that the status never passes before the check of a take-over has begun.
func (n *Node) openTakeOver(ctx context.Context) error {
	var end func(context.Context) error
	if n.recovering {
		end = func(ctx context.Context) error { return recovery.EndPending(ctx, n.store, n.session) }
	}
	n.takeOver = recovery.OpenTakeOver(n.broker, n.groups, n.d.FS, n.c.DataDir, end, n.d.Log)
	if !n.takeOver.Marked() {
		return nil
	}
	if err := n.takeOver.RememberOffsets(ctx, n.store); err != nil {
		return err
	}
	n.startTask(ctx, "stop checking the bucket after the take-over", func(ctx context.Context) {
		n.takeOver.Run(ctx, func() { n.outdatedWAL.Store(false) }) // every partition has then had a leader
	})
	return nil
}

// advanceEpochFloor skips the leader epochs and producer IDs of the control database that a
// take-over discards. Readers and rebuilds distinguish the two histories by leader epoch.
func (n *Node) advanceEpochFloor(ctx context.Context) error {
	gone, rep, err := control.ReadOutline(ctx, n.bucket)
	if err != nil {
		return err
	}
	epoch, producer := gone.Unused()
	// Starts that wrote no snapshot also raised the epoch.
	epoch += tiers.LeaderEpoch(max(0, rep.Generation-rep.SnapshotGeneration))
	return n.store.Surpass(ctx, epoch, producer)
}

func (n *Node) readClaim(ctx context.Context) (control.ClaimRecord, error) {
	held, _, err := control.ReadClaim(ctx, n.bucket)
	if err != nil {
		return held, tiers.E(tiers.RemoteUnavailable, "start", n.bucket.String(), "read the bucket's claim: %w", err)
	}
	return held, nil
}

// recordStart records this start in the data directory, and sets o to reject a claim held by
// another directory.
func (n *Node) recordStart(ctx context.Context, held control.ClaimRecord, o *control.ClaimOptions) error {
	known, err := recovery.ReadStarts(n.d.FS, n.c.DataDir)
	if err != nil && !n.d.TakeOver {
		return err
	}
	if n.d.TakeOver {
		if err := n.checkWALTakeOver(ctx, held, known); err != nil {
			return err
		}
		n.d.Log.Warn("taking over the bucket's claim", "previous_node", held.Node, "previous_generation", held.Generation, "claim_written_at", held.At)
		o.NewLine = true
	} else {
		o.Known = func(instance string) bool { return slices.Contains(known, instance) }
		switch {
		case held.Cluster != n.cluster && (o.Known(held.Instance) || o.Known(held.Line)):
			return advice.Recover(tiers.E(tiers.Conflict, "start", n.c.DataDir,
				"%s does not belong to cluster %s, which this data directory ran on bucket %s; it may have been "+
					"copied without %s-wal: "+recreateAdvice, ControlFile, held.Cluster, n.bucket, ControlFile))
		case held.Instance == "" || o.Known(held.Instance):
		case held.Line != "" && o.Known(held.Line):
			return n.outdatedError(ctx, held)
		case len(known) == 0 && held.Cluster == n.cluster:
			return advice.Recover(recovery.MissingStartsError("start", n.c.DataDir, n.bucket, held, "run `strandline recover`"))
		default:
			return nil // AcquireClaim will fail, so write nothing
		}
		if err := n.checkNewest(ctx, !held.Released); err != nil {
			return err
		}
	}
	if n.bucketMoved() { // the orphans that the sweep protects have new modification times
		if _, err := rowsSince(n.d.FS, n.c.DataDir, n.d.Now(), true, n.d.Log); err != nil {
			return err
		}
	}
	n.recordLocation()
	return recovery.WriteStarts(n.d.FS, n.c.DataDir, recovery.NextStarts(known, held, o.Instance))
}

// outdatedError reports whether the data directory or the bucket is the outdated one. Every start
// increments the snapshot count.
func (n *Node) outdatedError(ctx context.Context, held control.ClaimRecord) error {
	age, err := stale.Compare(ctx, n.bucket, n.store, compare.Scope{NeedsSnapshot: true})
	if err != nil {
		return err
	}
	if age.Order == compare.Older {
		return n.olderBucket(age.Why())
	}
	return advice.Recover(tiers.E(tiers.Conflict, "start", n.c.DataDir,
		"this is an outdated copy of the data directory that last used the bucket %s (node %d, since %s), "+
			"possibly a backup: use the current directory, or run `strandline recover` to update this "+
			"copy from the bucket and keep the local records; "+control.RebuildWarning,
		n.bucket, held.Node, held.At.Format(time.RFC3339)))
}

func (n *Node) olderBucket(why string) error {
	return advice.Recover(tiers.E(tiers.Conflict, "start", n.bucket.String(),
		"the bucket is older than the data directory %s (%s), possibly because the bucket was restored from a backup: "+
			"restore the bucket's latest state, or run `strandline recover` to continue from the data directory and "+
			"upload the missing segments that are still on disk; add --backup if you have one", n.c.DataDir, why))
}

// releaseClaim marks a clean shutdown. Without a final snapshot it leaves the claim held, so
// that the next start runs the checks for a crash.
func (n *Node) releaseClaim(ctx context.Context) error {
	if !n.closedCleanly {
		return nil
	}
	err := n.claim.Release(ctx)
	if n.broker != nil && n.broker.Fenced() != nil && tiers.KindOf(err) == tiers.StaleFence {
		return nil // another node holds the claim, which has been logged
	}
	return err
}

// checkNewest rejects a control database that is older than the bucket, and the reverse.
func (n *Node) checkNewest(ctx context.Context, unclean bool) error {
	moved := n.bucketMoved() // a copy can have the newest snapshot, and lack records
	age, err := stale.Compare(ctx, n.bucket, n.store, compare.Scope{
		Unregistered: unclean, LastUpload: unclean, WAL: unclean || moved, Objects: moved,
	})
	if err != nil {
		return err
	}
	switch age.Order {
	case compare.Older:
		return n.olderBucket(age.Why())
	case compare.Newer:
		return advice.Recover(tiers.E(tiers.Conflict, "start", n.c.DataDir,
			"%s is older than the metadata in the bucket %s (%s), possibly a backup or a copy without %s-wal: "+
				recreateAdvice, ControlFile, n.bucket, age.Why(), ControlFile))
	case compare.Diverged:
		return advice.Recover(tiers.E(tiers.Conflict, "start", n.c.DataDir,
			"the bucket %s (%s) and %s (%s) each lack changes of the other: `strandline recover` shows how to keep "+
				"either", n.bucket, age.First[0], ControlFile, age.Second[0]))
	case compare.Unknown, compare.Forgotten: // the start writes a new snapshot, which is how such damage is repaired
		n.d.Log.Warn("starting without proof that the bucket and the control database match", "cause", age.Why())
		n.uncompared = age.Why()
	case compare.Same:
	}
	return nil
}
