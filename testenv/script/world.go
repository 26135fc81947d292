package script

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/memnet"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// World is a scene's environment: a node, a bucket, a network and a fake clock. It belongs to the
// goroutine that runs the scene's steps in order.
type World struct {
	t       *testing.T
	machine *machine
	tasks   []*task // named steps that are still blocked
	holds   []*hold
	fails   []*hold // points with an injected failure
	ledger  *ledger
	log     *logBuffer
	passing time.Duration     // clock advance that the current step requested
	members map[string]member // by group
}

// machine is a node with its disk and the matching state of the bucket.
type machine struct {
	disk   *mem.FS
	files  *fsys.Faulty // disk, as the node sees it
	bucket *memory.Bucket
	jobs   *testenv.Scheduler
	node   *gateway.Node // nil: it is down

	host, clients *memnet.Host
}

func newMachine(disk *mem.FS, bucket *memory.Bucket) *machine {
	network := memnet.New(nil)
	return &machine{
		disk: disk, files: fsys.NewFaulty(disk), bucket: bucket, jobs: testenv.NewScheduler(),
		host: network.Host("node"), clients: network.Host("clients"),
	}
}

// newWorld returns a World with a running node, which stops when the test ends.
func newWorld(t *testing.T) *World {
	t.Helper()
	w := &World{t: t, machine: newMachine(mem.New(), memory.New()), ledger: newLedger(), log: &logBuffer{}, members: map[string]member{}}
	t.Cleanup(func() { w.end(w.machine) })
	if got := w.start(); got != "" {
		t.Fatalf("the first start: %s", got)
	}
	return w
}

func (w *World) start() string {
	m := w.machine
	if m.node != nil {
		w.ledger.wrong("the node is already running")
		return ""
	}
	log := hclog.New(&hclog.LoggerOptions{Output: w.log, Level: hclog.Info, TimeFormat: time.TimeOnly})
	c := testenv.Config()
	// Scenes remove records while an upload is held, and the trash would wait for that upload.
	c.Topics.Defaults = map[string]string{"strandline.undo.ms": "0"}
	n, err := gateway.Start(w.t.Context(), c,
		gateway.Deps{FS: m.files, Bucket: m.bucket, Scheduler: m.jobs, Log: log, Bind: m.host.Listen})
	if err != nil {
		return errorText(err)
	}
	m.node = n
	return ""
}

// stop shuts the node down gracefully, as SIGTERM does.
func (w *World) stop() string {
	m := w.machine
	if m.node == nil {
		w.ledger.wrong("the node is down")
		return ""
	}
	err := m.node.Stop(context.WithoutCancel(w.t.Context()))
	m.node = nil
	return errorText(err)
}

// crash kills the node. left returns the data that survives on disk, and the bucket is copied at
// the same moment. Requests in flight get no response.
func (w *World) crash(left func(*mem.FS) *mem.FS) string {
	old := w.machine
	if old.node == nil {
		w.ledger.wrong("the node is down")
		return ""
	}
	for _, h := range slices.Concat(w.holds, w.fails) {
		w.requireHit(h)
	}
	w.fails = nil
	var disk *mem.FS
	bucket := old.bucket.CloneAnd(func() { disk = left(old.disk) })
	old.clients.Close()
	for _, t := range w.tasks {
		t.lost = true
	}
	w.machine = newMachine(disk, bucket)
	w.end(old)
	return ""
}

// rebuild discards the disk and restores the cluster from the bucket.
func (w *World) rebuild() string {
	if w.machine.node != nil {
		w.crash(func(*mem.FS) *mem.FS { return mem.New() })
	}
	m := w.machine
	_, err := gateway.Rebuild(w.t.Context(), testenv.Config(), gateway.RebuildDeps{FS: m.files, Bucket: m.bucket, Log: hclog.NewNullLogger(), Now: time.Now})
	return errorText(err)
}

// end stops a node whose disk and bucket are no longer needed.
func (w *World) end(m *machine) {
	for _, h := range w.holds {
		h.release()
	}
	w.holds = nil
	m.jobs.OpenAll()
	m.files.Clear()
	m.bucket.Clear()
	if m.node != nil {
		_ = m.node.Stop(context.WithoutCancel(w.t.Context())) // its disk may have been broken on purpose
		m.node = nil
	}
}

// logBuffer collects the node's log, which is printed if the scene fails.
type logBuffer struct {
	mu  sync.Mutex
	out bytes.Buffer
}

func (j *logBuffer) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.out.Write(p)
}

func (j *logBuffer) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.TrimSpace(j.out.String())
}
