package cluster

import (
	"context"
	"maps"
	"path/filepath"
	"strconv"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// Node is one start of a node.
type Node struct {
	*broker.Broker
	ID      tiers.NodeID
	Session control.Session
	Address string // for Kafka clients

	net     *network
	process *gateway.Node
	peer    string // address for the other nodes
}

// machine holds the state that survives a node's restarts.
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

// run starts a node on m, with the product's assembly.
func (c *Cluster) run(id tiers.NodeID, m *machine) (*Node, error) {
	n := &Node{ID: id, net: newNetwork()}
	config := gateway.DefaultConfig()
	config.NodeID, config.DataDir, config.Control = int32(id), m.dir, "postgres://replaced-by-the-test"
	config.Kafka.Listen, config.Admin.Listen = m.address, "127.0.0.1:0"
	config.Cluster.Lease, config.Cluster.ReplicaLag, config.Cluster.BalanceDelay = 2*waitTimeout, c.o.Lag, 0
	config.Topics.AutoCreate, config.UploadOnStop, config.Groups.InitialDelay, config.Diskless.FlushInterval = false, false, 0, 5*time.Millisecond
	maps.Copy(config.Topics.Defaults, c.o.Settings)
	var err error
	n.process, err = gateway.Start(c.t.Context(), config, gateway.Deps{
		FS: m.fs, Store: c.storeOf(n), Bucket: c.bucket, Log: c.o.Log.Named("node-" + strconv.Itoa(int(id))), Bind: n.net.Listen, PeerTrust: c.trust(id),
		Dial: n.net.Dial,
		DialPeer: func(ctx context.Context, d kafka.Dialer, to control.NodeInfo) (replica.Leader, error) {
			l, err := d.Connect(ctx, to)
			if err == nil && c.o.Between != nil {
				l = c.o.Between(id, to.ID, l)
			}
			return l, err
		},
	})
	if err != nil {
		return nil, err
	}
	n.Broker, n.Address = n.process.Broker(), n.process.KafkaAddr()
	n.Session, n.peer = n.Cluster().Session(), n.Cluster().State().Node(id).Peer
	m.last, m.address = n.Session, n.Address
	return n, nil
}

// Dial connects one node to another, as its followers do.
func (c *Cluster) Dial(ctx context.Context, from *Node, to control.NodeInfo) (replica.Leader, error) {
	return kafka.Dialer{Trust: c.trust(from.ID), Epoch: from.Session.Epoch, Dial: from.net.Dial}.Connect(ctx, to)
}
