package cluster

import (
	"context"
	"errors"
	"path/filepath"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// The listeners of a node.
const (
	clients = "clients"
	peers   = "peers"
)

// Node is one start of a node.
type Node struct {
	*broker.Broker
	ID      tiers.NodeID
	Session control.Session
	Address string // for Kafka clients

	net      *network
	disk     *local.Disk
	cache    *remote.Cache
	groups   *groups.Coordinator
	kafka    *kafka.Server
	replicas *replica.Replicas
}

// machine is what outlives a node's processes.
type machine struct {
	fs      fsys.FS
	dir     string
	address string // stays, so that clients find the node again
	last    control.Session
}

func (c *Cluster) newMachine(id tiers.NodeID) *machine {
	if c.o.Dir != "" {
		return &machine{fs: fsys.OS{}, dir: filepath.Join(c.o.Dir, "node-"+strconv.Itoa(int(id))), address: "127.0.0.1:0"}
	}
	return &machine{fs: mem.New(), dir: "/data", address: "127.0.0.1:0"}
}

// run starts a process on m.
func (c *Cluster) run(id tiers.NodeID, m *machine) (*Node, error) {
	ctx := c.t.Context()
	n := &Node{ID: id, net: newNetwork(), cache: remote.NewCache(c.bucket, remote.CacheOptions{})}
	log := c.o.Log.Named("node-" + strconv.Itoa(int(id)))
	store := sleeper{c.store, n.net}
	if err := m.fs.MkdirAll(m.dir, 0o755); err != nil {
		return nil, err
	}
	var err error
	if n.disk, err = local.OpenDisk(m.fs, m.dir, log); err != nil {
		return nil, err
	}
	if n.Session, err = c.store.OpenSession(ctx, id); err != nil {
		return nil, err
	}
	m.last = n.Session
	seals, _ := c.store.(control.SealStore)
	n.Broker, err = broker.Open(ctx, broker.Options{
		Node: broker.Node{ID: id, Cluster: c.id}, Session: n.Session, Store: store, FS: m.fs, DataDir: m.dir, Disk: n.disk,
		Scheduler: partition.NewPool(2), Journal: c.journal, Claim: c.claim, Cache: n.cache, Log: log,
		Seals: seals, Generation: c.claim.Generation(), WAL: wal.Config{FlushInterval: 5 * time.Millisecond},
		Peers: true, Guest: id != 1, WatchEvery: 10 * time.Millisecond, ReplicaLag: c.o.Lag, Defaults: c.o.Settings,
	})
	if err != nil {
		return nil, err
	}
	return n, c.open(n, m, store, log)
}

// open has clients and the other nodes come in.
func (c *Cluster) open(n *Node, m *machine, store control.Store, log hclog.Logger) error {
	trust := c.trust(n.ID)
	var err error
	n.groups, err = groups.Open(c.t.Context(), groups.Options{Node: groups.NodeOf(n.Broker), Store: store, Session: n.Session, WatchEvery: 10 * time.Millisecond, Log: log})
	if err != nil {
		return err
	}
	n.kafka, err = kafka.New(kafka.Options{
		Broker: n.Broker, Groups: n.groups, Log: log, Bind: n.net.Listen,
		Listeners: []kafka.Listener{{Name: clients, Address: m.address}, {Name: peers, Address: "127.0.0.1:0", Trust: trust}},
	})
	if err != nil {
		return err
	}
	if err := n.kafka.Start(c.t.Context()); err != nil {
		return err
	}
	n.Address = n.kafka.Advertised(clients)
	m.address = n.Address
	at := control.NodeInfo{Kafka: n.Address, Peer: n.kafka.Advertised(peers)}
	if err := c.store.Announce(c.t.Context(), n.Session, at); err != nil {
		return err
	}
	n.replicas = replica.New(replica.Options{Broker: n.Broker, Log: log, Dial: func(ctx context.Context, to control.NodeInfo) (replica.Leader, error) {
		l, err := c.Dial(ctx, n, to)
		if err == nil && c.o.Between != nil {
			l = c.o.Between(n.ID, to.ID, l)
		}
		return l, err
	}})
	return n.Refresh(c.t.Context())
}

// Dial connects a node to another one as its replicas do.
func (c *Cluster) Dial(ctx context.Context, from *Node, to control.NodeInfo) (replica.Leader, error) {
	return kafka.Dialer{Trust: c.trust(from.ID), Epoch: from.Session.Epoch, Dial: from.net.Dial}.Connect(ctx, to)
}

// close ends a process. One that crashes says good-bye to nobody: its connections are
// cut first.
func (n *Node) close(ctx context.Context, crashed bool) error {
	if crashed {
		n.net.cut()
	}
	n.net.resume()
	n.replicas.Close()
	err := errors.Join(n.kafka.Dismiss(ctx), n.groups.Close(ctx), n.Broker.Close(ctx), n.kafka.Shutdown(ctx), n.disk.Close())
	n.cache.Close()
	return err
}

// sleeper is the control plane as a node sees it that may be paused: then it learns
// nothing, and changes nothing.
type sleeper struct {
	control.Store
	net *network
}

func (s sleeper) awake(ctx context.Context) error {
	select {
	case <-s.net.running():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// LastRev tells a node whether there is something new.
func (s sleeper) LastRev(ctx context.Context) (control.Rev, error) {
	if err := s.awake(ctx); err != nil {
		return 0, err
	}
	return s.Store.LastRev(ctx)
}

// Nodes tells a node who else there is.
func (s sleeper) Nodes(ctx context.Context) ([]control.NodeInfo, error) {
	if err := s.awake(ctx); err != nil {
		return nil, err
	}
	return s.Store.Nodes(ctx)
}

// SetInSync is what a leader asks for.
func (s sleeper) SetInSync(ctx context.Context, f partition.Fence, in []partition.Member) error {
	if err := s.awake(ctx); err != nil {
		return err
	}
	return s.Store.SetInSync(ctx, f, in)
}
