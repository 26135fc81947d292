// Package gateway configures, starts and stops a Strandline node.
//
// A [Node] owns the resources that [Start] opens and closes them in reverse order, also after a
// failed start. The caller keeps ownership of the resources in [Deps].
//
// A node locks the data directory before opening files in it. It holds the bucket's claim before
// writing any object, except the temporary objects of the self-test. It serves clients only
// after its epochs are durable in the bucket. The exceptions are [StartReadOnly], and a cluster's node
// that joins running nodes during an outage of the bucket.
//
// # Stopping
//
// A stopping node reports not ready, finishes open requests, uploads its active segments, syncs its
// logs, saves its metadata to the bucket and releases the claim. The uploads begin with the smallest
// partitions. They get three quarters of the drain_timeout that remains after clients are
// disconnected, which leaves time for the final snapshot. A failed upload is not retried, and none
// starts after eight consecutive bucket errors. Open transactions are not aborted.
//
// # Resources
//
// The node sets Go's soft memory limit a tenth (at least 64 MiB) below memory_bytes, unless
// GOMEMLIMIT is set. Below 2 GiB it also shrinks its default cache and buffer sizes, as strandline
// config print shows. Sizes that you set yourself are kept, with a warning if they do not fit. A
// policy module that cannot be compiled in the remaining memory fails with E_COMPILE.
//
// A node fits itself to the open file limit. Connections get up to half of it, and segments most of
// the rest. With more active partitions than half of the segments' share, the additional ones sync
// every append, whatever strandline.ack is. strandline doctor recommends a limit.
//
// # Conditional writes that race
//
// Some stores check a write's condition before they lock the key. Each start on an S3 bucket
// therefore sends 135 pairs of simultaneous writes in the background, which find a race in 5% of the
// pairs 999 times in 1,000. They cannot find one between servers that they do not reach.
// Object-first commits read the claim until the store has passed.
package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/strandline-io/strandline/gateway/admin"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/advice"
	"github.com/strandline-io/strandline/gateway/internal/ageclock"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/erase"
	"github.com/strandline-io/strandline/gateway/internal/evictor"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/gateway/internal/schemaregistry"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/gateway/internal/switching"
	"github.com/strandline-io/strandline/gateway/internal/transactions"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/gateway/internal/undo"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/policies"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/tiers/diskgate"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/spool"
	"github.com/strandline-io/strandline/wasm"
)

// ControlFile is the control database's file in a data directory.
const ControlFile = recovery.ControlFile

// StartsFile lists the starts of a data directory that may hold the bucket's claim.
// docs/internals/format/checkpoints.md has the format.
const StartsFile = recovery.StartsFile

// Deps holds the dependencies of a node. All fields are optional.
type Deps struct {
	FS        fsys.FS              // nil: the operating system's file system
	Store     control.Store        // nil: SQLite in the data directory
	Bucket    remote.Bucket        // nil: opened from Config.Bucket
	Scheduler partition.Scheduler  // nil: a pool of Config.CopyWorkers
	Compiler  wasm.Compiler        // nil: policies are interpreted, which is slow
	Registry  *prometheus.Registry // nil: a new registry
	Log       hclog.Logger         // nil: nothing is logged
	Now       func() time.Time     // nil: time.Now
	Bind      kafka.Bind           // opens all listeners; nil: TCP
	Version   string               // reported in metrics and status
	TakeOver  bool                 // claim the bucket even if another data directory used it last
	Config    []Entry              // what /v1/config shows; nil: Config without sources

	// StoreWait is how long a new node, or the first of a cluster, waits for an unavailable object store. Zero does
	// not wait.
	StoreWait time.Duration
	// PeerTrust, if set, replaces the cluster secret and the cluster.tls settings.
	PeerTrust *kafka.Trust
	// Dial opens a connection to another node of the cluster. Nil selects TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// DialPeer connects a follower to another node of its cluster. Nil selects d.Connect.
	DialPeer func(ctx context.Context, d kafka.Dialer, to control.NodeInfo) (replica.Leader, error)
}

// Node is a running node.
type Node struct {
	c Config
	d Deps

	files watchedFiles

	disk        *local.Disk
	space       *diskgate.Gate
	evictor     *evictor.Evictor
	store       control.Store
	bucketSetup remote.SettingsReader // nil: the bucket has no settings

	unprobed remote.Bucket  // as it was opened; only probes and n.pending use it
	pending  *pendingBucket // nil if the bucket passed its probe at once
	refusal  error          // why Start failed, if StartReadOnly started the node

	bucket        remote.Bucket   // nil: none
	gate          *remote.Gate    // nil: no bucket
	pool          *partition.Pool // nil: Deps.Scheduler runs the jobs
	cache         *remote.Cache   // nil: no bucket
	spool         *spool.Spool    // nil: no disk cache
	clock         *ageclock.Clock
	claim         *control.Claim
	taken         *compare.Claim // the history of claim
	claimAt       time.Time      // when the claim was taken
	closedCleanly bool           // the last snapshot is in the bucket
	rows          time.Time      // see RowsSinceFile
	journal       *control.Journal
	format        *format.Gate
	session       control.Session
	cluster       string
	member        *cluster.Member // nil on a single node
	trust         *kafka.Trust    // nil on a single node
	policies      *policies.Catalog
	dataSets      *dataset.Store
	schemas       *schemaregistry.Client // nil without a schema registry
	broker        *broker.Broker
	erase         *erase.Service // nil if the control database has no documents
	groups        *groups.Coordinator
	transactions  *transactions.Coordinator // nil if the store does not support them
	suspensions   *suspension.Service       // nil if the control database has no documents
	trash         *trash.Bin                // nil without a bucket, like restores
	restores      *undo.Service
	takeOver      *recovery.TakeOver
	recovering    bool        // the cluster's database had a recovery.Pending
	outdatedWAL   atomic.Bool // see broker.Options.Recovering
	uncompared    string      // see suspension.Options
	switching     *switching.Service
	users         *users.Directory
	kafka         *kafka.Server
	admin         *admin.Server
	access        accessState
	quotas        *quota.Service // nil if the control database has no documents

	replaces  string // PutID of the claim that auto_rebuild found vacant
	leaseLost chan error

	racyWrites atomic.Bool // see races.go
	late       lateSnapshots

	serving  atomic.Bool
	draining atomic.Bool
	undo     []stopStep // run by Stop in reverse order
	stop     sync.Once
	stopped  error
}

// undo closes one resource that Start opened.
type stopStep struct {
	what string
	f    func(context.Context) error
}

// Start starts a node and returns once it is serving. The configuration must have passed
// Validate.
func Start(ctx context.Context, c Config, d Deps) (*Node, error) {
	n := &Node{c: c, d: d.withDefaults()}
	if err := n.start(ctx); err != nil {
		if c.Bucket == "" && d.Bucket == nil { // recover needs one
			err = advice.Next("doctor", err)
		}
		return nil, err
	}
	return n, nil
}

func (n *Node) start(ctx context.Context) error {
	for _, step := range n.steps() {
		if err := step(ctx); err != nil {
			n.draining.Store(true)
			cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.c.DrainTimeout)
			defer cancel()
			return errors.Join(err, n.unwind(cleanup))
		}
	}
	n.serving.Store(true)
	n.d.Log.Info("serving", "cluster", n.cluster, "node", n.c.NodeID, "kafka", n.KafkaAddr(), "admin", n.AdminAddr(),
		"bucket", n.bucketName())
	return nil
}

type step = func(context.Context) error

// steps returns the steps of a start, in order.
func (n *Node) steps() []step {
	storage := []step{n.awaitStore, n.prepareBucket, n.openDisk, n.openBucket}
	services := []step{
		n.openPolicies, n.openBroker, n.keepHistory, n.startEvictor, n.startCachePruning, n.openErase, n.openGroups,
		n.openTransactions, n.collectUsage, n.openSwitching, n.openUsers, n.openOAuth, n.openAccess,
		n.openQuotas, n.openUndo, n.followSuspensions, n.openTakeOver, n.openAdmin, n.awaitPartitions, n.openKafka,
	}
	if n.c.Control != "" {
		join := []step{n.awaitDatabase(n.openSharedStore), n.loadTrust, n.requireBucket, n.openClock, n.joinCluster}
		return slices.Concat(storage, join, services, []step{n.serveCluster, n.startBucketChecks})
	}
	storage = slices.Concat([]step{n.checkNotMember}, storage,
		[]step{n.openClock, n.checkNewDataDir, n.openStore, n.checkRemoteRows})
	if n.refusal != nil {
		return slices.Concat(storage, []step{n.keepClaim, n.openSession, n.checkLevel}, services, []step{n.watchForSpace})
	}
	return slices.Concat(storage, []step{n.takeClaim, n.openSession}, services)
}

func (d Deps) withDefaults() Deps {
	if d.FS == nil {
		d.FS = fsys.OS{}
	}
	if d.Log == nil {
		d.Log = hclog.NewNullLogger()
	}
	if d.Now == nil {
		d.Now = time.Now
	}
	if d.Registry == nil {
		d.Registry = prometheus.NewRegistry()
		d.Registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	}
	return d
}

// onStop registers a cleanup step.
func (n *Node) onStop(what string, f func(context.Context) error) {
	n.undo = append(n.undo, stopStep{what, f})
}

// unwind runs all cleanup steps in reverse order and joins their errors.
func (n *Node) unwind(ctx context.Context) error {
	var errs []error
	for _, u := range slices.Backward(n.undo) {
		if err := u.f(ctx); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", u.what, err))
		}
	}
	n.undo = nil
	return errors.Join(errs...)
}

// Stop shuts the node down gracefully. It stops accepting connections, completes requests in
// flight, uploads the active segments, flushes the partitions, writes a final snapshot, releases
// the claim and unlocks the data directory.
//
// When ctx ends or Config.DrainTimeout expires, requests and uploads are canceled without losing
// acknowledged records. A second call waits for the first.
func (n *Node) Stop(ctx context.Context) error {
	n.stop.Do(func() {
		n.draining.Store(true)
		n.d.Log.Info("stopping", "drain_timeout", n.c.DrainTimeout.String())
		bounded, cancel := context.WithTimeout(ctx, n.c.DrainTimeout)
		defer cancel()
		if n.stopped = n.unwind(bounded); n.stopped != nil {
			n.d.Log.Warn("stopped", "err", n.stopped)
			return
		}
		n.d.Log.Info("stopped")
	})
	return n.stopped
}

// Broker returns the node's broker.
func (n *Node) Broker() *broker.Broker { return n.broker }

// Bucket returns the node's bucket, or nil if it has none.
func (n *Node) Bucket() remote.Bucket { return n.bucket }

// Cluster returns the cluster ID.
func (n *Node) Cluster() string { return n.cluster }

// KafkaAddr returns the address of the first Kafka listener.
func (n *Node) KafkaAddr() string {
	for _, l := range n.c.Kafka.Opened() {
		if a := n.kafka.Addr(l.Name); a != nil {
			return a.String()
		}
	}
	return ""
}

// KafkaAddrs returns the addresses of all Kafka client listeners by name.
func (n *Node) KafkaAddrs() map[string]string {
	out := map[string]string{}
	for _, l := range n.c.Kafka.Opened() {
		if a := n.kafka.Addr(l.Name); a != nil {
			out[l.Name] = a.String()
		}
	}
	return out
}

// AdminAddr returns the address of the admin API.
func (n *Node) AdminAddr() string { return n.admin.Addr() }

func (n *Node) bucketName() string {
	if n.bucket == nil {
		return ""
	}
	return n.bucket.String()
}

// NewLogger returns a logger with the configured level and format.
func NewLogger(c Config, w io.Writer) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name: "strandline", Level: hclog.LevelFromString(c.LogLevel), JSONFormat: c.LogFormat == "json", Output: w,
		TimeFn: func() time.Time { return time.Now().UTC() },

		IndependentLevels: true, SubloggerHook: keepAuditEvents,
	})
}
