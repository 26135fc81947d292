package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/internal/memnet"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// Hosts of the network, besides the nodes.
const (
	clientHost   = "clients"
	databaseHost = "database"
	bucketHost   = "bucket"
)

const nodes = 3

// deployment is a number of nodes, with the topics and the faults that apply to it.
type deployment struct {
	name   string // of its variable
	size   int32
	topics []*topic
	faults []*fault
}

var cluster = &deployment{name: "cluster", size: nodes, topics: topics, faults: faults}

func (d *deployment) fault(name string) *fault {
	i := slices.IndexFunc(d.faults, func(f *fault) bool { return f.name == name })
	if i < 0 {
		panic(fmt.Sprintf("%s has no fault %q", d.name, name))
	}
	return d.faults[i]
}

func (d *deployment) topic(name string) *topic {
	return d.topics[slices.IndexFunc(d.topics, func(t *topic) bool { return t.name == name })]
}

// world is one run of the simulation. It is safe for concurrent use.
type world struct {
	ctx    context.Context // ends with the run, or at the first violation
	cancel context.CancelCauseFunc
	tasks  sync.WaitGroup
	began  time.Time
	seed   uint64
	dice   *dice         // for faults and operators; the network, the nodes and the clients have their own
	stream atomic.Uint64 // the last one that a generator has taken
	tally  *tally
	log    *logBuffer

	net      *memnet.Network
	clients  *memnet.Host
	bucket   *memory.Bucket
	database atomic.Pointer[model.Store] // replaced by a rebuild

	restoration atomic.Pointer[restoration] // the last one, or nil
	own         ownDatabase                 // takes its place on a single node
	machines    []*machine
	busy        bool                  // the nodes have a backlog of cleaner passes and uploads, and a distant database
	upgraded    bool                  // the cluster began at format level 1
	tune        func(*gateway.Config) // may be nil

	startsReadOnly bool // a single node does so on a full bucket, as in serve

	intercept func(*machine, *gateway.Deps) // wraps the dependencies of each process; may be nil

	// The number of active faults of each kind.
	bucketRefuses, bucketFlaky, bucketSlow, databaseSlow atomic.Int32
	changesRefused                                       atomic.Bool // the bucket refuses only metadata changes and snapshots

	agedBefore atomic.Int64 // listings add two days to the age of the segments from before this Unix time

	partitions []*partition
	group      *group

	transactions *txnLedger // nil if the run has none
}

func newWorld(ctx context.Context, seed uint64) *world { return cluster.newWorld(ctx, seed) }

func (d *deployment) newWorld(ctx context.Context, seed uint64) *world {
	w := &world{began: time.Now(), seed: seed, tally: &tally{}, log: &logBuffer{}, bucket: memory.New()}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.dice = w.newDice()
	latency := w.newDice()
	w.net = memnet.New(func() time.Duration { return latency.between(100*time.Microsecond, 2*time.Millisecond) })
	w.clients = w.net.Host(clientHost)
	w.database.Store(model.New(model.Options{}))
	if w.upgraded = seed%5 == 4 && d.size > 1; w.upgraded { // a cluster with a past stays at format level 1
		id, _ := w.database.Load().Cluster(ctx)
		if err := w.database.Load().Load(ctx, control.State{Cluster: id, Rev: 1}); err != nil {
			panic(err)
		}
	}
	for id := range d.size {
		w.machines = append(w.machines, newMachine(w, id+1))
	}
	return w
}

// newDice returns a generator of its own for a component, whose choices then do not depend on how its
// goroutine interleaves with others.
func (w *world) newDice() *dice { return newDice(w.seed, w.stream.Add(1)) }

// start runs the service managers, and waits until the nodes are healthy.
func (w *world) start() {
	for _, m := range w.machines {
		w.repeat(time.Second, m.supervise)
	}
	w.eventually("the first start", w.checkHealth)
}

// end stops the run, and returns its violation, if there was one.
func (w *world) end() error {
	w.cancel(nil)
	w.clients.Close()
	w.tasks.Wait()
	time.Sleep(patience) // lets the abandoned requests of killed processes time out
	if v, ok := errors.AsType[violation](context.Cause(w.ctx)); ok {
		return v
	}
	return nil
}

// violation is a broken guarantee.
type violation struct{ error }

// fail ends the run with a violation, unless it has ended.
func (w *world) fail(format string, args ...any) {
	if w.ctx.Err() == nil {
		err := fmt.Errorf(format, args...)
		w.note("VIOLATION: %v", err)
		w.cancel(violation{err})
	}
}

// note writes an event of the simulation to the log that it shares with the nodes.
func (w *world) note(format string, args ...any) {
	fmt.Fprintf(w.log, "%s %s %s\n", time.Now().UTC().Format(logTime), noteMark, fmt.Sprintf(format, args...))
}

// saw counts an event for the coverage check.
func (w *world) saw(event string) { w.tally.add(event, 1) }

// sleep reports whether the run continues.
func (w *world) sleep(d time.Duration) bool { return sleep(w.ctx, d) }

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// repeat calls step in the background until the run ends, after random pauses of up to longest.
func (w *world) repeat(longest time.Duration, step func()) {
	pauses := w.newDice()
	w.tasks.Go(func() {
		for w.sleep(pauses.between(time.Millisecond, longest)) {
			step()
		}
	})
}

// patience is the simulated time within which the cluster must do what is expected of it.
const patience = 2 * time.Minute

// eventually repeats try until it succeeds, and reports a violation if that takes too long.
func (w *world) eventually(what string, try func() error) {
	for deadline := time.Now().Add(patience); w.ctx.Err() == nil; w.sleep(250 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			w.fail("%s: not within %s: %w", what, patience, err)
		}
	}
}

// row returns a partition's row in the control database, bypassing all faults.
func (w *world) row(p *partition) (control.Topic, control.Partition) {
	topics, _ := w.database.Load().Topics(context.Background()) // fails only if the store is closed
	if w.single() {
		topics = w.own.read(w.machines[0], false).Topics
	}
	for _, t := range topics {
		if t.Name == p.topic.name {
			return t, t.Partitions[p.index]
		}
	}
	w.fail("%s: the topic is not in the control database", p)
	return control.Topic{}, control.Partition{}
}

// dice is a seeded source of choices that is safe for concurrent use.
type dice struct {
	mu   sync.Mutex
	rand *rand.Rand
}

func newDice(seed, stream uint64) *dice { return &dice{rand: rand.New(rand.NewPCG(seed, stream))} }

// below returns a number in [0, n).
func (d *dice) below(n int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rand.Int64N(n)
}

func (d *dice) oneIn(n int64) bool { return d.below(n) == 0 }

func (d *dice) between(shortest, longest time.Duration) time.Duration {
	return shortest + time.Duration(d.below(int64(longest-shortest)+1))
}

func pick[T any](d *dice, from []T) T { return from[d.below(int64(len(from)))] }

// tally counts events by name.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (t *tally) add(event string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[string]int{}
	}
	t.counts[event] += n
}

const (
	logTime  = "15:04:05.000"
	noteMark = "[SIM]  "
)

// logBuffer holds one line for each write.
type logBuffer struct {
	mu    sync.Mutex
	lines []string
}

func (l *logBuffer) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

func (l *logBuffer) length() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.lines)
}

// since returns the lines that were written after length had returned n.
func (l *logBuffer) since(n int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.lines[n:])
}

// tail returns the last n lines that contain text.
func (l *logBuffer) tail(n int, text string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var found []string
	for _, line := range l.lines {
		if strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return strings.Join(found[max(0, len(found)-n):], "")
}
