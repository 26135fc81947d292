package gateway

// The startup steps, in order.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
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
	"github.com/strandline-io/strandline/tiers/diskgate"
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
		return tiers.E(tiers.Conflict, "start", n.c.DataDir, "the data directory is %w: stop it, or give this node a data_dir of its own", fsys.ErrLocked)
	}
	if err != nil {
		return err
	}
	n.disk, n.d.FS = disk, lockedDirFS{n.d.FS, n.c.DataDir}
	disk.KeepFree(n.c.DiskMinFree)
	if files, err := OpenFileLimit(); err == nil {
		disk.LimitOpenFiles(segmentFilesFor(files, n.c.Kafka.MaxConnections))
	}
	n.space = diskgate.New(disk.Full)
	n.onStop("unlock the data directory", func(context.Context) error { return disk.Close() })
	return nil
}

// checkNewDataDir rejects a data directory without a control database if the bucket holds a cluster.
// Otherwise a lost disk would result in a second, empty cluster.
func (n *Node) checkNewDataDir(ctx context.Context) error {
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
	st, rep, err := control.ReadOutline(ctx, n.bucket) // the operator may have deleted a corrupt claim
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, "start", n.bucket.String(), "read cluster metadata: %w", err)
	}
	if rep.Generation == 0 && rep.Newest == 0 && len(rep.Damaged) == 0 {
		return nil
	}
	return tiers.E(tiers.Conflict, "start", n.c.DataDir,
		"the data directory is empty and the bucket %s holds cluster %s: run `strandline rebuild --bucket URL "+
			"--data-dir %s` to restore it, or choose another bucket prefix for a new cluster; "+control.RebuildWarning,
		n.bucket, cmp.Or(st.Cluster, "(unreadable ID)"), n.c.DataDir)
}

// checkNoPartitions rejects a data directory that has partitions but no control database.
func (n *Node) checkNoPartitions() error {
	entries, err := n.d.FS.ReadDir(n.c.DataDir)
	if err != nil {
		return tiers.E(tiers.StorageFailed, "start", n.c.DataDir, "%w", err)
	}
	for _, e := range entries {
		if OfPartition(e) {
			return tiers.E(tiers.StorageFailed, "start", n.c.DataDir,
				"%s is missing, but partition directories exist (%s): run `strandline rebuild --in-place` to recreate "+
					"it from the bucket and keep the local records; without a bucket, recover the file from this disk, "+
					"not from a backup", ControlFile, e.Name())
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
		n.onStop("close the control database", func(context.Context) error { return store.Close() })
	}
	var err error
	n.cluster, err = n.store.Cluster(ctx)
	return err
}

// checkRemoteRows rejects a bucket other than the one that holds the node's remote segments.
func (n *Node) checkRemoteRows(ctx context.Context) error {
	uploaded, err := hasUploaded(ctx, n.store)
	if err != nil && ctx.Err() == nil {
		return n.corruptStore(err)
	}
	if err != nil || !uploaded {
		return err
	}
	if n.bucket == nil {
		return tiers.E(tiers.InvalidConfig, "start", n.c.DataDir, "this node has uploaded data to a bucket, but none is configured now: set bucket to its previous value")
	}
	_, ok, err := control.ReadClaim(ctx, n.bucket)
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, "start", n.bucket.String(), "read the bucket's claim: %w", err)
	}
	if !ok && !n.d.TakeOver { // the operator may have deleted a corrupt claim
		there, _, err := control.ReadOutline(ctx, n.bucket)
		if err != nil {
			return err
		}
		if there.Cluster != n.cluster {
			return tiers.E(tiers.InvalidConfig, "start", n.c.DataDir,
				"this node has remote data, but %s does not hold its cluster: set bucket to its previous value; if "+
					"the bucket is correct and has lost cluster/, run `strandline serve --take-over` to recreate that "+
					"metadata", n.bucket)
		}
	}
	return nil
}

// hasUploaded reports whether any records are in the bucket. It also validates the control database,
// except for the segments, which the first snapshot validates.
func hasUploaded(ctx context.Context, store control.Store) (found bool, err error) {
	err = control.ScanState(ctx, store, func(st control.State, segments iter.Seq2[tiers.RemoteSegment, error]) error {
		found = slices.ContainsFunc(st.Topics, control.Topic.UsesSeal)
		if err := st.Valid(); err != nil || found {
			return err
		}
		for s, err := range segments {
			if found = s.State == tiers.CopyFinished; found || err != nil {
				return err
			}
		}
		return nil
	})
	return found, err
}

func (n *Node) corruptStore(cause error) error {
	return tiers.E(tiers.StorageFailed, "start", n.controlPath(),
		"the file is corrupt or does not match %s-wal: %w; run `strandline rebuild --in-place` to recreate it "+
			"from the bucket and keep the local records", ControlFile, cause)
}

func (n *Node) takeClaim(ctx context.Context) error {
	if n.bucket == nil {
		n.d.Log.Warn("no bucket is configured: every record is on this disk only")
		return nil
	}
	o := control.ClaimOptions{
		Cluster: n.cluster, Node: tiers.NodeID(n.c.NodeID), Instance: uuid.NewString(), Now: n.d.Now, Log: n.d.Log.Named("claim"),
	}
	if n.d.Store == nil { // the control database is local, so this directory must be the bucket's last user
		if err := n.recordStart(ctx, &o); err != nil {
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
	n.onStop("release the bucket claim", n.releaseClaim)
	n.startHeartbeat(ctx)
	if n.d.TakeOver {
		return n.advanceEpochFloor(ctx)
	}
	return nil
}

// advanceEpochFloor skips the leader epochs and producer IDs of the control database that a
// take-over discards. Readers and rebuilds distinguish the two histories by leader epoch.
func (n *Node) advanceEpochFloor(ctx context.Context) error {
	gone, rep, err := control.ReadOutline(ctx, n.bucket)
	if err != nil {
		return err
	}
	epoch, producer := gone.Unused()
	// Starts that wrote no snapshot also raised the epoch.
	epoch += tiers.LeaderEpoch(max(0, rep.Generation-rep.SnapshotGeneration))
	return n.store.Surpass(ctx, epoch, producer)
}

// recordStart records this start in the data directory, and sets o to reject a claim held by
// another directory.
func (n *Node) recordStart(ctx context.Context, o *control.ClaimOptions) error {
	known, err := readStarts(n.d.FS, n.c.DataDir)
	if err != nil && !n.d.TakeOver {
		return err
	}
	held, _, err := control.ReadClaim(ctx, n.bucket)
	if err != nil {
		return tiers.E(tiers.RemoteUnavailable, "start", n.bucket.String(), "read the bucket's claim: %w", err)
	}
	if n.d.TakeOver {
		if err := n.checkWALTakeOver(ctx, held, known); err != nil {
			return err
		}
		n.d.Log.Warn("taking over the bucket's claim", "previous_node", held.Node, "previous_generation", held.Generation, "claim_written_at", held.At)
		o.NewLine = true
	} else {
		o.Known = func(instance string) bool { return slices.Contains(known, instance) }
		switch {
		case held.Cluster != n.cluster && (o.Known(held.Instance) || o.Known(held.Line)):
			return tiers.E(tiers.Conflict, "start", n.c.DataDir,
				"%s does not belong to cluster %s, which this data directory ran on bucket %s; it may have been "+
					"copied without %s-wal: run `strandline rebuild --in-place` to recreate it from the bucket and keep "+
					"the local records", ControlFile, held.Cluster, n.bucket, ControlFile)
		case held.Instance == "" || o.Known(held.Instance):
		case held.Line != "" && o.Known(held.Line):
			return n.outdatedError(ctx, held)
		case len(known) == 0 && held.Cluster == n.cluster:
			return missingStartsError("start", n.c.DataDir, n.bucket, held, "run `strandline serve --take-over`")
		default:
			return nil // AcquireClaim will fail, so write nothing
		}
		if err := n.checkNewest(ctx, !held.Released); err != nil {
			return err
		}
	}
	if n.bucketMoved() { // the orphans that the sweep protects have new modification times
		if _, err := rowsSince(n.d.FS, n.c.DataDir, n.d.Now(), true, n.d.Log); err != nil {
			return err
		}
	}
	n.recordLocation()
	return writeStarts(n.d.FS, n.c.DataDir, nextStarts(known, held, o.Instance))
}

// outdatedError reports whether the data directory or the bucket is the outdated one. Every start
// increments the snapshot count.
func (n *Node) outdatedError(ctx context.Context, held control.ClaimRecord) error {
	var here control.State
	err := control.ScanState(ctx, n.store, func(st control.State, _ iter.Seq2[tiers.RemoteSegment, error]) error {
		here = st
		return nil
	})
	if err != nil {
		return err
	}
	there, _, err := control.ReadOutline(ctx, n.bucket)
	if err != nil {
		return err
	}
	if here.Snapshots > there.Snapshots {
		return n.olderBucket(fmt.Sprintf("its newest metadata snapshot is number %d, expected %d", there.Snapshots, here.Snapshots))
	}
	return tiers.E(tiers.Conflict, "start", n.c.DataDir,
		"this is an outdated copy of the data directory that last used the bucket %s (node %d, since %s), "+
			"possibly a backup: use the current directory, or run `strandline rebuild --in-place` to update this "+
			"copy from the bucket and keep the local records; "+control.RebuildWarning, n.bucket, held.Node, held.At.Format(time.RFC3339))
}

func (n *Node) olderBucket(why string) error {
	return tiers.E(tiers.Conflict, "start", n.bucket.String(),
		"the bucket is older than the data directory %s (%s), possibly because the bucket was restored from a backup: restore the bucket's latest state, or "+
			"run `strandline serve --take-over` to continue from the data directory and upload the missing "+
			"segments that are still on disk", n.c.DataDir, why)
}

// releaseClaim marks a clean shutdown. Without a final snapshot it leaves the claim held, so
// that the next start runs the checks for a crash.
func (n *Node) releaseClaim(ctx context.Context) error {
	if !n.closedCleanly {
		return nil
	}
	err := n.claim.Release(ctx)
	if n.broker != nil && n.broker.Fenced() != nil && tiers.KindOf(err) == tiers.StaleFence {
		return nil // another node holds the claim, which has been logged
	}
	return err
}

// checkNewest rejects a control database that is older than the bucket, and the reverse.
func (n *Node) checkNewest(ctx context.Context, unclean bool) error {
	last, err := n.store.LastSnapshot(ctx)
	if err != nil {
		return err
	}
	old, lost, err := control.AgesOf(ctx, n.bucket, n.store, last, unclean)
	switch {
	case err != nil:
		return err
	case lost != "":
		return n.olderBucket(lost)
	case old == "":
		return n.checkCopy(ctx, unclean)
	}
	return tiers.E(tiers.Conflict, "start", n.c.DataDir,
		"%s is older than the metadata in the bucket %s (%s), possibly a backup or a copy without %s-wal: run "+
			"`strandline rebuild --in-place` to update it from the bucket and keep the local records", ControlFile, n.bucket, old, ControlFile)
}

// openSession registers this start and makes its epochs durable in the bucket
// before anything is served: no rebuild can hand one of them out again.
func (n *Node) openSession(ctx context.Context) error {
	// A slightly outdated control database may be undetectable. A floor from the clock prevents it from
	// reusing producer IDs.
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
	if n.bucket != nil {
		n.journal = control.NewJournal(n.bucket, n.store, n.claim, n.d.Log.Named("journal"))
	}
	if err := n.openFormatGate(ctx); err != nil {
		return err
	}
	if err := n.openSuspensions(ctx); err != nil || n.bucket == nil {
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
		o.ClaimAt = n.claimAt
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
	n.users, err = users.Open(ctx, users.Options{Store: n.store, Session: n.session, Publish: n.broker.Snapshot, Now: n.d.Now, Shared: n.member != nil})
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
		Suspensions: n.suspensions,
		Schemas:     n.schemas, Quotas: n.quotas, Tokens: n.access.verifier, Warnings: n.evictor.Warnings,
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

// unready returns the reason why the node is not ready, or "".
func (n *Node) unready() string {
	switch {
	case n.draining.Load():
		return "the node is stopping"
	case !n.serving.Load():
		return "the node is starting"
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

		Transactions: n.transactions,
	})
	if err != nil {
		return tiers.E(tiers.InvalidConfig, "start", "kafka", "%w", err)
	}
	if err := server.Start(ctx); err != nil {
		return tiers.E(tiers.Other, "start", "", "%w; change the listen address, or stop the process that uses the port", err)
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
