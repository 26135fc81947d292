package replica

import (
	"context"
	"fmt"
	"maps"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// cluster is nodes in one process that share a control database and a bucket.
type cluster struct {
	t       *testing.T
	store   control.Store
	bucket  *memory.Bucket
	journal *control.Journal
	claim   *control.Claim

	mu    sync.Mutex
	nodes map[tiers.NodeID]*node
}

// node is one start of a node.
type node struct {
	*broker.Broker
	id       tiers.NodeID
	session  control.Session
	fs       *mem.FS
	disk     *local.Disk
	cache    *remote.Cache
	replicas *Replicas
}

func newCluster(t *testing.T, nodes int) *cluster {
	t.Helper()
	c := &cluster{t: t, store: model.New(model.Options{}), bucket: memory.New(), nodes: map[tiers.NodeID]*node{}}
	id, err := c.store.Cluster(t.Context())
	c.must(err)
	c.claim, err = control.AcquireClaim(t.Context(), c.bucket, control.ClaimOptions{Cluster: id, Node: 1, Instance: uuid.NewString(), Now: time.Now})
	c.must(err)
	c.journal = control.NewJournal(c.bucket, c.store, c.claim, hclog.NewNullLogger())
	c.must(c.journal.Snapshot(t.Context()))
	for n := range tiers.NodeID(nodes) { // all are known before the first topic is made
		s, err := c.store.OpenSession(t.Context(), n+1)
		c.must(err)
		c.must(c.store.Announce(t.Context(), s, control.NodeInfo{Kafka: "here:1"}))
	}
	for n := range tiers.NodeID(nodes) {
		c.start(n+1, mem.New())
	}
	t.Cleanup(func() {
		for n := range tiers.NodeID(nodes) {
			c.stop(n + 1)
		}
	})
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) start(id tiers.NodeID, fs *mem.FS) {
	c.t.Helper()
	n := &node{id: id, fs: fs, cache: remote.NewCache(c.bucket, remote.CacheOptions{})}
	var err error
	n.disk, err = local.OpenDisk(fs, "/data", hclog.NewNullLogger())
	c.must(err)
	n.session, err = c.store.OpenSession(c.t.Context(), id)
	c.must(err)
	n.Broker, err = broker.Open(c.t.Context(), broker.Options{
		Node: broker.Node{ID: id, Cluster: "c"}, Session: n.session, Store: c.store, FS: fs, DataDir: "/data", Disk: n.disk,
		Scheduler: partition.NewPool(2), Journal: c.journal, Claim: c.claim, Cache: n.cache,
		Peers: true, Guest: id != 1, WatchEvery: 5 * time.Millisecond, ReplicaLag: 200 * time.Millisecond,
		Defaults: map[string]string{"segment.bytes": "4096", "local.retention.bytes": "4096"},
	})
	c.must(err)
	n.replicas = New(Options{
		Broker: n.Broker, Wait: 20 * time.Millisecond,
		Dial: func(_ context.Context, to control.NodeInfo) (Leader, error) { return direct{c, n, to.ID}, nil },
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[id] = n
}

// stop ends a node; what its disk holds is returned.
func (c *cluster) stop(id tiers.NodeID) *mem.FS {
	c.mu.Lock()
	n := c.nodes[id]
	delete(c.nodes, id)
	c.mu.Unlock()
	if n == nil {
		return nil
	}
	killed := n.fs.KillCopy()
	n.replicas.Close()
	if err := n.Close(context.WithoutCancel(c.t.Context())); err != nil {
		c.t.Log(err)
	}
	n.cache.Close()
	if err := n.disk.Close(); err != nil {
		c.t.Log(err)
	}
	return killed
}

// direct is a leader of the same process.
type direct struct {
	c    *cluster
	from *node
	to   tiers.NodeID
}

func (d direct) Fetch(ctx context.Context, fs []Fetch, wait time.Duration) ([]Answer, error) {
	d.c.mu.Lock()
	to := d.c.nodes[d.to]
	d.c.mu.Unlock()
	if to == nil {
		return nil, tiers.E(tiers.TimedOut, "fetch", "", "node %d is down", d.to)
	}
	return Serve(ctx, to.Broker, Request{
		From: partition.Member{Node: d.from.id, Epoch: d.from.session.Epoch}, Fetches: fs, MaxBytes: 1 << 20, Wait: wait,
	}), nil
}

func (direct) Close() error { return nil }

// leader is the node that leads a partition of r, as its own catalog has it.
func (c *cluster) leader() (*node, *partition.Owner) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		if o, err := n.Owner("r", 0); err == nil && o.Identity().Leads() && o.View().Err == nil {
			return n, o
		}
	}
	return nil, nil
}

// write appends one record with acks=all wherever the leader is, until it is taken.
func (c *cluster) write(value string) tiers.Offset {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	var last error
	for ctx.Err() == nil {
		b, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Timestamp: 1, Value: []byte(value)}})
		c.must(err)
		if _, o := c.leader(); o != nil {
			try, cancel := context.WithTimeout(ctx, time.Second)
			res, err := o.Append(try, partition.AppendRequest{Batch: b, All: true})
			cancel()
			if err == nil {
				return res.Base
			}
			last = err
		}
		time.Sleep(time.Millisecond)
	}
	c.t.Fatalf("%q was not taken: %v", value, last)
	return 0
}

// values reads the partition at its leader, whatever tier has it.
func (c *cluster) values() map[tiers.Offset]string {
	c.t.Helper()
	_, o := c.leader()
	out := map[tiers.Offset]string{}
	for from := o.View().LogStart; from < o.View().HighWatermark; {
		res, err := o.Read(c.t.Context(), partition.ReadRequest{From: from, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1 << 20, MinOne: true})
		c.must(err)
		for one := range batch.Split(res.Records) {
			c.must(batch.NewDecoder(0).Records(one.Bytes, func(r batch.Record) bool {
				out[r.Offset] = string(r.Value)
				return true
			}))
			from = one.Header.Next()
		}
	}
	return out
}

// eventually yields to background work until ok holds.
func (c *cluster) eventually(what string, ok func() bool) {
	c.t.Helper()
	await.True(c.t, what, ok)
}

// inSync is who is in sync of r-0.
func (c *cluster) inSync() string {
	c.t.Helper()
	ts, err := c.store.Topics(c.t.Context())
	c.must(err)
	return fmt.Sprint(ts[0].Partitions[0].InSync)
}

// TestFailover: leaders crash and return, with or without their disks. No acknowledged record is
// lost, and the old leader's tail is truncated.
func TestFailover(t *testing.T) {
	c := newCluster(t, 3)
	first := c.nodes[1]
	topic, err := first.CreateTopic(t.Context(), broker.CreateTopic{Name: "r", Partitions: 1, Replication: 3, Configs: map[string]*string{"min.insync.replicas": new("2")}})
	c.must(err)
	part := tiers.PartitionID{Topic: topic.ID}
	want := map[tiers.Offset]string{}
	for round := range 6 {
		for i := range 40 {
			v := fmt.Sprintf("record %d of round %d, with some bytes that fill segments ...................", i, round)
			at := c.write(v)
			if had, twice := want[at]; twice {
				t.Fatalf("offset %d was given to %q and to %q", at, had, v)
			}
			want[at] = v
		}
		old, _ := c.leader()
		fs := c.stop(old.id)
		var next *node
		for _, n := range c.nodes {
			next = n
		}
		c.eventually("a replica is in sync that can lead", func() bool {
			_, err := c.store.Elect(t.Context(), next.session, control.Election{Partition: part, Leader: next.id})
			return err == nil
		})
		if round%3 == 2 {
			c.eventually("the dead node leaves the replicas in sync", func() bool { return len(c.inSync()) == len("[1 2]") })
			fs = mem.New()
		}
		c.eventually("the next one leads", func() bool { n, _ := c.leader(); return n != nil && n.id == next.id })
		want[c.write("between")] = "between"
		c.start(old.id, fs)
		c.eventually("all are in sync", func() bool { return len(c.inSync()) == len("[1 2 3]") })
	}
	if got := c.values(); !maps.Equal(got, want) {
		t.Errorf("there are %d records, %d were acknowledged", len(got), len(want))
	}
	for id, n := range c.nodes {
		if _, err := n.fs.Stat(path.Join("/data", part.Topic.Hex()+"-0")); err != nil {
			t.Errorf("node %d has no directory of the partition: %v", id, err)
		}
	}
}

// TestProducersCountAsBytes: producer state counts toward the response size, because many replicas
// with large states may start at once. At least one state is sent.
func TestProducersCountAsBytes(t *testing.T) {
	c := newCluster(t, 2)
	topic, err := c.nodes[1].CreateTopic(t.Context(), broker.CreateTopic{Name: "r", Partitions: 4, Replication: 2})
	c.must(err)
	r := Request{From: partition.Member{Node: 2}, MaxBytes: 100}
	for i := range int32(4) {
		if o, err := c.nodes[1].Owner("r", i); err == nil && o.Identity().Leads() {
			r.Fetches = append(r.Fetches, Fetch{Partition: tiers.PartitionID{Topic: topic.ID, Index: i}, At: partition.Position{Epoch: o.Identity().Epoch, Next: tiers.NoOffset, FetchedEpoch: tiers.NoEpoch}})
			for id := range int64(3) {
				b, err := batch.Builder{ProducerID: id}.Build([]batch.Record{{Timestamp: 1}})
				c.must(err)
				_, err = o.Append(t.Context(), partition.AppendRequest{Batch: b, All: true})
				c.must(err)
			}
			_, err := o.DeleteRecords(t.Context(), 3)
			c.must(err)
		}
	}
	as := Serve(t.Context(), c.nodes[1].Broker, r)
	if len(as) < 2 || as[0].Beyond == nil || len(as[0].Beyond.Producers) < 100 {
		t.Fatalf("%+v", as)
	}
	for _, a := range as[1:] {
		if a.Beyond != nil || a.Err != nil {
			t.Errorf("%+v", a)
		}
	}
}
