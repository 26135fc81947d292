package broker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/notify"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/wal"
)

// The components of a Broker. Each depends only on those that are declared before it.

// env is what all components share: the options, the lifetime, the current catalog, and the
// channels that wake background tasks.
type env struct {
	o        Options
	settings *topicSettings
	wal      *wal.WAL // set at startup; nil if the node has only classic topics

	catalog atomic.Pointer[Catalog]
	nodes   atomic.Pointer[[]control.NodeInfo]

	life    context.Context // ends with Close
	endLife context.CancelFunc
	tasks   sync.WaitGroup
	closing atomic.Bool

	flushes   chan struct{} // a change may be unpublished
	deletions chan struct{} // segments may be ready for deletion
	switches  chan struct{} // a switch may be able to advance
}

// bucketGuard watches the claim, writes the journal and fences the node when the claim is lost.
// Every deletion in the bucket needs its permission.
type bucketGuard struct {
	*env
	fenced     atomic.Pointer[tiers.Error]
	claim      claimWatch
	reads      claimReads
	snapshotAt atomic.Pointer[time.Time]
	unreadable atomic.Pointer[error] // why snapshots are rejected; nil after a successful one
}

// host runs this node's replicas: it opens, hands over, reopens and deletes their logs.
type host struct {
	*env
	guard    *bucketGuard
	registry partition.Registry
	policies func() partition.Policies // returns the policy catalog for one partition

	openings      chan struct{}              // one token for each partition that is recovering
	reopens       chan struct{}              // requests a check for failed partitions
	found         map[tiers.PartitionID]bool // the partition directories at startup
	retiring      retirements
	rows          rowsAsOf
	ownersChanged notify.Signal

	guarding, checkpointing silence
}

// catalogUpdater serializes topic changes and keeps the catalog up to date with the control database.
type catalogUpdater struct {
	*env
	guard      *bucketGuard
	host       *host
	publishing atomic.Pointer[tiers.Error] // why the last change is not in the bucket yet

	// ops holds one token. Its holder owns the fields below and may change topics.
	ops   chan struct{}
	seen  control.Rev   // changes up to here are in the bucket and in the catalog
	view  *cluster.View // the view that the catalog reflects; nil on a single node
	stale bool          // a purge has fenced slots that must be replaced
}

// configurator validates topic settings and the policies that they name.
type configurator struct{ *env }

// switcher moves partitions through the phases of the switch to object-first.
type switcher struct {
	*env
	guard   *bucketGuard
	updates *catalogUpdater
	configs *configurator

	prefixChecks chan struct{} // one token for each partition whose uploads are being verified
}

// collector deletes the objects of deleted topics and purged histories, and orphaned objects.
type collector struct {
	*env
	guard  *bucketGuard
	host   *host
	sweeps sweeps
}

func assemble(ctx context.Context, o Options, settings *topicSettings) *Broker {
	token := func() chan struct{} { return make(chan struct{}, 1) }
	v := &env{o: o, settings: settings, flushes: token(), deletions: token(), switches: token()}
	v.life, v.endLife = context.WithCancel(context.WithoutCancel(ctx))
	v.catalog.Store(newCatalog(nil))
	b := &Broker{env: v, configs: &configurator{v}, producers: producerIDs{turn: token()}, trashes: make(chan string, 100)}
	b.guard = &bucketGuard{env: v, claim: claimWatch{at: o.ClaimAt}}
	b.guard.snapshotAt.Store(&o.SnapshotAt)
	b.offsets = newOffsetCopier(v)
	b.host = &host{
		env: v, guard: b.guard, policies: b.partitionPolicies,
		registry: control.RegistryOf(offsetRegistry{o.Store, b.offsets}, o.Session, b.guard.remember),
		openings: make(chan struct{}, o.OpenAtOnce), reopens: token(), rows: rowsAsOf{turn: token()},
	}
	b.updates = &catalogUpdater{env: v, guard: b.guard, host: b.host, ops: token()}
	b.switcher = &switcher{env: v, guard: b.guard, updates: b.updates, configs: b.configs}
	b.switcher.prefixChecks = make(chan struct{}, prefixChecksAtOnce)
	b.gc = &collector{env: v, guard: b.guard, host: b.host, sweeps: sweeps{turn: token()}}
	b.registerMethods()
	b.registerErasure()
	b.registerRewrites()
	return b
}
