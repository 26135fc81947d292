// Package broker is the directory of a node: which topics there are, who owns
// each of their partitions, and the operations on topics that the wire, the
// admin interface and the command line share, so that a rule is enforced once
// for all of them.
//
// Who owns what: the catalog is immutable and swapped whole, so look-ups take no
// lock. Whoever holds the operations token (Broker.ops) may change topics and
// swap the catalog. A slot owns the life of one partition's owner: opening,
// offline, open, closed.
//
// Invariants: a change is visible in the catalog only once it is in the bucket
// (where there is one) and the claim, read afterwards, is still this node's;
// objects of a deleted topic are removed only after the deletion is in the bucket
// and the topic's owners are closed, and never without a look at the claim right
// before; once the claim is lost nothing is acknowledged any more.
package broker

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Journal puts changes into the bucket before they are answered.
// *control.Journal is the one of the product.
type Journal interface {
	Publish(ctx context.Context, rev control.Rev) error
	Snapshot(ctx context.Context) error
}

// Claim is this node's hold on the bucket. *control.Claim is the one of the
// product.
type Claim interface {
	Check(ctx context.Context) error
}

// Node describes this node to clients.
type Node struct {
	ID      tiers.NodeID
	Cluster string
	Rack    string
}

// Options say what a broker works with. Nothing of it changes.
type Options struct {
	Node      Node
	Session   control.Session
	Store     control.Store
	FS        fsys.FS
	DataDir   string
	Disk      *local.Disk
	Scheduler partition.Scheduler
	Policies  Policies           // nil: this node runs none
	Metrics   *partition.Metrics // may be nil
	Log       hclog.Logger

	// Cleaner configures log compaction. Its Rewrites must be bound to Session (control.RewritesOf).
	Cleaner partition.CleanerDeps

	// What a bucket brings; all are zero without one.
	Bucket  string // where it is, as clients may know
	Journal Journal
	Claim   Claim
	Cache   *remote.Cache

	// Seals is the capability of Store that object-first topics need. Without it, or without a
	// bucket, the node has classic topics only.
	Seals      control.SealStore
	WAL        wal.Config
	Generation int64                 // of Claim
	Registerer prometheus.Registerer // for the WAL's metrics; may be nil

	Defaults          map[string]string // of topic settings, under Kafka's names
	Settings          []ConfigEntry     // of the node, for NodeConfigs
	AutoCreate        bool
	DefaultPartitions int32 // 0: 1
	AnyReplication    bool  // accept any replication factor and keep one copy

	OpenAtOnce      int           // partitions that recover at the same time; 0: 8
	ClaimEvery      time.Duration // how often the claim is read again; 0: 10 s
	SnapshotEvery   time.Duration // how often the control plane goes to the bucket; 0: 5 min
	RetainEvery     time.Duration // between two retention passes of a partition; 0: 5 min
	CheckpointEvery time.Duration // how often the recovery points are written; 0: 5 s

	// Peers says that other nodes share the control plane: partitions may be theirs, or
	// be on several nodes, and changes that they make are looked for every WatchEvery
	// (0: 250 ms). Burials and sweeps are left to the node without Guest.
	Peers bool
	// Cluster is set by package gateway, together with Peers. The broker then follows its view of
	// the topics, obeys its lease, and cleans up the bucket while the node is the controller.
	Cluster    *cluster.Member
	Guest      bool
	WatchEvery time.Duration
	ReplicaLag time.Duration // how long a replica in sync may be behind; 0: 30 s

	// RowsSince is when this control plane began to keep the rows of the bucket:
	// it was made, rebuilt or took the bucket over then. Of what was uploaded
	// earlier nobody knows whether it is needed. Zero: it always kept them.
	RowsSince  time.Time
	SnapshotAt time.Time // of the snapshot that the caller has written
	ClaimAt    time.Time // when the caller took the claim

	NewID func() tiers.SegmentID // nil: random
	Now   func() time.Time       // nil: time.Now
}

func (o Options) withDefaults() Options {
	orElse(&o.OpenAtOnce, 8)
	orElse(&o.DefaultPartitions, 1)
	orElse(&o.ClaimEvery, 10*time.Second)
	orElse(&o.SnapshotEvery, 5*time.Minute)
	orElse(&o.CheckpointEvery, 5*time.Second)
	orElse(&o.WatchEvery, 250*time.Millisecond)
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.NewID == nil {
		o.NewID = func() tiers.SegmentID { return tiers.SegmentID(uuid.New()) }
	}
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	return o
}

func orElse[T comparable](v *T, otherwise T) {
	var zero T
	if *v == zero {
		*v = otherwise
	}
}

// Broker is the entry point to a node's topics and partitions. It validates requests and delegates
// them to its components. All methods are safe for concurrent use.
type Broker struct {
	*env
	guard    *bucketGuard
	host     *host
	updates  *catalogUpdater
	configs  *configurator
	switcher *switcher
	gc       *collector

	producers producerIDs
	trashes   chan string // topics whose records a default policy has expired
}

// Open reads the topics and starts to open their partitions. It does not wait
// for them: a partition that recovers answers NotLeader meanwhile, one that
// cannot be opened is offline and keeps no other from serving.
func Open(ctx context.Context, o Options) (*Broker, error) {
	o = o.withDefaults()
	settings, err := newTopicSettings(o.Cache != nil, o.Defaults)
	if o.Peers || o.AnyReplication {
		settings, err = newReplicatedSettings(o.Cache != nil, o.Peers, o.Defaults)
	}
	if err != nil {
		return nil, err
	}
	b := assemble(ctx, o, settings)
	if err := b.start(ctx); err != nil {
		b.endLife()
		return nil, err
	}
	return b, nil
}

func (b *Broker) start(ctx context.Context) error {
	st, err := b.updates.initialTopics(ctx)
	if err != nil {
		return tiers.E(tiers.Other, "open broker", "control plane", "read topics: %w", err)
	}
	if err := b.updates.checkLeaders(st.Topics); err != nil {
		return err
	}
	if err := b.host.finishRemovals(st.Topics); err != nil {
		return err
	}
	if err := b.updates.look(ctx); err != nil {
		return err
	}
	if err := b.host.openWAL(ctx); err != nil {
		return err
	}
	b.updates.seen = st.Rev
	b.host.install(st.Topics, false)
	b.startTasks()
	return nil
}

func (u *catalogUpdater) initialTopics(ctx context.Context) (control.State, error) {
	if u.o.Cluster == nil {
		rev, err := u.o.Store.LastRev(ctx)
		topics, unread := u.o.Store.Topics(ctx)
		return control.State{Topics: topics, Rev: rev}, cmp.Or(err, unread)
	}
	v := u.o.Cluster.View()
	return control.State{Topics: v.Topics, Rev: v.Progress.Topics}, nil
}

// checkLeaders refuses to run beside partitions that another node id leads: this
// node would never serve them, and nobody else is there to.
func (u *catalogUpdater) checkLeaders(topics []control.Topic) error {
	if u.o.Peers {
		return nil
	}
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.Leader != u.o.Node.ID {
				return tiers.E(tiers.InvalidConfig, "open broker", t.Name,
					"partition %d belongs to node %d and this is node %d: start with node.id %d", p.Index, p.Leader, u.o.Node.ID, p.Leader)
			}
		}
	}
	return nil
}

// startTasks starts what runs until Close.
func (b *Broker) startTasks() {
	b.task(b.updates.flushOnDemand)
	b.task(b.host.checkpointForEver)
	b.task(b.host.guardForEver)
	b.task(b.noteTrashes)
	if b.wal != nil {
		b.task(b.switcher.switchLoop)
	}
	if b.o.Claim != nil {
		b.task(b.guard.watchClaim)
	}
	if m := b.o.Cluster; m != nil {
		b.task(b.updates.followCluster)
		b.task(b.host.resignLoop)
		b.task(func(ctx context.Context) { m.WhileController(ctx, b.gc.buryForEver) })
		b.task(func(ctx context.Context) { m.WhileController(ctx, b.gc.sweepForEver) })
		return
	}
	if b.o.Peers {
		b.task(b.updates.watchForEver)
	}
	if b.o.Cache != nil && !b.o.Guest {
		b.task(b.gc.buryForEver)
		b.task(b.gc.sweepForEver)
		b.task(b.lookForCopies)
	}
	if b.o.Journal != nil {
		b.task(b.guard.snapshotForEver)
	} else {
		b.task(b.guard.trimForEver)
	}
}

func (v *env) task(f func(context.Context)) {
	v.tasks.Go(func() { f(v.life) })
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // somebody asked already
	}
}

// Node returns who this node is.
func (b *Broker) Node() Node { return b.o.Node }

// Now is the node's clock.
func (b *Broker) Now() time.Time { return b.o.Now() }

// Fenced returns why this node must not answer any more, nil while it may.
func (b *Broker) Fenced() error {
	b.guard.checkLease()
	if e := b.guard.fenced.Load(); e != nil {
		return e
	}
	return b.o.suspended()
}

// Catalog returns the latest picture.
func (b *Broker) Catalog() *Catalog { return b.catalog.Load() }

// Owner returns the owner of a partition: UnknownTopicOrPartition, NotLeader
// while it opens or closes, StorageFailed with the reason while it is offline.
func (b *Broker) Owner(topic string, index int32) (*partition.Owner, error) {
	b.guard.checkLease()
	e, ok := b.Catalog().byName[topic]
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "find partition", topic, "there is no such topic")
	}
	return e.owner(index)
}

// OwnerByID is Owner for clients that use topic ids: UnknownTopicID.
func (b *Broker) OwnerByID(id tiers.TopicID, index int32) (*partition.Owner, error) {
	b.guard.checkLease()
	e, ok := b.Catalog().byID[id]
	if !ok {
		return nil, tiers.E(tiers.UnknownTopicID, "find partition", id.String(), "there is no topic with this id")
	}
	return e.owner(index)
}

// Settle waits until every partition that there is was tried once, or ctx ends.
func (b *Broker) Settle(ctx context.Context) { awaitTried(ctx, b.Catalog().slots()) }

// awaitTasks waits for what is under way. A folder as bucket can hang where nothing ends it.
func (u *catalogUpdater) awaitTasks(ctx context.Context) error {
	ended := make(chan struct{})
	go func() {
		u.ops <- struct{}{} // never given back: no topic changes after Close
		u.tasks.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, "close broker", "work under way", "it does not end, as if the disk or the bucket hung: what it was to do is found out at the next start: %w", ctx.Err())
	}
}

// Close closes every partition (all acknowledged records are on disk then),
// puts a last snapshot into the bucket and ends the background work. If ctx ends
// first, copies under way are abandoned; nothing acknowledged is lost. A second
// call does nothing.
func (b *Broker) Close(ctx context.Context) error {
	if !b.closing.CompareAndSwap(false, true) {
		return nil
	}
	b.endLife()
	hung := b.updates.awaitTasks(ctx)
	b.host.logDiskOnly()
	uploads, cancel := shareOfDeadline(ctx, 0.5) // the rest is reserved for the snapshot
	defer cancel()
	err := errors.Join(hung, b.host.closeSlots(uploads, b.Catalog().slots()), b.host.closeWAL(ctx))
	if hung == nil && b.o.Journal != nil && b.guard.fenced.Load() == nil {
		if serr := b.guard.snapshot(ctx); serr != nil {
			err = errors.Join(err, tiers.E(tiers.Other, "close broker", "last snapshot", "%w", serr))
		}
	}
	return err
}
