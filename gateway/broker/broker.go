// Package broker manages a node's topics and partition replicas. It implements the topic operations
// that the Kafka protocol, the admin API and the CLI share, so that each rule is enforced once.
//
// The catalog is immutable and replaced whole, so lookups take no lock. The holder of the
// operations token may change topics. A slot manages one partition's owner for one leader epoch.
//
// Invariants:
//
//   - A change becomes visible only after it is in the bucket and the claim has been verified. In a
//     cluster, elections are exempt.
//   - A deleted topic's objects are removed only after the deletion is in the bucket, its owners
//     are closed and the claim has been verified.
//   - Nothing is acknowledged after the claim is lost.
//   - The leader of a replicated classic partition never reopens its log within a leader epoch.
package broker

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/ageclock"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/garbage"
	"github.com/strandline-io/strandline/gateway/internal/guard"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/offsetbackup"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/diskgate"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Journal writes changes to the bucket before they are acknowledged. [control.Journal] implements
// it.
type Journal interface {
	Publish(ctx context.Context, rev control.Rev) error
	Snapshot(ctx context.Context) error
}

// Claim verifies that this node may use the bucket. [control.Claim] implements it.
type Claim interface {
	Check(ctx context.Context) error
}

// Node describes this node to clients.
type Node struct {
	ID      tiers.NodeID
	Cluster string
	Rack    string
}

// Options holds a broker's dependencies and settings. They must not change after Open.
type Options struct {
	Node      Node
	Session   control.Session
	Store     control.Store
	FS        fsys.FS
	DataDir   string
	Disk      *local.Disk
	Space     *diskgate.Gate // delays writes while disk space is low; may be nil
	Scheduler partition.Scheduler
	Policies  Policies           // nil disables policies
	Metrics   *partition.Metrics // may be nil
	Format    *format.Gate       // nil: the format level cannot rise
	Log       hclog.Logger

	// Suspensions is set by package gateway, and names the topics that delete nothing by themselves.
	Suspensions *suspension.Service
	// Trash is set by package gateway on a node with a bucket.
	Trash *trash.Bin

	// Cleaner configures log compaction. Its Rewrites must be bound to Session (control.RewritesOf).
	Cleaner partition.CleanerDeps

	// These fields are zero on a node without a bucket.
	Bucket  string // URL without credentials
	Journal Journal
	Claim   Claim
	Cache   *remote.Cache
	// BucketPending returns an error until the bucket has passed the checks of the node's start. Nothing
	// is evicted meanwhile. It may be nil.
	BucketPending func() error
	// Recovering is partition.Deps.Recovering. It may be nil.
	Recovering func() bool
	// ReadOnly, if set, is why a single node acknowledges no record or commit.
	ReadOnly error

	// Documents is where accepted losses are recorded. If it is nil, that capability of Store is used.
	Documents control.DocumentStore
	// Seals is the capability of Store that object-first topics need. Without it, or without a
	// bucket, the node has classic topics only.
	Seals      control.SealStore
	WAL        wal.Config
	RacyWrites func() bool           // see wal.Options
	Generation int64                 // generation of Claim
	Registerer prometheus.Registerer // for the WAL's metrics; may be nil

	Defaults          map[string]string // default topic settings, under Kafka's names
	Settings          []ConfigEntry     // node settings, for NodeConfigs
	AutoCreate        bool
	DefaultPartitions int32 // 0 selects 1
	AnyReplication    bool  // accept any replication factor and keep one copy

	OpenAtOnce      int           // maximum number of concurrent partition recoveries; 0: 8
	ClaimEvery      time.Duration // interval between claim checks; 0: 10 s
	SnapshotEvery   time.Duration // interval between metadata snapshots; 0: 5 min
	RetainEvery     time.Duration // interval between a partition's retention passes; 0: 5 min
	CheckpointEvery time.Duration // interval between recovery point checkpoints; 0: 5 s

	// Peers means that other nodes share the control database. Without Cluster, the broker polls for their
	// changes every WatchEvery (default 250 ms), and leaves garbage collection to them if Guest is set.
	Peers bool
	// Cluster is set by package gateway, together with Peers. The broker then follows its view of
	// the topics, obeys its lease, and cleans up the bucket while the node is the controller.
	Cluster    *cluster.Member
	Mesh       *mesh.Mesh // set with Cluster
	Guest      bool
	WatchEvery time.Duration
	ReplicaLag time.Duration // how long an in-sync replica may lag; 0: 30 s

	// RowsSince is when this control database was created, rebuilt or given the bucket. The orphan sweep
	// keeps older objects. Zero means that it has tracked every upload.
	RowsSince  time.Time
	SnapshotAt time.Time // time of the snapshot that the caller has written
	ClaimAt    time.Time // when the caller took the claim

	NewID func() tiers.SegmentID // nil: random
	Now   func() time.Time       // nil: time.Now
	Clock *ageclock.Clock        // for deletion by age; nil trusts Now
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
	guard    *guard.Guard
	host     *host
	updates  *catalogUpdater
	configs  *topicconfig.Validator
	switcher *switcher
	gc       *garbage.Collector
	losses   losses
	offsets  *offsetbackup.Copier

	leaders   leaderMethods
	announcer *announcer
	producers producerIDs
	drain     atomic.Pointer[Drain]
	remover   atomic.Pointer[Remover]
	originals sync.Map    // the results of Originals, which never change, by tiers.PartitionID
	trashes   chan string // topics whose records a default policy has expired
}

// Open reads the topics and opens their partitions in the background. A recovering partition
// returns NotLeader. One that cannot be opened is offline and does not affect the others.
func Open(ctx context.Context, o Options) (*Broker, error) {
	o = o.withDefaults()
	settings, err := topicconfig.New(o.Cache != nil, o.Defaults)
	if o.Peers || o.AnyReplication {
		settings, err = topicconfig.NewReplicated(o.Cache != nil, o.Peers, o.Defaults)
	}
	if err != nil {
		return nil, err
	}
	if err := o.Format.Require(ctx, settings.LevelOf(settings.Static)); err != nil {
		return nil, tiers.E(tiers.Other, "apply topic defaults", "", "%w", err)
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
		return tiers.E(tiers.Other, "start", "", "read topics from the control database: %w", err)
	}
	if err := b.updates.checkLeaders(st.Topics); err != nil {
		return err
	}
	if err := b.host.finishRemovals(st.Topics); err != nil {
		return err
	}
	if err := b.host.readLostUploads(ctx); err != nil {
		return err
	}
	if err := b.updates.readNodes(ctx); err != nil {
		return err
	}
	if err := b.host.openWAL(ctx); err != nil {
		return err
	}
	b.offsets.SetWAL(b.wal)
	b.gc.SetWAL(b.wal)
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

// checkLeaders rejects partitions of another node ID on a single node, where they would never be
// served.
func (u *catalogUpdater) checkLeaders(topics []control.Topic) error {
	if u.o.Peers {
		return nil
	}
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.Leader != u.o.Node.ID {
				return tiers.E(tiers.InvalidConfig, "start", "",
					"partition %d of topic %s is assigned to node %d, but this node has ID %d: start with node.id %d", p.Index, t.Name, p.Leader, u.o.Node.ID, p.Leader)
			}
		}
	}
	return nil
}

// startTasks starts the background tasks.
func (b *Broker) startTasks() {
	b.task(b.updates.flushOnDemand)
	b.task(b.host.checkpointLoop)
	b.task(b.host.journalLoop)
	b.task(b.host.diskLoop)
	b.task(b.noteTrashes)
	if b.wal != nil {
		b.task(b.switcher.switchLoop)
		b.task(b.offsets.Loop)
	}
	if b.o.Claim != nil {
		b.task(b.guard.WatchClaim)
		b.task(b.rememberLosses)
	}
	if m := b.o.Cluster; m != nil {
		b.watchHealth(m)
		b.task(func(ctx context.Context) { _, _ = b.ProducerID(ctx) }) // reserves IDs for a database outage
		b.task(b.updates.followCluster)
		b.task(b.host.resignLoop)
		b.task(b.host.renewLoop)
		b.task(b.host.strayLoop)
		b.task(func(ctx context.Context) { pause.Every(ctx, guardEvery, b.electRebuilt) })
		b.task(func(ctx context.Context) { pause.Every(ctx, guardEvery, b.electHolders) })
		b.task(func(ctx context.Context) { m.WhileController(ctx, m.ElectAutomatically) })
		b.task(func(ctx context.Context) { m.WhileController(ctx, b.gc.DeleteLoop) })
		b.task(func(ctx context.Context) { m.WhileController(ctx, b.gc.SweepLoop) })
		return
	}
	if b.o.Peers {
		b.task(b.updates.watchLoop)
	}
	if b.o.Cache != nil && !b.o.Guest {
		b.task(b.gc.DeleteLoop)
		b.task(b.gc.SweepLoop)
		b.verifying.Store(true)
		b.task(b.verifyUploads)
	}
	if b.o.Journal != nil {
		b.task(b.guard.SnapshotLoop)
	} else {
		b.task(b.guard.TrimLoop)
	}
}

func (v *env) task(f func(context.Context)) {
	v.tasks.Go(func() { f(v.life) })
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// Node returns this node's identity.
func (b *Broker) Node() Node { return b.o.Node }

// Now returns the current time on the node's clock.
func (b *Broker) Now() time.Time { return b.o.Now() }

// Clock returns the clock for deletion by age, which may be nil.
func (b *Broker) Clock() *ageclock.Clock { return b.o.Clock }

// Fenced returns an error while this node must not serve requests.
func (b *Broker) Fenced() error {
	b.guard.CheckLease()
	if e := b.guard.Fenced(); e != nil {
		return e
	}
	return b.o.suspended()
}

// Catalog returns the current topics.
func (b *Broker) Catalog() *Catalog { return b.catalog.Load() }

// Owner returns the owner of a partition. It fails with UnknownTopicOrPartition if the partition
// does not exist, NotLeader while it opens or closes, and StorageFailed while it is offline.
func (b *Broker) Owner(topic string, index int32) (*partition.Owner, error) {
	b.guard.CheckLease()
	e, ok := b.Catalog().byName[topic]
	if !ok || e.topic.Deleted() {
		return nil, tiers.E(tiers.UnknownTopicOrPartition, "find partition", topic, "there is no such topic")
	}
	return e.owner(index)
}

// OwnerByID is like Owner, but takes a topic ID. It fails with UnknownTopicID if the topic does not
// exist.
func (b *Broker) OwnerByID(id tiers.TopicID, index int32) (*partition.Owner, error) {
	return b.ownerIn(b.Catalog(), id, index)
}

// ReplicaByID is OwnerByID for the topics of Catalog.WithDeleted.
func (b *Broker) ReplicaByID(id tiers.TopicID, index int32) (*partition.Owner, error) {
	return b.ownerIn(b.Catalog().WithDeleted(), id, index)
}

func (b *Broker) ownerIn(c *Catalog, id tiers.TopicID, index int32) (*partition.Owner, error) {
	b.guard.CheckLease()
	e := c.byID[id]
	if c.hides(e) {
		return nil, tiers.E(tiers.UnknownTopicID, "find partition", id.String(), "there is no topic with this id")
	}
	return e.owner(index)
}

// Settle waits until each partition has had one attempt to open, or until ctx ends.
func (b *Broker) Settle(ctx context.Context) { awaitTried(ctx, b.Catalog().slots()) }

// awaitTasks waits for the background tasks. A directory bucket can block them in a system call.
func (u *catalogUpdater) awaitTasks(ctx context.Context) error {
	ended := make(chan struct{})
	go func() {
		u.ops <- struct{}{} // never released, so no topic changes after Close
		u.tasks.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return tiers.E(tiers.TimedOut, "stop background tasks", "", "a task did not stop; check the disk and the object store; unfinished work resumes at the next startup: %w", ctx.Err())
	}
}

// Close stops the background tasks, syncs and closes every partition, and writes a final snapshot.
// If ctx ends first, uploads in progress are abandoned, and no acknowledged record is lost. A
// second call does nothing.
func (b *Broker) Close(ctx context.Context) error {
	if !b.closing.CompareAndSwap(false, true) {
		return nil
	}
	b.endLife()
	hung := b.updates.awaitTasks(ctx)
	b.host.logDiskOnly()
	if m := b.o.Cluster; m != nil { // uploads and snapshots would wait out a database outage
		var cancel context.CancelFunc
		ctx, cancel = m.WhileLeased(ctx)
		defer cancel()
	}
	if hung == nil && b.guard.Fenced() == nil && b.o.leased() {
		copying, release := shareOfDeadline(ctx, 0.2)
		b.offsets.Close(copying)
		release()
	}
	uploads, cancel := shareOfDeadline(ctx, 0.5) // the rest is reserved for the snapshot
	defer cancel()
	err := errors.Join(hung, b.host.closeSlots(uploads, b.Catalog().slots()), b.host.closeWAL(ctx))
	if hung == nil && b.o.Journal != nil && b.guard.Fenced() == nil && b.o.leased() {
		if serr := b.guard.Snapshot(ctx); serr != nil && b.o.leased() {
			err = errors.Join(err, tiers.E(tiers.Other, "write the final metadata snapshot", "", "%w", serr))
		}
	}
	return err
}
