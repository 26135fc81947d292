package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/testenv/internal/memnet"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

const (
	lease      = 3 * time.Second
	replicaLag = 4 * time.Second
	// busyCleanerRate makes the passes of the workload's topics queue up, and take seconds each.
	busyCleanerRate = 128 << 10
)

// machine is a host with a disk and a service manager, which starts the node whenever it is not
// running and no fault holds it down.
type machine struct {
	w    *world
	id   int32
	name string
	dice *dice // for the latency and the faults of its services

	mu      sync.Mutex
	disk    *mem.FS
	holds   int
	process *process // nil: not running
	command *process // the last one of newCommand

	release func() // ends the hold of stopNodes or crashNodes; only the scenario's goroutine uses it

	refusal atomic.Pointer[error] // why a start last failed

	pauses atomic.Int32
	onDisk atomic.Pointer[func()] // called after each change of the disk, before the node learns of it

	// These two take effect only with tapFetches.
	muted     atomic.Bool                            // holds its replica fetches and their responses
	onFetched atomic.Pointer[func([]replica.Answer)] // called before its replicas get a response

	noOverlap bool // as in release 0.6.0, no unsynced records and no amendments; also needs tapFetches
}

// process is one start of a node. Its goroutines outlive a kill for a moment, but they can no
// longer reach the network, the database, the bucket or the machine's disk.
type process struct {
	*machine
	life      context.Context
	kill      context.CancelFunc
	host      *memnet.Host
	terminate context.CancelFunc // requests a clean stop

	node atomic.Pointer[gateway.Node] // nil until it has started
}

func newMachine(w *world, id int32) *machine {
	return &machine{w: w, id: id, name: fmt.Sprint("node-", id), dice: w.newDice(), disk: mem.New()}
}

// rack puts the last two nodes together, so that fetches are relayed both within and between racks.
func (m *machine) rack() string { return fmt.Sprint("rack-", min(m.id, nodes-1)) }

func (m *machine) kafkaAddress() string { return fmt.Sprintf("127.0.0.1:%d", 9090+m.id) }
func (m *machine) adminAddress() string { return fmt.Sprintf("127.0.0.1:%d", 8090+m.id) }

// config shortens the intervals, so that every background activity runs during each episode.
func (m *machine) config() gateway.Config {
	c := gateway.DefaultConfig()
	c.NodeID, c.DataDir, c.Control = m.id, "/data", "postgres://replaced-by-the-simulation"
	c.NodeRack = m.rack()
	c.Kafka.Listen, c.Admin.Listen = m.kafkaAddress(), m.adminAddress()
	c.Cluster.Listen = fmt.Sprintf("127.0.0.1:%d", 7090+m.id)
	c.Cluster.Lease, c.Cluster.ReplicaLag, c.Cluster.BalanceDelay = lease, replicaLag, 5*time.Second
	c.SnapshotInterval, c.RetentionCheck, c.DrainTimeout = 20*time.Second, 3*time.Second, 10*time.Second
	c.Cleaner.CheckInterval, c.Cleaner.MapBytes = 3*time.Second, 64<<10
	c.Topics.AutoCreate = false
	if m.w.single() {
		c.Control, c.NodeRack = "", ""
	}
	if m.w.busy {
		c.CopyWorkers, c.Cleaner.BytesPerSecond = 2, busyCleanerRate
	}
	if m.w.tune != nil {
		m.w.tune(&c)
	}
	return c
}

func (m *machine) logger(to io.Writer) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name: m.name, Output: to, TimeFormat: logTime, TimeFn: func() time.Time { return time.Now().UTC() },
	})
}

// supervise starts the node if it should be running.
func (m *machine) supervise() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holds == 0 && m.process == nil {
		p, disk := m.newProcess(), m.disk
		m.process = p
		var running context.Context
		running, p.terminate = context.WithCancel(p.life)
		m.w.tasks.Go(func() { p.run(running, disk) })
	}
}

func (m *machine) newProcess() *process {
	p := &process{machine: m, host: m.w.net.Host(m.name)}
	p.life, p.kill = context.WithCancel(m.w.ctx)
	return p
}

// newCommand returns a process that works on the disk while the node is down. A crash kills it.
func (m *machine) newCommand() (*process, *mem.FS) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.command = m.newProcess()
	return m.command, m.disk
}

// run serves until ctx ends.
func (p *process) run(ctx context.Context, disk *mem.FS) {
	defer p.exit()
	disk.OnOp(func(fsys.Op) {
		if f := p.onDisk.Load(); f != nil && p.life.Err() == nil {
			(*f)()
		}
	})
	deps := gateway.Deps{
		FS: disk, Bucket: bucketClient{p.w.bucket, p}, Bind: p.host.Listen, Dial: p.host.Dial, Log: p.logger(p),
	}
	if *syncDelay > 0 {
		deps.FS = slowDisk{disk, p.machine, *syncDelay}
	}
	if !p.w.single() {
		deps.Store = p.w.connectToDatabase(p)
	}
	if p.w.intercept != nil {
		p.w.intercept(p.machine, &deps)
	}
	node, err := gateway.Start(ctx, p.config(), deps)
	if err != nil && p.w.startsReadOnly {
		node, err = gateway.StartReadOnly(ctx, p.config(), deps, err)
	}
	if err != nil {
		p.w.note("%s did not start: %v", p.name, err) // a violation only if the cluster does not recover
		if p.life.Err() == nil {
			p.refusal.Store(&err)
		}
		return
	}
	p.node.Store(node)
	select {
	case <-ctx.Done():
	case err := <-node.LeaseLost():
		if p.life.Err() == nil && !errors.Is(err, gateway.ErrStartAgain) {
			p.w.fail("%s exited: %w", p.name, err)
		}
	}
	_ = node.Stop(p.life) // the log has the error, which faults can cause
}

// Write passes on the log of a live process.
func (p *process) Write(line []byte) (int, error) {
	if p.life.Err() == nil {
		return p.w.log.Write(line)
	}
	return len(line), nil
}

func (p *process) exit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.process == p {
		p.crashLocked((*mem.FS).KillCopy)
	}
}

func (m *machine) currentDisk() *mem.FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.disk
}

// crash kills the process, if there is one, and replaces the disk with what is left of it.
func (m *machine) crash(left func(*mem.FS) *mem.FS) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashLocked(left)
}

func (m *machine) crashLocked(left func(*mem.FS) *mem.FS) {
	if p := m.process; p != nil {
		p.host.Close() // before the copy, so that nothing is acknowledged that the copy lacks
		p.kill()
	}
	if m.command != nil {
		m.command.kill()
	}
	m.process, m.command, m.disk = nil, nil, left(m.disk)
}

// stop sends SIGTERM and waits for the process to end.
func (m *machine) stop() {
	m.mu.Lock()
	p := m.process
	m.mu.Unlock()
	if p != nil {
		p.terminate()
		<-p.life.Done()
	}
}

// hold keeps the service manager from starting the node until release is called.
func (m *machine) hold() (release func()) {
	add := func(n int) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.holds += n
	}
	add(1)
	return func() { add(-1) }
}

// amidWrites calls f between two of the node's next disk operations, or after a second without
// enough of them. Disk operations take no simulated time, so no timer can fire between them.
func (m *machine) amidWrites(f func()) {
	var left atomic.Int64
	left.Store(1 + m.w.dice.below(40))
	done := make(chan struct{})
	once := sync.OnceFunc(func() { f(); close(done) })
	hook := func() {
		if left.Add(-1) == 0 {
			m.w.saw("crash between disk operations")
			once()
		}
	}
	m.onDisk.Store(&hook)
	defer m.onDisk.CompareAndSwap(&hook, nil)
	select {
	case <-done:
	case <-time.After(time.Second):
		once()
	}
}
