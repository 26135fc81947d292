package guard

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
)

// Options holds the dependencies of a Guard.
type Options struct {
	Claim   interface{ Check(context.Context) error } // nil without a bucket, as is Journal
	Journal interface {
		Publish(context.Context, control.Rev) error
		Snapshot(context.Context) error
	}
	Store   control.Store
	Cluster *cluster.Member // nil on a single node
	Disk    *local.Disk
	Log     hclog.Logger
	Now     func() time.Time

	ReadOnly bool // a single node has started without writing a snapshot

	ClaimEvery, SnapshotEvery time.Duration
	ClaimAt, SnapshotAt       time.Time // when the caller took the claim and wrote a snapshot

	// OnFence stops the node's partitions. It is called once.
	OnFence func(*tiers.Error)
}

// Guard watches the claim, writes the journal and fences the node when the claim is lost.
// Every deletion in the bucket needs its permission. Its methods are safe for concurrent use.
type Guard struct {
	o          Options
	life       context.Context
	fenced     atomic.Pointer[tiers.Error]
	claim      claimWatch
	reads      claimReads
	snapshotAt atomic.Pointer[time.Time]
	unreadable atomic.Pointer[error] // why snapshots are rejected; nil after a successful one
}

// New returns a Guard whose reads of the claim end with life.
func New(life context.Context, o Options) *Guard {
	g := &Guard{o: o, life: life, claim: claimWatch{at: o.ClaimAt}}
	g.snapshotAt.Store(&o.SnapshotAt)
	return g
}

// Fenced returns why the node has lost the bucket, or nil.
func (g *Guard) Fenced() error {
	if e := g.fenced.Load(); e != nil {
		return e
	}
	return nil
}

// Status holds the results of the latest claim reads and snapshots.
type Status struct {
	ClaimAt    time.Time // when the claim was last verified
	Unclaimed  error     // set after several reads of the claim have failed
	Bucket     error     // of the last read
	SnapshotAt time.Time
	Unreadable error // why snapshots are rejected
}

// Status returns the guard's part of the node's health.
func (g *Guard) Status() Status {
	s := Status{Bucket: g.claim.last(), SnapshotAt: *g.snapshotAt.Load()}
	s.ClaimAt, s.Unclaimed = g.claim.report()
	if e := g.unreadable.Load(); e != nil {
		s.Unreadable = *e
	}
	return s
}

// Lost returns an error if this node's claim was lost.
func (g *Guard) Lost(op, place string) error {
	if reason := g.fenced.Load(); reason != nil {
		return tiers.E(tiers.StaleFence, op, place, "%w", reason)
	}
	return nil
}

// Fence stops the node from serving, for good.
func (g *Guard) Fence(reason error) {
	cause, gone := "the node was replaced by another node or process and", errors.Is(reason, control.ErrClaimGone)
	if gone {
		cause = "the node has lost its bucket and"
	}
	e := tiers.E(tiers.NotLeader, "serve requests on", "this node", "%s no longer serves requests: %w", cause, reason)
	if !g.fenced.CompareAndSwap(nil, e) {
		return
	}
	switch {
	case g.o.Cluster != nil: // a member logs why it left
	case gone:
		g.o.Log.Error("node fenced: its bucket is gone, so it stops serving; "+control.LostBucketAdvice, "err", reason)
	default:
		g.o.Log.Error("node fenced: it lost its claim on the bucket and stops serving. "+
			"If another node took the claim unexpectedly, two nodes share one bucket prefix: stop both, then start the one that should stay", "err", reason)
	}
	g.o.OnFence(e)
}
