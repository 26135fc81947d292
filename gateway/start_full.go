package gateway

// A single node that starts while its bucket is full.
//
// Writing the claim fences copies of the data directory, and the first snapshot keeps a rebuild from
// reusing leader epochs. Without them the node must acknowledge nothing, but it can serve reads and
// let the operator free space. It does so under the claim of its last start, and never becomes a
// normal node: once the bucket accepts writes, it asks for a new start, which runs all checks.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/ageclock"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
	"github.com/strandline-io/strandline/tiers/wal"
)

// ErrStartAgain is delivered by [Node.LeaseLost] when the bucket of a node from [StartReadOnly] accepts writes.
var ErrStartAgain = errors.New("the bucket accepts writes again, so the node must be stopped and started")

const (
	// nearlyFullPause precedes the first probe if the bucket has room for the probe but not for a start. The
	// operator needs that time to free space.
	nearlyFullPause = 30 * time.Second
	// The pause between probes doubles from firstProbeRetry to lastProbeRetry.
	firstProbeRetry = time.Second
	lastProbeRetry  = 5 * time.Second
)

// StartReadOnly starts a single node that [Start] has refused because its bucket accepts no writes. The node
// serves reads and deletes objects on request, but acknowledges no record or commit. If it cannot read
// its own claim, or if Start failed for another reason, the error is refusal.
//
// Start and StartReadOnly must not share a Deps.Registry.
func StartReadOnly(ctx context.Context, c Config, d Deps, refusal error) (*Node, error) {
	// Stores report a lack of space in too many ways, so any bucket qualifies that can still be read.
	if c.Control != "" || c.AutoRebuild || d.TakeOver || d.Store != nil || !mayEnd(refusal) || ctx.Err() != nil {
		return nil, refusal
	}
	n := &Node{c: c, d: d.withDefaults(), refusal: refusal}
	if !n.usedBucket() {
		return nil, refusal
	}
	if err := n.start(ctx); err != nil {
		n.d.Log.Info("the node cannot start for reads either", "err", err)
		return nil, refusal
	}
	n.d.Log.Warn("serving only reads and deletions until the bucket accepts writes", "err", refusal)
	return n, nil
}

// readOnly returns why the node acknowledges nothing, or nil. Clients retry that error.
func (n *Node) readOnly() error {
	if n.refusal == nil {
		return nil
	}
	return tiers.Unlabeled(tiers.NotLeader, errReadOnly)
}

var errReadOnly = errors.New("the node started while its bucket accepted no writes, and serves only reads: " +
	"raise the bucket's quota, run `strandline trash empty`, or delete with --free-space")

// closedJournal is the journal of a node that has not written its first snapshot.
type closedJournal struct {
	published control.Rev // by earlier starts
}

func (j closedJournal) Publish(ctx context.Context, rev control.Rev) error {
	if rev <= j.published {
		return nil
	}
	return j.Snapshot(ctx)
}

func (closedJournal) Snapshot(context.Context) error {
	return tiers.Unlabeled(tiers.RemoteUnavailable, errReadOnly)
}

// lastSession continues the session of the last start. A new one would raise the leader epochs, which
// clients would see although the bucket does not have them, and a rebuild could hand them out again.
func (n *Node) lastSession(ctx context.Context, id tiers.NodeID) (control.Session, error) {
	nodes, err := n.store.Nodes(ctx)
	for _, node := range nodes {
		if node.ID == id {
			return control.Session{Node: id, Epoch: node.Epoch}, nil
		}
	}
	return control.Session{}, cmp.Or(err, fmt.Errorf("node %d has never used this control database", id))
}

// readOnlyBucket replaces the probe of a bucket that is known to fail it.
func (n *Node) readOnlyBucket(ctx context.Context) (remote.Bucket, error) {
	ctx, cancel := context.WithTimeout(ctx, firstProbeTime)
	defer cancel()
	if _, _, err := control.ReadClaim(ctx, n.unprobed); err != nil {
		return nil, err
	}
	readable := s3wire.AbortingOnly(n.unprobed, backup.OwnKey)
	n.pending = newPendingBucket(readable.String(), bucketAccess{readable, n.refusal})
	return n.pending, nil
}

// stoppedClock returns a clock by which nothing has aged since the bucket's newest metadata was written.
// Reading the store's clock would take a write.
func (n *Node) stoppedClock(ctx context.Context) (*ageclock.Clock, error) {
	var newest time.Time
	for o, err := range n.bucket.List(ctx, remote.ListOptions{Prefix: "cluster/"}) {
		if err != nil {
			return nil, err
		}
		if o.Modified.After(newest) {
			newest = o.Modified
		}
	}
	return ageclock.Stopped(ageclock.Options{Now: n.d.Now, Log: n.d.Log.Named("clock")}, newest), nil
}

// keepClaim is takeClaim for a node that cannot write one.
func (n *Node) keepClaim(ctx context.Context) (err error) {
	o := control.ClaimOptions{Cluster: n.cluster, Instance: uuid.NewString(), Now: n.d.Now}
	held, err := n.readClaim(ctx)
	if err == nil {
		err = n.recordStart(ctx, held, &o)
	}
	if err != nil {
		return err
	}
	if n.rows, err = rowsSince(n.d.FS, n.c.DataDir, n.d.Now(), false, n.d.Log); err != nil {
		return err
	}
	n.claimAt = n.d.Now()
	if n.claim, err = control.KeepClaim(ctx, n.bucket, o); err != nil {
		return err
	}
	if store, ok := n.store.(control.SealStore); ok {
		checkpoint, entries, err := store.ReadWAL(ctx, 0)
		if err != nil {
			return err
		}
		behind, err := wal.Behind(ctx, n.bucket, checkpoint, entries)
		if err == nil && behind { // the WAL's objects would look unused
			err = errors.New("the index of the write-ahead log must first be restored from the bucket")
		}
		return err
	}
	return nil
}

// checkLevel rejects a control database that lacks the bucket's format level, as after a rebuild. The
// node would not know of the trash.
func (n *Node) checkLevel(ctx context.Context) error {
	held, _, err := control.ReadClaim(ctx, n.bucket)
	if err == nil && held.FormatLevel > int(n.format.Level()) {
		err = fmt.Errorf("the control database must first be raised to format level %d", held.FormatLevel)
	}
	return err
}

// watchForSpace asks for a new start once the bucket accepts writes.
func (n *Node) watchForSpace(ctx context.Context) error {
	n.leaseLost = make(chan error, 1)
	_, failedProbe := errors.AsType[probeError](n.refusal)
	n.startTask(ctx, "stop probing the bucket", func(ctx context.Context) {
		if !failedProbe && !pause.For(ctx, nearlyFullPause) {
			return
		}
		for retry := pause.Doubling(firstProbeRetry, lastProbeRetry); retry.Wait(ctx); {
			// A new start also reports a fault that will not end.
			if _, err := n.probeBucket(ctx); ctx.Err() == nil && !mayEnd(err) {
				n.leaseLost <- ErrStartAgain
				return
			}
		}
	})
	return nil
}
