package gateway

import (
	"cmp"
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"io/fs"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/postgres"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/gateway/internal/stale"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
)

// The startup steps of a node in a cluster.

// peerListener is the name of the listener for other nodes. No client listener can have it.
const peerListener = "inter-node"

func openPostgres(ctx context.Context, c Config, now func() time.Time) (*postgres.Store, error) {
	return postgres.Open(ctx, c.Control, postgres.Options{Now: now, Stall: c.Cluster.Lease / 3})
}

func (n *Node) openSharedStore(ctx context.Context) (err error) {
	if n.store = cmp.Or(n.store, n.d.Store); n.store == nil { // the step is repeated while the database is down
		store, err := openPostgres(ctx, n.c, n.d.Now)
		if err != nil {
			return err
		}
		n.store = store
		n.onStop("close the control database", func(context.Context) error { return store.Close() })
		warnings, err := store.Warnings(ctx)
		if err != nil {
			return err
		}
		for _, w := range warnings {
			n.d.Log.Warn(w, "database", store.String())
		}
	}
	n.cluster, err = n.store.Cluster(ctx)
	return err
}

// loadTrust decides how this node and its peers authenticate each other.
func (n *Node) loadTrust(ctx context.Context) error {
	if n.trust = n.d.PeerTrust; n.trust != nil {
		return nil
	}
	k := n.c.Cluster
	n.trust = &kafka.Trust{Cluster: n.cluster, Node: tiers.NodeID(n.c.NodeID)}
	if k.CertFile == "" {
		secret, err := n.store.Secret(ctx)
		if err == nil {
			n.trust.Secret, err = hkdf.Key(sha256.New, secret, nil, "strandline inter-node", sha256.Size)
		}
		return err
	}
	if err := n.trust.LoadFiles(k.CertFile, k.KeyFile, k.CAFile); err != nil {
		return tiers.E(tiers.InvalidConfig, "load", "cluster.tls", "%w", err)
	}
	return nil
}

func (n *Node) joinCluster(ctx context.Context) error {
	store, ok := n.store.(cluster.Store)
	if !ok {
		return tiers.E(tiers.InvalidConfig, "start", "", "the configured control database store does not support clusters")
	}
	disk, err := n.describeDisk(ctx)
	if err != nil {
		return err
	}
	pending, err := recovery.ReadPending(ctx, store)
	if err != nil {
		return err
	}
	n.recovering = pending != nil
	takeOver := n.recovering && pending.TakeOver == stale.Location(n.bucket) && n.pending.Err() == nil
	disk.Known = disk.Known || n.recovering && pending.Rebuilt // an empty disk is then an answer like any other
	n.outdatedWAL.Store(n.recovering && pending.Rebuilt)
	awaited := pending.AwaitedNodes()
	marker := n.c.DataDir + "/" + recovery.TakeOverFile
	_, unmarked := n.d.FS.Stat(marker)
	if n.d.TakeOver {
		if err := recovery.MarkTakeOver(n.d.FS, n.c.DataDir, n.d.Now()); err != nil {
			return err
		}
	}
	n.member, err = cluster.Join(ctx, cluster.Options{
		Node: tiers.NodeID(n.c.NodeID), Rack: n.c.NodeRack, Version: n.d.Version, Store: store, Bucket: n.bucket, Log: n.d.Log.Named("cluster"),
		Lease: n.c.Cluster.Lease, BalanceDelay: n.c.Cluster.BalanceDelay, SnapshotEvery: n.c.SnapshotInterval, Defaults: n.c.Topics.Defaults,
		FirstLevel: format.Newest, ReplicationFactor: int16(n.c.Topics.DefaultReplicationFactor),
		TakeOver: n.d.TakeOver || takeOver, Unchecked: n.pending.Err() != nil, AskPublished: n.askPublished,
		Awaited: awaited, RepeatPurges: n.d.TakeOver,
	}, disk)
	if errors.Is(err, cluster.ErrOtherBucket) && errors.Is(unmarked, fs.ErrNotExist) { // nothing was taken over
		_ = n.d.FS.Remove(marker) // it would only cause a verification
	}
	if err != nil {
		return err
	}
	n.onStop("leave the cluster", func(ctx context.Context) error {
		if n.closedCleanly && n.serving.Load() {
			n.member.LogsClosed()
		}
		err := n.member.Leave(ctx)
		if tiers.KindOf(err) == tiers.TimedOut {
			n.d.Log.Warn("stopping without the control database; the lease expires by itself", "err", err)
			return nil
		}
		return err
	})
	n.session, n.claimAt = n.member.Session(), n.d.Now()
	if takeOver || slices.Contains(awaited, n.session.Node) {
		if err := recovery.Joined(ctx, store, n.session, takeOver); err != nil {
			return err
		}
	}
	n.uncompared = n.member.Uncompared()
	n.useFormatGate(n.member.Format())
	n.d.Registry.MustRegister(n.member.Metrics())
	return n.openSuspensions(ctx)
}

// shareBroker sets the broker options of a node in a cluster.
func (n *Node) shareBroker(o *broker.Options) {
	claim := n.member.State().Claim
	o.Cluster, o.Peers, o.ReplicaLag = n.member, true, n.c.Cluster.ReplicaLag
	o.Store, o.Journal, o.Claim = n.member.Store(), n.member, n.member
	o.Documents, _ = n.store.(control.DocumentStore)
	o.Generation, o.RowsSince, o.Mesh = claim.Generation, claim.Since, n.openMesh()
	if moved := n.member.State().BucketSince; moved.After(o.RowsSince) {
		o.RowsSince = moved
	}
}

func (n *Node) openMesh() *mesh.Mesh {
	m := n.newMesh(n.member.State)
	n.onStop("disconnect from the other nodes", func(context.Context) error { m.Close(); return nil })
	return m
}

func (n *Node) newMesh(state func() *cluster.State) *mesh.Mesh {
	entry := func(id tiers.NodeID) *cluster.Node {
		return cmp.Or(state().Node(id), &cluster.Node{Status: cluster.Offline})
	}
	return mesh.New(mesh.Options{
		Self: tiers.NodeID(n.c.NodeID), Timeout: n.c.Cluster.Lease, Log: n.d.Log.Named("cluster"),
		Online: func(id tiers.NodeID) bool { return entry(id).Status != cluster.Offline },
		Dial: func(ctx context.Context, id tiers.NodeID) (net.Conn, error) {
			return kafka.Dialer{Trust: n.trust, Dial: n.d.Dial}.Open(ctx, entry(id).NodeInfo)
		},
	})
}

// shareGroups spreads the group coordinator slots over the cluster.
func (n *Node) shareGroups(o *groups.Options) {
	o.Store, o.WatchEvery = n.member.Store(), 250*time.Millisecond
	o.Assigner = slotAssigner{n.member}
}

type slotAssigner struct{ member *cluster.Member }

func (a slotAssigner) Coordinator(slot int) (tiers.NodeID, bool) {
	return a.member.State().Coordinator(slot)
}

func (a slotAssigner) Changed() <-chan struct{} { return a.member.Changed() }

func (n *Node) peerListener() (kafka.Listener, error) {
	l, err := OpenListener{peerListener, "cluster", &ListenerConfig{Listen: n.c.Cluster.Listen, Advertised: n.c.Cluster.Advertised}}.kafka()
	l.Trust = n.trust
	return l, err
}

// serveCluster brings the node online and starts its followers.
func (n *Node) serveCluster(ctx context.Context) error {
	at, listeners := control.NodeInfo{Peer: n.kafka.Advertised(peerListener)}, url.Values{}
	for _, l := range n.c.Kafka.Opened() {
		at.Kafka = cmp.Or(at.Kafka, n.kafka.Advertised(l.Name))
		listeners.Set(l.Name, n.kafka.Advertised(l.Name))
	}
	at.Listeners = listeners.Encode()
	if err := n.broker.WithdrawIncomplete(ctx); err != nil {
		return err
	}
	if err := n.member.Serve(ctx, at); err != nil {
		return err
	}
	dialer := kafka.Dialer{Trust: n.trust, Epoch: n.session.Epoch, Dial: n.d.Dial}
	dial := func(ctx context.Context, to control.NodeInfo) (replica.Leader, error) {
		if n.d.DialPeer != nil {
			return n.d.DialPeer(ctx, dialer, to)
		}
		return dialer.Connect(ctx, to)
	}
	replicas := replica.New(replica.Options{Broker: n.broker, Space: n.space, Log: n.d.Log.Named("replica"), Dial: dial})
	n.onStop("hand over the partitions", func(ctx context.Context) error {
		replicas.Close() // first, so that no leader adds this node to the in-sync replicas again
		if err := n.handOver(ctx); err != nil {
			n.d.Log.Warn("stopping before the other nodes have confirmed the new leaders and coordinators", "err", err)
		}
		return nil
	})
	return nil
}

// handOver moves the node's leaderships and coordinator slots to other nodes, within one lease.
func (n *Node) handOver(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, n.c.Cluster.Lease)
	defer cancel()
	if err := n.member.HandOver(ctx); err != nil {
		return err
	}
	return n.groups.AwaitHandover(ctx)
}
