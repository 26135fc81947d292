package broker

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/garbage"
	"github.com/strandline-io/strandline/gateway/internal/guard"
	"github.com/strandline-io/strandline/gateway/internal/notify"
	"github.com/strandline-io/strandline/gateway/internal/offsetbackup"
	"github.com/strandline-io/strandline/gateway/internal/promotion"
	"github.com/strandline-io/strandline/gateway/internal/repairs"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/wal"
)

// The components of a Broker. Each depends only on those that are declared before it.

// env is what all components share: the options, the lifetime, the current catalog, and the
// channels that wake background tasks.
type env struct {
	o        Options
	settings *topicconfig.Table
	wal      *wal.WAL // set at startup; nil if the node has only classic topics

	catalog atomic.Pointer[Catalog]
	nodes   atomic.Pointer[[]control.NodeInfo]

	life    context.Context // ends with Close
	endLife context.CancelFunc
	tasks   sync.WaitGroup
	closing atomic.Bool

	verifying atomic.Bool // see VerifyingCopies
	verified  sync.Map    // the IDs of the partitions that it has finished

	flushes   chan struct{} // a change may be unpublished
	deletions chan struct{} // segments may be ready for deletion
	switches  chan struct{} // a switch may be able to advance
}

// host runs this node's replicas: it opens, hands over, reopens and deletes their logs.
type host struct {
	*env
	guard    *guard.Guard
	registry partition.Registry
	keeper   partition.Keeper
	repairs  *repairs.Service
	losses   *lossRecord               // nil on a single node
	policies func() partition.Policies // returns the policy catalog for one partition

	followerLags   func(context.Context, partition.Identity, tiers.Offset) bool
	confirmReplica func(context.Context, tiers.NodeID, formerReplica) (partition.Confirmation, error)

	openings      chan struct{}              // one token for each partition that is recovering
	reopens       chan struct{}              // requests a check for failed partitions
	renewals      chan struct{}              // wakes renewLoop
	found         map[tiers.PartitionID]bool // the partition directories at startup
	installed     bool                       // the first catalog is in place; guarded by the token
	aside         atomic.Pointer[[]AsideLog]
	lostUploads   map[tiers.PartitionID]promotion.Tail // read at startup
	retiring      retirements
	rows          rowsAsOf
	ownersChanged notify.Signal

	guarding, checkpointing silence
}

// catalogUpdater serializes topic changes and keeps the catalog up to date with the control database.
type catalogUpdater struct {
	*env
	guard      *guard.Guard
	host       *host
	publishing atomic.Pointer[tiers.Error] // why the last change is not in the bucket yet

	// ops holds one token. Its holder owns the fields below and may change topics.
	ops   chan struct{}
	seen  control.Rev   // changes up to here are in the bucket and in the catalog
	view  *cluster.View // the view that the catalog reflects; nil on a single node
	stale bool          // a purge has fenced slots that must be replaced
}

// switcher moves partitions through the phases of the switch to object-first.
type switcher struct {
	*env
	guard   *guard.Guard
	updates *catalogUpdater
	configs *topicconfig.Validator

	prefixChecks chan struct{} // one token for each partition whose uploads are being verified
}

func assemble(ctx context.Context, o Options, settings *topicconfig.Table) *Broker {
	token := func() chan struct{} { return make(chan struct{}, 1) }
	v := &env{o: o, settings: settings, flushes: token(), deletions: token(), switches: token()}
	v.life, v.endLife = context.WithCancel(context.WithoutCancel(ctx))
	v.catalog.Store(newCatalog(nil))
	b := &Broker{env: v, producers: producerIDs{turn: token()}, trashes: make(chan string, 100)}
	b.configs = topicconfig.NewValidator(settings, topicconfig.ValidatorOptions{
		Policies: o.Policies, Cleaner: o.Cleaner,
		Topic: func(name string) (control.Topic, bool) { return b.Catalog().Topic(name) },
	})
	b.guard = guard.New(v.life, guard.Options{
		Claim: o.Claim, Journal: o.Journal, Store: o.Store, Cluster: o.Cluster, Disk: o.Disk, Log: o.Log, Now: o.Now,
		ClaimEvery: o.ClaimEvery, SnapshotEvery: o.SnapshotEvery, ClaimAt: o.ClaimAt, SnapshotAt: o.SnapshotAt,
		ReadOnly: o.ReadOnly != nil,
		OnFence: func(e *tiers.Error) {
			for _, s := range b.Catalog().slots() {
				s.state.Load().fence(e)
			}
		},
	})
	b.offsets = offsetbackup.New(offsetbackup.Options{
		Store: o.Store, Cluster: o.Cluster, Format: o.Format, Log: o.Log, Ack: o.WAL.Ack,
		Topic:    func(id tiers.TopicID) (control.Topic, bool) { return b.Catalog().WithDeleted().TopicByID(id) },
		Snapshot: b.Snapshot, SnapshotEvery: o.SnapshotEvery,
	})
	b.host = &host{
		env: v, guard: b.guard, policies: b.partitionPolicies,
		registry: control.RegistryOf(b.offsets.Watching(o.Store), o.Session, b.remember),
		openings: make(chan struct{}, o.OpenAtOnce), reopens: token(), renewals: token(),
		rows: rowsAsOf{turn: token()},
	}
	if documents := b.host.documents(); documents != nil {
		b.host.losses = &lossRecord{
			documents: control.DocumentWriter{Store: documents, Session: o.Session},
			topics:    func() *Catalog { return b.Catalog().WithDeleted() },
		}
	}
	b.updates = &catalogUpdater{env: v, guard: b.guard, host: b.host, ops: token()}
	b.switcher = &switcher{env: v, guard: b.guard, updates: b.updates, configs: b.configs}
	b.switcher.prefixChecks = make(chan struct{}, prefixChecksAtOnce)
	b.host.repairs = repairs.New(b, func(id tiers.NodeID) bool { return o.Cluster != nil && o.Cluster.State().Runs(id) })
	if p, ok := o.Policies.(guardedPolicies); ok {
		p.GuardDeletions(b.DeletionChecks())
	}
	if o.Trash != nil {
		b.host.keeper = o.Trash
		o.Trash.Attach(trash.Host{
			Catalog: func() trash.Catalog { return b.Catalog().WithDeleted() }, Snapshot: b.Snapshot,
			Checks: b.DeletionChecks(), Suspended: b.anySuspended,
		})
	}
	b.gc = garbage.New(b.guard, garbage.Options{
		Clock: o.Clock, Check: b.host.repairs.Check,
		Store: o.Store, Session: o.Session, Cache: o.Cache, FS: o.FS, DataDir: o.DataDir, Log: o.Log, Now: o.Now,
		RowsSince: o.RowsSince, MustWait: b.host.mustWait, Deletions: v.deletions,
		Suspended: b.anySuspended, Trash: o.Trash,
	})
	b.registerMethods()
	b.registerExcision()
	b.registerRewrites()
	return b
}

// guardedPolicies is a catalog of policies that deletes from the bucket.
type guardedPolicies interface{ GuardDeletions(deleter.Checks) }

// DeletionChecks returns this node's checks for deletions from the bucket, except the one for a topic's legal hold.
func (b *Broker) DeletionChecks() deleter.Checks { return b.guard.Checks(b.anySuspended) }

func (b *Broker) anySuspended() bool { return len(b.o.Suspensions.Among(b.Catalog().Topics())) > 0 }
