package gateway

// The steps of a start, in its order.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/strandline-io/strandline/gateway/admin"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/sqlite"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
)

func (n *Node) openDisk(context.Context) error {
	if err := checkForeign("start", n.d.FS, n.c.DataDir); err != nil {
		return err
	}
	disk, err := local.OpenDisk(n.d.FS, n.c.DataDir, n.d.Log.Named("disk"))
	if errors.Is(err, fsys.ErrLocked) {
		return tiers.E(tiers.Conflict, "start", n.c.DataDir, "another process uses this data directory: stop it, or give this node a data_dir of its own: %w", err)
	}
	if err != nil {
		return err
	}
	n.disk = disk
	disk.KeepFree(n.c.DiskMinFree)
	n.onStop("unlock the data directory", func(context.Context) error { return disk.Close() })
	return nil
}

// checkNewcomer refuses a data directory without a control plane on a bucket that
// holds a cluster: it would begin an empty cluster next to one whose local disk
// was lost.
func (n *Node) checkNewcomer(ctx context.Context) error {
	if n.d.Store != nil {
		return nil
	}
	_, err := n.d.FS.Stat(n.controlPath())
	if err == nil {
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return tiers.E(tiers.StorageFailed, "start", n.controlPath(), "%w", err)
	}
	if err := n.checkNoPartitions(); err != nil || n.bucket == nil {
		return err
	}
	st, rep, err := control.ReadJournal(ctx, n.bucket) // the claim alone may have been deleted, as one that is damaged says
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, "start", n.bucket.String(), "look for a cluster: %w", err)
	}
	if rep.Generation == 0 && rep.Newest == 0 && len(rep.Damaged) == 0 {
		return nil
	}
	return tiers.E(tiers.Conflict, "start", n.c.DataDir,
		"the data directory is empty and the bucket %s holds cluster %s: run `strandline rebuild --bucket URL --data-dir %s` to bring it back, or choose another bucket prefix for a new cluster",
		n.bucket, cmp.Or(st.Cluster, "(its name is damaged)"), n.c.DataDir)
}

// checkNoPartitions refuses a data directory that has lost its control plane: a
// new one would know nothing of the partitions whose folders are there.
func (n *Node) checkNoPartitions() error {
	entries, err := n.d.FS.ReadDir(n.c.DataDir)
	if err != nil {
		return tiers.E(tiers.StorageFailed, "start", n.c.DataDir, "%w", err)
	}
	for _, e := range entries {
		if OfPartition(e) {
			return tiers.E(tiers.StorageFailed, "start", n.c.DataDir,
				"%s is missing, but there are folders of partitions (%s). If the node has a bucket, run `strandline rebuild --in-place`, which makes a new one from it and keeps the records "+
					"that are here; else bring the file back from this disk, not from a backup", ControlFile, e.Name())
		}
	}
	return nil
}

func (n *Node) controlPath() string { return n.c.DataDir + "/" + ControlFile }

func (n *Node) openStore(ctx context.Context) error {
	n.store = n.d.Store
	if n.store == nil {
		store, err := sqlite.Open(n.d.FS, n.controlPath(), sqlite.Options{Now: n.d.Now, AcceptLoss: n.d.TakeOver, ForDeletion: n.disk.ForDeletion})
		if err != nil {
			return err
		}
		n.store = store
		n.onStop("close the control plane", func(context.Context) error { return store.Close() })
	}
	var err error
	n.cluster, err = n.store.Cluster(ctx)
	return err
}

// checkRemoteRows refuses to run with segments in a bucket that is not this one:
// reads of them would fail, and copies would go somewhere else.
func (n *Node) checkRemoteRows(ctx context.Context) error {
	st, err := n.store.Dump(ctx)
	if err == nil {
		err = st.Valid()
	}
	if err != nil && ctx.Err() == nil {
		return tiers.E(tiers.StorageFailed, "start", n.controlPath(), "the file is damaged, or of another time than the %s-wal beside it: "+
			"run `strandline rebuild --in-place`, which makes a new one from the bucket and keeps the records that are in the data directory: %w", ControlFile, err)
	}
	if err != nil {
		return err
	}
	held := slices.ContainsFunc(st.Segments, func(s tiers.RemoteSegment) bool { return s.State == tiers.CopyFinished })
	if !held && !slices.ContainsFunc(st.Topics, control.Topic.UsesSeal) {
		return nil
	}
	if n.bucket == nil {
		return tiers.E(tiers.InvalidConfig, "start", n.c.DataDir, "some segments of this node are in a bucket: set bucket to the one that it had")
	}
	_, ok, err := control.ReadClaim(ctx, n.bucket)
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, "start", n.bucket.String(), "read the claim: %w", err)
	}
	if !ok && !n.d.TakeOver { // somebody may have deleted it, as one that is damaged says
		there, _, err := control.ReadJournal(ctx, n.bucket)
		if err != nil {
			return err
		}
		if there.Cluster != n.cluster {
			return tiers.E(tiers.InvalidConfig, "start", n.c.DataDir,
				"some segments of this node are in a bucket, but %s does not know it: set bucket to the one that it had; "+
					"or, if this is the one and has lost cluster/, `strandline serve --take-over` writes that anew", n.bucket)
		}
	}
	return nil
}

func (n *Node) takeClaim(ctx context.Context) error {
	if n.bucket == nil {
		n.d.Log.Warn("no bucket is configured: every record is on this disk only")
		return nil
	}
	o := control.ClaimOptions{
		Cluster: n.cluster, Node: tiers.NodeID(n.c.NodeID), Instance: uuid.NewString(), Now: n.d.Now, Log: n.d.Log.Named("claim"),
	}
	if n.d.Store == nil { // the rows are in this data directory, so it must be the one that goes on
		if err := n.rememberStart(ctx, &o); err != nil {
			return err
		}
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
	}
	n.claimAt = n.d.Now()
	claim, err := control.AcquireClaim(ctx, n.bucket, n.withLease(o))
	if err != nil {
		return err
	}
	n.claim = claim
	n.onStop("give the claim back", n.releaseClaim)
	n.startHeartbeat(ctx)
	if n.d.TakeOver {
		return n.surpass(ctx)
	}
	return nil
}

// surpass keeps what this node will write apart from what another control plane wrote
// that is given up: both have offsets of their own behind the same records, and a reader
// or a rebuild tells them by the leader epoch.
func (n *Node) surpass(ctx context.Context) error {
	gone, rep, err := control.ReadJournal(ctx, n.bucket)
	if err != nil {
		return err
	}
	epoch, producer := gone.Unused()
	// Starts that did not come to a snapshot have raised it too.
	epoch += tiers.LeaderEpoch(max(0, rep.Generation-rep.SnapshotGeneration))
	return n.store.Surpass(ctx, epoch, producer)
}

// rememberStart notes this start in the data directory, and has the claim refused
// if a start of another one has it.
func (n *Node) rememberStart(ctx context.Context, o *control.ClaimOptions) error {
	known, err := readStarts(n.d.FS, n.c.DataDir)
	if err != nil && !n.d.TakeOver {
		return err
	}
	held, _, err := control.ReadClaim(ctx, n.bucket)
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, "start", n.bucket.String(), "read the claim: %w", err)
	}
	if n.d.TakeOver {
		if err := n.checkWALTakeOver(ctx, held, known); err != nil {
			return err
		}
		n.d.Log.Warn("taking the bucket over, whoever used it last", "node", held.Node, "generation", held.Generation, "since", held.At)
		o.NewLine = true
	} else {
		o.Known = func(instance string) bool { return slices.Contains(known, instance) }
		switch {
		case held.Cluster != n.cluster && (o.Known(held.Instance) || o.Known(held.Line)):
			return tiers.E(tiers.Conflict, "start", n.c.DataDir,
				"%s is not that of cluster %s, for which this data directory has used the bucket %s, as one that was copied without its %s-wal: "+
					"run `strandline rebuild --in-place`, which makes a new one from the bucket and keeps the records that are in the data directory", ControlFile, held.Cluster, n.bucket, ControlFile)
		case held.Instance == "" || o.Known(held.Instance):
		case held.Line != "" && o.Known(held.Line):
			return n.otherTimes(ctx, held)
		case len(known) == 0 && held.Cluster == n.cluster:
			return startsGone("start", n.c.DataDir, n.bucket, held, "`strandline serve --take-over` writes it anew")
		default:
			return nil // it will be refused: nothing is written
		}
		if err := n.checkNewest(ctx, !held.Released); err != nil {
			return err
		}
	}
	return writeStarts(n.d.FS, n.c.DataDir, nextStarts(known, held, o.Instance))
}

// otherTimes refuses a data directory and a bucket of one line of starts, of which one
// is older than the other. Each start counts a snapshot.
func (n *Node) otherTimes(ctx context.Context, held control.ClaimRecord) error {
	here, err := n.store.Dump(ctx)
	if err != nil {
		return err
	}
	there, _, err := control.ReadJournal(ctx, n.bucket)
	if err != nil {
		return err
	}
	if here.Snapshots > there.Snapshots {
		return n.olderBucket(fmt.Sprintf("it has %d snapshots of the control plane, and %d were begun", there.Snapshots, here.Snapshots))
	}
	return tiers.E(tiers.Conflict, "start", n.c.DataDir,
		"this is an older state of the data directory that used the bucket %s last (node %d, since %s), as after restoring a backup. Serve that one if it is still there; "+
			"else run `strandline rebuild --in-place`, which brings this one up to date from the bucket and keeps the records that are in it", n.bucket, held.Node, held.At.Format(time.RFC3339))
}

func (n *Node) olderBucket(why string) error {
	return tiers.E(tiers.Conflict, "start", n.bucket.String(),
		"the bucket is older than the data directory %s (%s), as after restoring a backup of it: bring its newest state back; "+
			"or `strandline serve --take-over` goes on with the data directory as it is, and copies again what the bucket has lost and the disk still has", n.c.DataDir, why)
}

// releaseClaim says that the bucket knows everything. If it does not, the next start has
// to look more closely, and finds the claim as after a crash.
func (n *Node) releaseClaim(ctx context.Context) error {
	if !n.told {
		return nil
	}
	err := n.claim.Release(ctx)
	if n.broker != nil && n.broker.Fenced() != nil && tiers.KindOf(err) == tiers.StaleFence {
		return nil // it is somebody else's; that was logged
	}
	return err
}

// checkNewest refuses a control plane that is older than what the bucket has of it, and a
// bucket that is older than what the control plane has put there.
func (n *Node) checkNewest(ctx context.Context, unclean bool) error {
	here, err := n.store.Dump(ctx)
	if err != nil {
		return err
	}
	last, err := n.store.LastSnapshot(ctx)
	if err != nil {
		return err
	}
	old, lost, err := control.Ages(ctx, n.bucket, here, last, unclean)
	switch {
	case err != nil:
		return err
	case lost != "":
		return n.olderBucket(lost)
	case old == "":
		return nil
	}
	return tiers.E(tiers.Conflict, "start", n.c.DataDir,
		"%s is older than what the bucket %s knows of it (%s), as after restoring a backup or a disk snapshot, or without its %s-wal: "+
			"run `strandline rebuild --in-place`, which brings it up to date from the bucket and keeps the records that are in the data directory", ControlFile, n.bucket, old, ControlFile)
}

// openSession registers this start and makes its epochs durable in the bucket
// before anything is served: no rebuild can hand one of them out again.
func (n *Node) openSession(ctx context.Context) error {
	// A control plane that is a little older than its last session may know nothing that
	// the bucket contradicts. The clock knows that time has passed: no producer id of that
	// session is given again.
	if err := n.store.Surpass(ctx, 0, n.d.Now().UnixNano()); err != nil {
		return err
	}
	if n.d.TakeOver && n.d.Store == nil {
		if err := followDisk(ctx, n.store, tiers.NodeID(n.c.NodeID), n.d.FS, n.c.DataDir); err != nil {
			return err
		}
	}
	var err error
	if n.session, err = n.store.OpenSession(ctx, tiers.NodeID(n.c.NodeID)); err != nil {
		return err
	}
	if n.bucket == nil {
		return nil
	}
	n.journal = control.NewJournal(n.bucket, n.store, n.claim, n.d.Log.Named("journal"))
	return n.journal.Snapshot(ctx)
}

func (n *Node) openBroker(ctx context.Context) error {
	o := broker.Options{
		Node:              broker.Node{ID: tiers.NodeID(n.c.NodeID), Cluster: n.cluster, Rack: n.c.NodeRack},
		Session:           n.session,
		Store:             n.store,
		FS:                n.d.FS,
		DataDir:           n.c.DataDir,
		Disk:              n.disk,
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
	}
	if o.Scheduler == nil {
		n.pool = partition.NewPool(int(n.c.CopyWorkers))
		o.Scheduler = n.pool
	}
	if n.bucket != nil { // a nil pointer in an interface would not be nil
		o.Bucket, _, _ = strings.Cut(redactURL(n.c.Bucket), "?")
		o.Journal, o.Claim, o.Cache = n.journal, n.claim, n.cache
		o.SnapshotAt = n.d.Now() // openSession has written one
		o.ClaimAt = n.claimAt
		o.RowsSince = n.rows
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
	n.policies.RevertBy(b.RevertPolicy)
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
		n.told = err == nil
		return err
	})
	return nil
}

func (n *Node) openGroups(ctx context.Context) error {
	o := groups.Options{
		Node: groups.NodeOf(n.broker), Store: n.store, Session: n.session, Limits: n.c.Groups, Log: n.d.Log.Named("groups"), Registerer: n.d.Registry,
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
	n.users, err = users.Open(ctx, users.Options{Store: n.store, Session: n.session, Publish: n.broker.Snapshot, Now: n.d.Now})
	return err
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
	})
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

// unready says why clients should not be sent here.
func (n *Node) unready() string {
	switch {
	case n.draining.Load():
		return "the node is stopping"
	case !n.serving.Load():
		return "the node is starting"
	case n.member != nil:
		if err := n.member.Err(); err != nil {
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

// settleTime is how long clients are kept out while partitions open. One that
// comes too early is told to ask again, and asks seconds later; those that take
// longer to recover keep no other from serving.
const settleTime = 2 * time.Second

func (n *Node) settle(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	n.broker.Settle(bounded)
	return ctx.Err()
}

// connectionsFor is how many connections a process may have that may open so many files. Half of
// them are for the disk: a log or a control plane that cannot open one has failed.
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
		n.d.Log.Info("fewer connections than kafka.max_connections, as the process may open few files: see strandline doctor",
			"connections", limits.MaxConnections, "open_files", files)
	}
	server, err := kafka.New(kafka.Options{
		Broker:     n.broker,
		Groups:     n.groups,
		Users:      n.users,
		Authorizer: n.access.authorizer,
		Listeners:  listeners,
		Limits:     limits,
		Log:        n.d.Log.Named("kafka"),
		Registerer: n.d.Registry,
		Bind:       n.d.Bind,
	})
	if err != nil {
		return tiers.E(tiers.InvalidConfig, "start", "kafka", "%w", err)
	}
	if err := server.Start(ctx); err != nil {
		return tiers.E(tiers.Other, "start", "", "%w (change its listen, or stop what uses the port)", err)
	}
	n.kafka = server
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
