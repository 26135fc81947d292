package gateway

// The startup steps that open the session and the services, in order.

import (
	"context"
	"errors"
	"math"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// openSession registers this start and makes its epochs durable in the bucket
// before anything is served: no rebuild can hand one of them out again.
func (n *Node) openSession(ctx context.Context) error {
	// A slightly outdated control database may be undetectable. A floor from the clock prevents it from
	// reusing producer IDs.
	if err := n.store.Surpass(ctx, 0, n.d.Now().UnixNano()); err != nil {
		return err
	}
	if own, ok := n.store.(*sqlite.Store); ok && n.d.TakeOver && n.d.Store == nil {
		if err := recovery.FollowDisk(ctx, own, tiers.NodeID(n.c.NodeID), n.d.FS, n.c.DataDir); err != nil {
			return err
		}
	}
	open := n.store.OpenSession
	if n.refusal != nil {
		open = n.lastSession
	}
	var err error
	if n.session, err = open(ctx, tiers.NodeID(n.c.NodeID)); err != nil {
		return err
	}
	if n.bucket != nil {
		n.journal = control.NewJournal(n.bucket, n.store, n.claim, n.d.Log.Named("journal"))
	}
	if err := n.openFormatGate(ctx); err != nil {
		return err
	}
	if err := n.openSuspensions(ctx); err != nil || n.bucket == nil || n.refusal != nil {
		return err
	}
	if err = n.journal.Snapshot(ctx); errors.Is(err, control.ErrUnreadable) {
		return n.corruptStore(err)
	}
	return err
}

func (n *Node) openBroker(ctx context.Context) error {
	o := broker.Options{
		Node:              broker.Node{ID: tiers.NodeID(n.c.NodeID), Cluster: n.cluster, Rack: n.c.NodeRack},
		Session:           n.session,
		Store:             n.store,
		Format:            n.format,
		Suspensions:       n.suspensions,
		Trash:             n.trash,
		FS:                n.d.FS,
		DataDir:           n.c.DataDir,
		Disk:              n.disk,
		Space:             n.space,
		Scheduler:         n.d.Scheduler,
		Policies:          n.policies,
		Cleaner:           n.cleanerDeps(),
		Metrics:           partition.NewMetrics(n.d.Registry),
		Log:               n.d.Log.Named("broker"),
		Defaults:          n.c.Topics.Defaults,
		Settings:          n.c.kafkaNames(),
		AutoCreate:        n.c.Topics.AutoCreate,
		DefaultPartitions: int32(n.c.Topics.DefaultPartitions),
		AnyReplication:    n.c.Topics.AcceptAnyReplication,
		SnapshotEvery:     n.c.SnapshotInterval,
		RetainEvery:       n.c.RetentionCheck,
		Now:               n.d.Now,
		Clock:             n.clock,
	}
	if o.Scheduler == nil {
		n.pool = partition.NewPool(int(n.c.CopyWorkers))
		o.Scheduler = n.pool
	}
	if n.bucket != nil { // a nil pointer in an interface would not be nil
		o.Bucket, _, _ = strings.Cut(redactURL(n.c.Bucket), "?")
		o.Journal, o.Claim, o.Cache = n.journal, n.claim, n.cache
		o.SnapshotAt = n.d.Now() // openSession has written one
		o.ClaimAt, o.BucketPending, o.ReadOnly = n.claimAt, n.pending.Err, n.readOnly()
		if o.ReadOnly != nil {
			there, _, err := control.ReadOutline(ctx, n.bucket)
			if err != nil {
				return err
			}
			o.Journal = closedJournal{there.Rev}
		}
		o.Recovering = n.outdatedWAL.Load
		o.RowsSince, o.RacyWrites = n.rows, n.racyWrites.Load
		o.Seals, _ = n.store.(control.SealStore)
		if o.WAL, o.Registerer = n.c.Diskless, n.d.Registry; n.member != nil {
			n.shareBroker(&o)
		} else {
			o.Generation = n.claim.Generation()
		}
	}
	b, err := broker.Open(ctx, o)
	if err != nil {
		return err
	}
	n.broker = b
	// A retention policy is never rolled back: the earlier one may delete what the new one was meant to keep.
	n.policies.RevertCompactionBy(b.RevertCompactionPolicy)
	n.d.Registry.MustRegister(healthMetrics(b, n.d.Version), durabilityMetrics(b), pressureMetrics(b.Lags, n.pool, n.d.Now))
	if n.gate != nil {
		n.gate.Meter().KnowTopics(func(id tiers.TopicID) bool {
			_, known := b.Catalog().TopicByID(id)
			return known
		})
	}
	n.onStop("close the partitions", func(ctx context.Context) error {
		if n.c.UploadOnStop && n.serving.Load() {
			b.UploadDiskOnly(ctx)
		}
		err := b.Close(ctx)
		n.closedCleanly = err == nil
		return err
	})
	return nil
}

func (n *Node) openGroups(ctx context.Context) error {
	o := groups.Options{
		Node: groups.NodeOf(n.broker), Store: n.store, Session: n.session, Limits: n.c.Groups, Log: n.d.Log.Named("groups"), Registerer: n.d.Registry,
		Clock: n.clock,
	}
	if n.member != nil {
		n.shareGroups(&o)
	}
	c, err := groups.Open(ctx, o)
	if err != nil {
		return err
	}
	n.groups = c
	n.onStop("close the groups", c.Close)
	return nil
}

func (n *Node) openUsers(ctx context.Context) (err error) {
	n.startTask(ctx, "stop the snapshots of abandoned changes", n.writeLateSnapshots)
	n.users, err = users.Open(ctx, users.Options{
		Store: n.store, Session: n.session, Now: n.d.Now, Shared: n.member != nil,
		Publish: n.broker.Snapshot, PublishLater: n.late.request,
	})
	if err != nil || n.member == nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopped := make(chan struct{})
	feed := func() (int64, <-chan struct{}) { // every change of a user requests a snapshot
		changed := n.member.Changed()
		return n.member.State().SnapshotsWanted, changed
	}
	go func() { defer close(stopped); n.users.KeepCopy(ctx, feed) }()
	n.onStop("stop copying the users", func(context.Context) error { cancel(); <-stopped; return nil })
	return nil
}

func (n *Node) openAdmin(ctx context.Context) error {
	shown := n.d.Config
	if shown == nil {
		shown = (&Loaded{Config: n.c}).Entries()
	}
	keys := make([]client.ConfigKey, len(shown))
	for i, e := range shown {
		keys[i] = client.ConfigKey(e)
	}
	n.admin = admin.New(admin.Options{
		Listen: n.c.Admin.Listen, Broker: n.broker, Groups: n.groups, Users: n.users, Policies: n.policies, Gatherer: n.d.Registry, Version: n.d.Version,
		Kafka: n.advertised, Bucket: n.bucketName(), Gate: n.gate, Prices: n.c.Prices, Pool: n.pool, Config: keys, Unready: n.unready, Log: n.d.Log.Named("admin"), Bind: n.d.Bind,
		Authorizer: n.access.authorizer, TLS: n.access.adminTLS(), ProbesListen: n.c.Admin.ProbesListen,
		Transactions: n.transactions, Erase: n.erase, Switching: n.switching, Profiles: n.c.Admin.Profiles,
		Suspensions: n.suspensions, Undo: n.restores,
		Schemas: n.schemas, Quotas: n.quotas, Tokens: n.access.verifier, Observe: n.observe,
		TestDatabase: n.databaseTest(), Starts: n.marks,
	})
	n.d.Registry.MustRegister(n.admin.ConditionMetrics())
	if err := n.admin.Start(ctx); err != nil {
		return err
	}
	n.onStop("stop the admin interface", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, n.c.DrainTimeout/4) // the rest is for Kafka's clients and the partitions
		defer cancel()
		return n.admin.Shutdown(ctx)
	})
	return nil
}

// unready returns the reason why the node is not ready, or "".
func (n *Node) unready() string {
	switch {
	case n.draining.Load():
		return "the node is stopping"
	case !n.serving.Load():
		return "the node is starting"
	case n.refusal != nil:
		return n.readOnly().Error()
	case n.member != nil:
		if err := n.member.ReadErr(); err != nil {
			return err.Error()
		}
	}
	return ""
}

func (n *Node) advertised() []string {
	out := []string{}
	for _, l := range n.c.Kafka.Opened() {
		if a := l.Advertised; a != "" {
			out = append(out, a)
		} else if n.serving.Load() {
			out = append(out, n.kafka.Advertised(l.Name))
		}
	}
	return out
}

// partitionOpenWait limits how long the listeners wait for partitions to open. Waiting spares clients a
// retry backoff, and the limit keeps a slow recovery from blocking other partitions.
const partitionOpenWait = 2 * time.Second

func (n *Node) awaitPartitions(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, partitionOpenWait)
	defer cancel()
	n.broker.Settle(bounded)
	return ctx.Err()
}

// connectionsFor returns the connection limit for an open file limit. Half of the descriptors
// are reserved for logs and the control database.
func connectionsFor(files uint64) int { return int(min(max(1, files/2), math.MaxInt32)) }

func (n *Node) openKafka(ctx context.Context) error {
	var listeners []kafka.Listener
	for _, l := range n.c.Kafka.Opened() {
		listener, err := l.kafka()
		if err != nil {
			return tiers.E(tiers.InvalidConfig, "start", l.Key, "%w", err)
		}
		listeners = append(listeners, listener)
	}
	if n.member != nil {
		peers, err := n.peerListener()
		if err != nil {
			return tiers.E(tiers.InvalidConfig, "start", "", "%w", err)
		}
		listeners = append(listeners, peers)
	}
	limits := n.c.Kafka.limits()
	if files, err := OpenFileLimit(); err == nil && limits.MaxConnections > connectionsFor(files) {
		limits.MaxConnections = connectionsFor(files)
		n.d.Log.Info("kafka.max_connections reduced to fit the open file limit; see strandline doctor",
			"connections", limits.MaxConnections, "open_files", files)
	}
	server, err := kafka.New(kafka.Options{
		Broker:     n.broker,
		Groups:     n.groups,
		Users:      n.users,
		Authorizer: n.access.authorizer,
		Quotas:     n.quotas,
		Tokens:     n.access.verifier,
		Audience:   n.c.OAuth.Audience,
		Listeners:  listeners,
		Limits:     limits,
		Log:        n.d.Log.Named("kafka"),
		Registerer: n.d.Registry,
		Bind:       n.d.Bind,

		Transactions:       n.transactions,
		KeepProtectionsFor: commaList(n.c.Kafka.KeepProtectionsFor),
	})
	if err != nil {
		return tiers.E(tiers.InvalidConfig, "start", "kafka", "%w", err)
	}
	if err := server.Start(ctx); err != nil {
		return tiers.E(tiers.Other, "start", "", "%w; change the listen address, or stop the process that uses the port", err)
	}
	n.kafka = server
	n.addFiles(server.Files())
	n.onStop("stop serving Kafka clients", n.stopKafka)
	return nil
}

// stopKafka leaves half of the time to the partitions.
func (n *Node) stopKafka(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.c.DrainTimeout/2)
	defer cancel()
	return n.kafka.Shutdown(ctx)
}

func (k KafkaConfig) limits() kafka.Limits {
	return kafka.Limits{
		MaxRequestBytes:       int(k.MaxRequestBytes),
		InFlightRequestBytes:  int(k.InFlightRequestBytes),
		InFlightResponseBytes: int(k.InFlightResponseBytes),
		FetchMaxBytes:         int(k.FetchMaxBytes),
		FetchSessions:         int(k.FetchSessions),
		MaxConnections:        int(k.MaxConnections),
		MaxConnectionsPerIP:   int(k.MaxConnectionsPerIP),
		MaxFetchWait:          k.MaxFetchWait,
		IdleTimeout:           k.IdleTimeout,
		SessionLifetime:       k.SessionLifetime,
		OffsetMetadataBytes:   groups.MaxMetadata,
	}
}
