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

// waitTimeout limits every wait for a condition.
const waitTimeout = 30 * time.Second

// Options configures Start. The zero value selects three nodes with in-memory disks.
type Options struct {
	Nodes    int               // 0: 3
	Dir      string            // parent of the data directories; "": in-memory disks
	Store    control.Store     // nil: in memory; else the caller's
	Bucket   remote.Bucket     // nil: in memory
	Settings map[string]string // topic defaults
	Lag      time.Duration     // maximum lag of an in-sync replica; 0: 500 ms
	Log      hclog.Logger      // nil: nothing is logged
	// Trust returns a node's peer credentials. Nil selects a shared secret.
	Trust func(tiers.NodeID) *kafka.Trust
	// Between, if set, intercepts a follower's requests to delay, repeat or drop them.
	Between func(from, to tiers.NodeID, l replica.Leader) replica.Leader
}

// Cluster is a set of nodes with their shared stores. Only the test's goroutine may use it.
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
	nodes    map[tiers.NodeID]*Node // running nodes
}

// Start starts a cluster with node IDs from 1, and stops it when the test ends.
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

// share creates the shared stores.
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

// Start starts a node on its existing disk.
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

// Node returns a running node.
func (c *Cluster) Node(id tiers.NodeID) *Node {
	c.t.Helper()
	n := c.running(id)
	if n == nil {
		c.t.Fatalf("node %d is not running", id)
	}
	return n
}

func (c *Cluster) running(id tiers.NodeID) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

// end stops a node if it is running.
func (c *Cluster) end(id tiers.NodeID, crashed bool) {
	c.mu.Lock()
	n := c.nodes[id]
	delete(c.nodes, id)
	c.mu.Unlock()
	if n == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.t.Context()), waitTimeout)
	defer cancel()
	n.net.resume()
	if err := n.process.Stop(ctx); err != nil && !crashed {
		c.t.Errorf("node %d: %v", id, err)
	}
	c.spreadMembership(ctx)
}

// Stop shuts a node down gracefully.
func (c *Cluster) Stop(id tiers.NodeID) { c.end(id, false) }

// Crash simulates a killed process, which keeps unsynced writes. It requires in-memory disks.
func (c *Cluster) Crash(id tiers.NodeID) { c.crash(id, (*mem.FS).KillCopy) }

// PowerLoss is like Crash but discards unsynced writes.
func (c *Cluster) PowerLoss(id tiers.NodeID) { c.crash(id, (*mem.FS).SyncedCopy) }

func (c *Cluster) crash(id tiers.NodeID, left func(*mem.FS) *mem.FS) {
	c.t.Helper()
	m := c.machines[id]
	fs, ok := m.fs.(*mem.FS)
	if !ok {
		c.t.Fatal("a crash requires in-memory disks: leave Options.Dir empty")
	}
	n := c.Node(id)
	n.net.cut()
	n.Fence(tiers.E(tiers.Closed, "crash", "", "by the test"))
	m.fs = left(fs)
	c.end(id, true)
}

// Wipe gives a stopped node an empty disk.
func (c *Cluster) Wipe(id tiers.NodeID) {
	c.t.Helper()
	m := c.machines[id]
	c.must(m.fs.RemoveAll(m.dir))
}

// Pause freezes a node until Resume. Its connections stay open but carry no data, and it
// receives no metadata changes.
func (c *Cluster) Pause(id tiers.NodeID) { c.Node(id).net.pause() }

// Resume ends a Pause.
func (c *Cluster) Resume(id tiers.NodeID) { c.Node(id).net.resume() }

// CreateTopic creates a topic with up to three replicas and waits until all nodes have its
// metadata. Node 1+i leads partition i.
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
	c.t.Fatal("no node is running")
	return nil
}

// Row returns a partition's row in the control database.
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

// Elect waits until a node is in sync and commits it as the partition's leader. Stopped nodes
// leave the in-sync replicas. Nodes apply the change asynchronously.
func (c *Cluster) Elect(topic string, index int32, leader tiers.NodeID) {
	c.t.Helper()
	c.await("a replica that is in sync", func() bool {
		_, row := c.Row(topic, index)
		return slices.Contains(row.InSync, leader) && c.elect(topic, index, leader, false) == nil
	})
}

// ElectUnclean elects a node even if it is out of sync. Records that it lacks are lost.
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

// await polls until ok returns true.
func (c *Cluster) await(what string, ok func() bool) {
	c.t.Helper()
	tick, over := time.NewTicker(2*time.Millisecond), time.After(waitTimeout)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-over:
			c.t.Fatalf("%s: not within %s\n%s", what, waitTimeout, c.Picture())
		}
	}
}

// Seeds returns the addresses of all nodes, including stopped ones.
func (c *Cluster) Seeds() []string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(c.machines)) {
		out = append(out, c.machines[id].address)
	}
	return out
}

// Client returns a Kafka client that refreshes its metadata quickly.
func (c *Cluster) Client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.Seeds()...), kgo.MetadataMinAge(10 * time.Millisecond), kgo.MetadataMaxAge(time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.AlwaysRetryEOF(), // a stopping node may close a connection before its first response
	}, opts...)...)
	c.must(err)
	c.t.Cleanup(client.Close)
	return client
}
