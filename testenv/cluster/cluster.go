package cluster

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/kafka"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// patience bounds every wait for something that must happen.
const patience = 30 * time.Second

// Options qualify Start. The zero value is three nodes with disks in memory.
type Options struct {
	Nodes    int               // 0: 3
	Dir      string            // "": disks in memory; else a folder on the machine's disk
	Store    control.Store     // nil: in memory; else the caller's
	Bucket   remote.Bucket     // nil: in memory
	Settings map[string]string // of topics that do not say otherwise
	Lag      time.Duration     // that a replica in sync may have; 0: 500 ms
	Log      hclog.Logger      // nil: nothing is logged
	// Trust is how a node shows others who it is; nil: a secret.
	Trust func(tiers.NodeID) *kafka.Trust
	// Between gets between a replica and its leader; nil: nobody does. It may hold,
	// repeat or lose what is said.
	Between func(from, to tiers.NodeID, l replica.Leader) replica.Leader
}

// Cluster is the nodes and what they share. Only the test's goroutine may call it.
type Cluster struct {
	t       testing.TB
	o       Options
	id      string
	store   control.Store
	bucket  remote.Bucket
	records *model.Store
	trust   func(tiers.NodeID) *kafka.Trust

	machines map[tiers.NodeID]*machine
	mu       sync.Mutex
	nodes    map[tiers.NodeID]*Node // that run
}

// Start starts a cluster, whose nodes are numbered from 1 on. The test's end stops it.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	if o.Lag == 0 {
		o.Lag = 500 * time.Millisecond
	}
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	c := &Cluster{t: t, o: o, store: o.Store, bucket: o.Bucket, trust: o.Trust, machines: map[tiers.NodeID]*machine{}, nodes: map[tiers.NodeID]*Node{}}
	if c.store == nil {
		c.store = model.New(model.Options{})
	}
	if c.bucket == nil {
		c.bucket = memory.New()
	}
	c.share()
	for i := range o.Nodes {
		id := tiers.NodeID(i + 1)
		c.machines[id] = c.newMachine(id)
		c.Start(id)
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.net.resume()
		}
		for id := range c.machines {
			c.end(id, false)
		}
	})
	return c
}

// share makes what all nodes use.
func (c *Cluster) share() {
	c.t.Helper()
	ctx := c.t.Context()
	var err error
	c.id, err = c.store.Cluster(ctx)
	c.must(err)
	c.records = model.New(model.Options{})
	if c.trust == nil {
		secret := bytes.Repeat([]byte("secret"), 8)
		c.trust = func(id tiers.NodeID) *kafka.Trust { return &kafka.Trust{Cluster: c.id, Node: id, Secret: secret} }
	}
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// Start starts a node on the disk that it had.
func (c *Cluster) Start(id tiers.NodeID) *Node {
	c.t.Helper()
	n, err := c.run(id, c.machines[id])
	c.must(err)
	c.mu.Lock()
	c.nodes[id] = n
	c.mu.Unlock()
	c.spreadMembership(c.t.Context())
	return n
}

// spreadMembership makes every running node see which nodes are online.
func (c *Cluster) spreadMembership(ctx context.Context) {
	for id := range c.machines {
		if n := c.running(id); n != nil {
			_, err := n.Cluster().Read(ctx)
			c.must(err)
		}
	}
}

// Node returns a node that runs.
func (c *Cluster) Node(id tiers.NodeID) *Node {
	c.t.Helper()
	n := c.running(id)
	if n == nil {
		c.t.Fatalf("node %d does not run", id)
	}
	return n
}

func (c *Cluster) running(id tiers.NodeID) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

// end ends a node, if it runs.
func (c *Cluster) end(id tiers.NodeID, crashed bool) {
	c.mu.Lock()
	n := c.nodes[id]
	delete(c.nodes, id)
	c.mu.Unlock()
	if n == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.t.Context()), patience)
	defer cancel()
	n.net.resume()
	if err := n.process.Stop(ctx); err != nil && !crashed {
		c.t.Errorf("node %d: %v", id, err)
	}
	c.spreadMembership(ctx)
}

// Stop ends a node in order.
func (c *Cluster) Stop(id tiers.NodeID) { c.end(id, false) }

// Crash kills a node's process: its disk has what it had written, synced or not. Only
// disks in memory can tell what that is.
func (c *Cluster) Crash(id tiers.NodeID) { c.crash(id, (*mem.FS).KillCopy) }

// PowerLoss is Crash with a disk that has only what was synced.
func (c *Cluster) PowerLoss(id tiers.NodeID) { c.crash(id, (*mem.FS).SyncedCopy) }

func (c *Cluster) crash(id tiers.NodeID, left func(*mem.FS) *mem.FS) {
	c.t.Helper()
	m := c.machines[id]
	fs, ok := m.fs.(*mem.FS)
	if !ok {
		c.t.Fatal("a crash needs disks in memory: leave Options.Dir out")
	}
	n := c.Node(id)
	n.net.cut()
	n.Fence(tiers.E(tiers.Closed, "crash", "", "by the test"))
	m.fs = left(fs)
	c.end(id, true)
}

// Wipe gives a node that does not run an empty disk.
func (c *Cluster) Wipe(id tiers.NodeID) {
	c.t.Helper()
	m := c.machines[id]
	c.must(m.fs.RemoveAll(m.dir))
}

// Pause has a node hang: its connections stay open, nothing moves on them, and it
// learns nothing of the others. Resume has it go on as if nothing had happened.
func (c *Cluster) Pause(id tiers.NodeID) { c.Node(id).net.pause() }

// Resume ends a Pause.
func (c *Cluster) Resume(id tiers.NodeID) { c.Node(id).net.resume() }

// CreateTopic makes a topic that all nodes have, three of them at most, and know of;
// partition i is led by node 1+i.
func (c *Cluster) CreateTopic(name string, partitions int32, settings map[string]string) control.Topic {
	c.t.Helper()
	configs := map[string]*string{}
	for k, v := range settings {
		configs[k] = &v
	}
	online, assignment := slices.Sorted(maps.Keys(c.nodes)), map[int32][]tiers.NodeID{}
	for i := range partitions {
		for k := range min(3, len(online)) {
			assignment[i] = append(assignment[i], online[(int(i)+k)%len(online)])
		}
	}
	t, err := c.anyNode().CreateTopic(c.t.Context(), broker.CreateTopic{Name: name, Assignment: assignment, Partitions: -1, Replication: -1, Configs: configs})
	c.must(err)
	for id := range c.machines {
		if n := c.running(id); n != nil {
			c.must(n.Refresh(c.t.Context()))
		}
	}
	for i := range partitions {
		c.Leader(name, i)
	}
	return t
}

func (c *Cluster) anyNode() *Node {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		return c.nodes[id]
	}
	c.t.Fatal("no node runs")
	return nil
}

// Row is what the control plane says of a partition.
func (c *Cluster) Row(topic string, index int32) (tiers.PartitionID, control.Partition) {
	c.t.Helper()
	ts, err := c.store.Topics(c.t.Context())
	c.must(err)
	i := slices.IndexFunc(ts, func(t control.Topic) bool { return t.Name == topic })
	if i < 0 {
		c.t.Fatalf("there is no topic %q", topic)
	}
	return tiers.PartitionID{Topic: ts[i].ID, Index: index}, ts[i].Partitions[index]
}

// Elect makes a node the leader of a partition, as soon as it is in sync, and returns
// when that is decided: the nodes learn of it by and by. Nobody waits for nodes that do
// not run from then on.
func (c *Cluster) Elect(topic string, index int32, leader tiers.NodeID) {
	c.t.Helper()
	c.await("a replica that is in sync", func() bool {
		_, row := c.Row(topic, index)
		return slices.Contains(row.InSync, leader) && c.elect(topic, index, leader, false) == nil
	})
}

// ElectUnclean makes a node the leader whatever it has: the rest is lost.
func (c *Cluster) ElectUnclean(topic string, index int32, leader tiers.NodeID) {
	c.t.Helper()
	c.must(c.elect(topic, index, leader, true))
}

func (c *Cluster) elect(topic string, index int32, leader tiers.NodeID, unclean bool) error {
	id, _ := c.Row(topic, index)
	e := control.Election{Partition: id, Leader: leader, Unclean: unclean}
	for other := range c.machines {
		if c.running(other) == nil {
			e.Without = append(e.Without, other)
		}
	}
	_, err := c.store.Elect(c.t.Context(), c.machines[leader].last, e)
	return err
}

// Leader waits until a partition has a leader that serves, and returns it.
func (c *Cluster) Leader(topic string, index int32) (*Node, *partition.Owner) {
	c.t.Helper()
	var n *Node
	var o *partition.Owner
	c.await("a leader that serves", func() bool {
		_, row := c.Row(topic, index)
		if n = c.running(row.Leader); n == nil {
			return false
		}
		var err error
		o, err = n.Owner(topic, index)
		return err == nil && o.Identity().Epoch == row.Epoch && o.View().Err == nil
	})
	return n, o
}

// AwaitInSync waits until exactly these replicas are in sync.
func (c *Cluster) AwaitInSync(topic string, index int32, nodes ...tiers.NodeID) {
	c.t.Helper()
	c.await("the replicas in sync", func() bool {
		_, row := c.Row(topic, index)
		in := slices.Sorted(slices.Values(row.InSync))
		return slices.Equal(in, nodes)
	})
}

// await looks again and again until ok holds.
func (c *Cluster) await(what string, ok func() bool) {
	c.t.Helper()
	tick, over := time.NewTicker(2*time.Millisecond), time.After(patience)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-over:
			c.t.Fatalf("%s: not within %s\n%s", what, patience, c.Picture())
		}
	}
}

// Seeds are the addresses of the nodes, also of those that do not run.
func (c *Cluster) Seeds() []string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(c.machines)) {
		out = append(out, c.machines[id].address)
	}
	return out
}

// Client is a Kafka client that learns of new leaders as fast as it can.
func (c *Cluster) Client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.Seeds()...), kgo.MetadataMinAge(10 * time.Millisecond), kgo.MetadataMaxAge(time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.AlwaysRetryEOF(), // a node that stops closes connections that it has not answered on yet
	}, opts...)...)
	c.must(err)
	c.t.Cleanup(client.Close)
	return client
}
