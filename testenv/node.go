package testenv

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// DataDir is the data directory of a Node in its file system.
const DataDir = "/data"

// Node is a whole node in this process. Its disk and its bucket are in memory and
// outlive it.
type Node struct {
	*gateway.Node
	t testing.TB

	FS        *mem.FS
	Bucket    *memory.Bucket
	Scheduler *Scheduler
	Config    gateway.Config
	now       func() time.Time
	stopped   bool
}

// Config returns the configuration of a Node: free loopback ports and an in-memory bucket.
func Config() gateway.Config {
	c := gateway.DefaultConfig()
	c.DataDir, c.Bucket = DataDir, "memory:"
	c.Kafka.Listen, c.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
	return c
}

// Start starts a node on an empty disk and an empty bucket. The node stops when the test ends.
func Start(t testing.TB) *Node {
	t.Helper()
	n, err := Open(t, Config(), mem.New(), memory.New())
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Open starts a node on a disk and a bucket and returns any startup error.
func Open(t testing.TB, c gateway.Config, fs *mem.FS, b *memory.Bucket) (*Node, error) {
	t.Helper()
	return OpenAt(t, c, fs, b, time.Now)
}

// OpenAt is Open with a clock, which the node, its disk and its bucket keep through
// Reopen and Rebuild.
func OpenAt(t testing.TB, c gateway.Config, fs *mem.FS, b *memory.Bucket, now func() time.Time) (*Node, error) {
	t.Helper()
	return openThrough(t, c, fs, fs, b, now)
}

// OpenFaulty is Open with a disk whose operations can be made to fail, until the node is restarted.
func OpenFaulty(t testing.TB, c gateway.Config, fs *mem.FS, b *memory.Bucket) (*Node, *fsys.Faulty, error) {
	t.Helper()
	faulty := fsys.NewFaulty(fs)
	n, err := openThrough(t, c, faulty, fs, b, time.Now)
	return n, faulty, err
}

func openThrough(
	t testing.TB, c gateway.Config, files fsys.FS, fs *mem.FS, b *memory.Bucket, now func() time.Time,
) (*Node, error) {
	t.Helper()
	fs.SetClock(now)
	b.SetClock(now)
	n := &Node{t: t, FS: fs, Bucket: b, Scheduler: NewScheduler(), Config: c, now: now}
	node, err := gateway.Start(t.Context(), c, gateway.Deps{FS: files, Bucket: b, Scheduler: n.Scheduler, Log: hclog.NewNullLogger(), Now: now})
	if err != nil {
		return nil, err
	}
	n.Node = node
	running := n
	t.Cleanup(func() {
		running.end()
		running = nil // package testing keeps the cleanups of finished tests, which would keep every disk in memory
	})
	return n, nil
}

// end stops the node unless it is already stopped.
func (n *Node) end() {
	if n.stopped {
		return
	}
	n.stopped = true
	n.Scheduler.OpenAll()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	_ = n.Node.Stop(ctx) // a test may have broken its disk or its bucket
}

// Shutdown stops the node gracefully, as SIGTERM does.
func (n *Node) Shutdown() {
	n.t.Helper()
	n.stopped = true
	n.Scheduler.OpenAll()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if err := n.Node.Stop(ctx); err != nil {
		n.t.Fatal(err)
	}
}

// PowerCut returns copies of the disk and bucket as a power loss would leave them now. The node
// keeps running on the originals.
func (n *Node) PowerCut(seed uint64) (disk *mem.FS, bucket *memory.Bucket) {
	bucket = n.Bucket.CloneAnd(func() { disk = n.FS.CrashCopy(seed) })
	return disk, bucket
}

// Reopen simulates a power failure and starts a node on the surviving data.
func (n *Node) Reopen(seed uint64) *Node {
	n.t.Helper()
	disk, bucket := n.PowerCut(seed)
	n.end()
	return n.startOn(disk, bucket)
}

// startOn starts a new node on the given disk and bucket.
func (n *Node) startOn(disk *mem.FS, bucket *memory.Bucket) *Node {
	n.t.Helper()
	next, err := OpenAt(n.t, n.Config, disk, bucket, n.now)
	if err != nil {
		n.t.Fatal(err)
	}
	return next
}

// Restart stops the node gracefully and starts it again.
func (n *Node) Restart() *Node {
	n.t.Helper()
	n.Shutdown()
	return n.startOn(n.FS, n.Bucket)
}

// Kill simulates a process crash and restarts on all written data, synced or not.
func (n *Node) Kill() *Node {
	n.t.Helper()
	var disk *mem.FS
	bucket := n.Bucket.CloneAnd(func() { disk = n.FS.KillCopy() })
	n.end()
	return n.startOn(disk, bucket)
}

// Rebuild restores the node's cluster from the bucket onto an empty disk and starts it.
func (n *Node) Rebuild() *Node {
	n.t.Helper()
	bucket := n.Bucket.Clone()
	n.end()
	disk := mem.New()
	disk.SetClock(n.now)
	if _, err := gateway.Rebuild(n.t.Context(), n.Config, gateway.RebuildDeps{FS: disk, Bucket: bucket, Log: hclog.NewNullLogger(), Now: n.now}); err != nil {
		n.t.Fatal(err)
	}
	return n.startOn(disk, bucket)
}

// Admin returns a client for the node's admin API.
func (n *Node) Admin() *client.Client { return client.New(n.AdminAddr(), nil) }

// CreateTopic creates a topic with the given settings.
func (n *Node) CreateTopic(name string, partitions int32, settings map[string]string) {
	n.t.Helper()
	if _, err := n.Admin().CreateTopic(n.t.Context(), client.NewTopic{Name: name, Partitions: &partitions, Configs: settings}); err != nil {
		n.t.Fatal(err)
	}
}

// Context returns a context with the timeout for operations that must succeed.
func (n *Node) Context() (context.Context, context.CancelFunc) {
	return context.WithTimeout(n.t.Context(), waitTimeout)
}
