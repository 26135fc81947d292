package gateway

// The startup steps behind create_bucket and auto_rebuild.

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// incompleteFile holds the report of an automatic rebuild that found data missing. It blocks
// automatic starts until the operator removes it, so that a restart loop cannot accept the loss.
const incompleteFile = "rebuild-incomplete.txt"

// prepareBucket runs before the data directory is locked, because a rebuild takes that lock.
func (n *Node) prepareBucket(ctx context.Context) (err error) {
	if !n.c.CreateBucket && !n.c.AutoRebuild {
		return nil
	}
	b := n.d.Bucket
	if b == nil {
		if b, err = openConfigured(ctx, n.c, dir.Options{Existing: n.usedBucket()}); err != nil || b == nil {
			return err
		}
		defer func() { _ = b.Close() }() // closes idle connections only
	}
	// A bucket that this data directory has used must not be replaced by an empty one.
	if wire, ok := b.(*s3wire.Bucket); ok && n.c.CreateBucket && !n.usedBucket() {
		created, err := wire.CreateIfMissing(ctx)
		if err != nil {
			return bucketError("start", b, err)
		}
		if created {
			n.d.Log.Info("created the bucket", "bucket", b.String())
		}
	}
	if !n.c.AutoRebuild || n.d.Store != nil || n.d.TakeOver {
		return nil
	}
	return n.autoRebuild(ctx, remote.WithRetry(b, remote.RetryOptions{}))
}

// autoRebuild rebuilds an empty data directory once the claim's holder is known to have stopped
// serving.
func (n *Node) autoRebuild(ctx context.Context, b remote.Bucket) error {
	if err := n.checkRebuildComplete(); err != nil {
		return err
	}
	s, err := Stand(ctx, n.d.FS, n.c, b)
	if errors.Is(err, remote.ErrNoBucket) || errors.Is(err, remote.ErrDenied) {
		return n.explainLostBucket(bucketError("start", b, err))
	}
	if err != nil || s.Claim == nil {
		return err
	}
	held := *s.Claim
	if !s.New && !n.rebuildInterrupted(ctx) {
		if !s.Known {
			return nil // takeClaim rejects the directory
		}
		return n.awaitRestart(ctx, b, held)
	}
	if b.Caps().SingleWriter {
		return tiers.E(tiers.Conflict, "start", n.c.DataDir,
			"auto_rebuild cannot safely claim the bucket, because the object store has no conditional writes (single-writer mode); make sure that no other node is running, then run `strandline rebuild`")
	}
	if s.New || !s.Known { // otherwise the interrupted rebuild of this directory holds the claim
		if held, err = n.awaitVacant(ctx, b, held); err != nil {
			return err
		}
	}
	return n.rebuildFrom(ctx, held)
}

// awaitRestart waits until the previous start of this data directory is known to have stopped
// serving. No local evidence proves that: a cloned machine has the same files, host name and path.
func (n *Node) awaitRestart(ctx context.Context, b remote.Bucket, held control.ClaimRecord) error {
	if !held.Released && held.LeaseMs == 0 {
		// On a single-writer store the operator excludes other nodes. A rebuild never serves.
		if b.Caps().SingleWriter || strings.HasPrefix(held.Instance, "rebuild-") {
			return nil
		}
		return tiers.E(tiers.Conflict, "start", n.c.DataDir,
			"node %d holds the bucket's claim and writes no heartbeats, so it may still be running; make sure that it has stopped, then start and stop this node once without auto_rebuild", held.Node)
	}
	held, err := n.awaitVacant(ctx, b, held)
	n.replaces = held.PutID
	return err
}

func (n *Node) awaitVacant(ctx context.Context, b remote.Bucket, held control.ClaimRecord) (control.ClaimRecord, error) {
	if !held.Released && held.LeaseMs > 0 {
		n.d.Log.Info("waiting for the previous node's lease on the bucket to expire", "previous_node_location", held.Location, "lease_ms", held.LeaseMs)
	}
	return control.AwaitVacant(ctx, b)
}

func (n *Node) rebuildFrom(ctx context.Context, held control.ClaimRecord) error {
	n.d.Log.Warn("rebuilding the empty data directory from the bucket; records that were never uploaded are not recovered", "cluster", held.Cluster)
	rep, err := Rebuild(ctx, n.c, RebuildDeps{FS: n.d.FS, Bucket: n.d.Bucket, Log: n.d.Log, Now: n.d.Now, replaces: held.PutID})
	if err != nil {
		return err
	}
	if rep.Whole() {
		n.d.Log.Info("rebuilt the data directory from the bucket", "partitions", len(rep.Partitions), "seconds", rep.Seconds)
		return nil
	}
	var report bytes.Buffer
	_, _ = rep.WriteTo(&report) // writing to memory cannot fail
	if err := fsys.WriteFileAtomic(n.d.FS, n.c.DataDir+"/"+incompleteFile, report.Bytes(), 0o600); err != nil {
		return tiers.E(tiers.StorageFailed, "save the report of an incomplete rebuild", n.c.DataDir, "%w", err)
	}
	return n.checkRebuildComplete()
}

func (n *Node) checkRebuildComplete() error {
	path := n.c.DataDir + "/" + incompleteFile
	if _, err := n.d.FS.Stat(path); err == nil {
		return tiers.E(tiers.Conflict, "start", n.c.DataDir,
			"the automatic rebuild found data missing from the bucket or in doubt; "+
				"read %s, and delete that file to serve what was recovered", path)
	}
	return nil
}

// rebuildInterrupted reports whether a rebuild created the control database but never filled it.
// After an error it returns false, and the normal startup reports the cause.
func (n *Node) rebuildInterrupted(ctx context.Context) bool {
	starts, err := recovery.ReadStarts(n.d.FS, n.c.DataDir)
	if err != nil || len(starts) != 1 || !strings.HasPrefix(starts[0], "rebuild-") {
		return false
	}
	store, err := sqlite.Open(n.d.FS, n.controlPath(), sqlite.Options{Now: n.d.Now})
	if err != nil {
		return false
	}
	st, err := store.Dump(ctx)
	return errors.Join(err, rebuild.CheckEmpty(ctx, store), store.Close()) == nil && st.Snapshots == 0
}

func (n *Node) location() string {
	host, _ := os.Hostname() // the location appears only in messages
	return host + ":" + n.c.DataDir
}

// withLease adds the lease of auto_rebuild to o. A single-writer store gets none, because an
// unconditional heartbeat could overwrite a successor's claim.
func (n *Node) withLease(o control.ClaimOptions) control.ClaimOptions {
	if n.c.AutoRebuild && !n.bucket.Caps().SingleWriter {
		o.Lease, o.Location, o.Replaces = n.c.ClaimLease, n.location(), n.replaces
	}
	return o
}

// startHeartbeat renews the claim's lease until just before the claim is released.
func (n *Node) startHeartbeat(ctx context.Context) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	n.leaseLost = make(chan error, 1)
	go func() {
		defer close(done)
		if err := n.claim.Heartbeat(ctx); err != nil {
			n.leaseLost <- err
		}
	}()
	n.onStop("stop the bucket claim heartbeat", func(context.Context) error {
		cancel()
		<-done
		return nil
	})
}

// LeaseLost delivers one error if a node with Config.AutoRebuild loses its lease on the bucket,
// or if a node can no longer be a member of its cluster. The node is then fenced; stop it and start a new one.
// A node from StartReadOnly delivers ErrStartAgain.
func (n *Node) LeaseLost() <-chan error {
	if n.member != nil {
		return n.member.Failed()
	}
	return n.leaseLost
}
