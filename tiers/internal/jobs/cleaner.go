package jobs

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers/pause"
)

// Priority orders the jobs of the log cleaner.
type Priority uint8

// The priorities, from lowest to highest.
const (
	Idle       Priority = iota // a merge that nobody waits for; one runs at a time
	Background                 // a pass that nobody waits for
	Request                    // an operator's pass or dry run
	Erase                      // a rewrite for an erase request
	priorities
)

// Resource is something that the cleaner's jobs share.
type Resource uint8

// The resources, in the order in which a job must reserve them.
const (
	idleTurn Resource = iota
	worker
	Policies // running instances of policies
	Memory   // bytes of key maps
	Disk     // bytes of temporary files
	resources
)

// maxCleanerWorkers limits the jobs of one priority on a machine with many cores.
const maxCleanerWorkers = 4

// ErrYielded ends a job that has to make way for another one. The job can be submitted again.
var ErrYielded = errors.New("the pass made way for a more urgent one")

// Cleaner schedules the compaction passes, dry runs and erase rewrites of a node.
//
// A job never waits for one of a lower priority to finish. It does not count such a job against the
// number of workers, and it cancels the job if it needs its memory, policy instances or disk space.
// Otherwise the job keeps its progress, although a background pass pauses while an erase runs.
// Within a priority, topics take turns.
//
// Jobs cannot deadlock. They reserve resources in a fixed order, and a reservation that exceeds its
// limit is granted as soon as it is the only one. Every wait also ends with the job's context.
type Cleaner struct {
	Snapshots Snapshots

	mu      sync.Mutex
	workers int64
	budgets [resources]budget
	erasing int           // running jobs of priority Erase
	resume  chan struct{} // closed when erasing returns to 0
	// pacedTo is when the bytes that jobs of a priority or higher have read and written fit the rate limit.
	pacedTo [priorities]time.Time
}

// NewCleaner returns a Cleaner with a worker for each core, up to a limit.
func NewCleaner() *Cleaner {
	return &Cleaner{workers: int64(min(runtime.GOMAXPROCS(0), maxCleanerWorkers))}
}

// CleanerOf returns the Cleaner of a Pool. Any other scheduler limits its jobs by itself, and gets a
// new one.
func CleanerOf(scheduler any) *Cleaner {
	if p, ok := scheduler.(*Pool); ok {
		return p.cleaner
	}
	return NewCleaner()
}

// CleanerJob is one job of a Cleaner. Its methods are safe for concurrent use.
type CleanerJob struct {
	Priority Priority

	c     *Cleaner
	topic string

	// Guarded by c.mu.
	cancel  context.CancelCauseFunc // nil before Run
	yielded bool
	waiting string
	held    []*reservation
}

// NewJob returns a job, which enters the queue when Run is called.
func (c *Cleaner) NewJob(topic string, p Priority) *CleanerJob {
	return &CleanerJob{Priority: p, c: c, topic: topic}
}

// Run waits for a worker and calls work. It then releases all that the job has reserved, and calls
// after, unless that is nil or work has failed. It returns ErrYielded if Yield made the job fail.
func (j *CleanerJob) Run(ctx context.Context, work, after func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	j.c.mu.Lock()
	j.cancel = cancel
	if j.yielded {
		cancel(ErrYielded)
	}
	j.c.mu.Unlock()

	var err error
	if j.Priority == Idle {
		_, err = j.Reserve(ctx, idleTurn, 1, 1)
	}
	if err == nil {
		_, err = j.Reserve(ctx, worker, 1, j.c.workers)
	}
	if err == nil {
		j.countErasing(1)
		err = work(ctx)
		j.countErasing(-1)
	}
	j.release(func(*reservation) bool { return true })
	if err == nil && after != nil {
		err = after(ctx)
	}
	if err != nil && errors.Is(context.Cause(ctx), ErrYielded) {
		return ErrYielded
	}
	return err
}

// Yield cancels the job, even if it has not begun.
func (j *CleanerJob) Yield() {
	j.c.mu.Lock()
	defer j.c.mu.Unlock()
	j.yield()
}

func (j *CleanerJob) yield() {
	j.yielded = true
	if j.cancel != nil {
		j.cancel(ErrYielded)
	}
}

// Waiting describes what the job is waiting for, or returns "".
func (j *CleanerJob) Waiting() string {
	j.c.mu.Lock()
	defer j.c.mu.Unlock()
	return j.waiting
}

func (j *CleanerJob) setWaiting(what string) {
	j.c.mu.Lock()
	defer j.c.mu.Unlock()
	j.waiting = what
}

// Reserve waits until the job has an amount of a resource, of which the node has limit in all. The
// job keeps it until release is called or its work ends.
func (j *CleanerJob) Reserve(ctx context.Context, r Resource, amount, limit int64) (release func(), _ error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	claim := &reservation{job: j, resource: r, amount: amount, limit: limit, granted: make(chan struct{})}
	release = func() { j.release(func(held *reservation) bool { return held == claim }) }
	j.c.mu.Lock()
	j.held, j.waiting = append(j.held, claim), r.shortage()
	j.c.budgets[r].add(claim)
	j.c.mu.Unlock()
	defer j.setWaiting("")
	select {
	case <-claim.granted:
		return release, nil
	case <-ctx.Done():
		release()
		return nil, context.Cause(ctx)
	}
}

func (r Resource) shortage() string {
	return [resources]string{
		idleTurn: "waiting for the merges of other partitions",
		worker:   "waiting for the log cleaner, which is busy with other partitions",
		Policies: "waiting for the compaction policies of other partitions",
		Memory:   "waiting for memory that other passes use (cleaner.map_bytes)",
		Disk:     "waiting for disk space that other passes use",
	}[r]
}

func (j *CleanerJob) release(selected func(*reservation) bool) {
	j.c.mu.Lock()
	defer j.c.mu.Unlock()
	j.held = slices.DeleteFunc(j.held, func(r *reservation) bool {
		if !selected(r) {
			return false
		}
		j.c.budgets[r.resource].remove(r)
		return true
	})
}

func (j *CleanerJob) countErasing(by int) {
	if j.Priority != Erase {
		return
	}
	c := j.c
	c.mu.Lock()
	defer c.mu.Unlock()
	c.erasing += by
	switch {
	case c.erasing == 0:
		close(c.resume)
		c.resume = nil
	case c.resume == nil:
		c.resume = make(chan struct{})
	}
}

// GiveWay pauses a background pass while an erase runs. An erase waits for no other pass, except
// for those that it has cancelled.
func (j *CleanerJob) GiveWay(ctx context.Context) error {
	j.c.mu.Lock()
	resume := j.c.resume
	j.c.mu.Unlock()
	if j.Priority > Background || resume == nil {
		return ctx.Err()
	}
	j.setWaiting("paused for an erase request")
	defer j.setWaiting("")
	select {
	case <-resume:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// Pace waits until n more bytes fit a rate in bytes per second, which all jobs share. A rate of 0
// is no limit. A job does not wait for the bytes of lower priorities, which make up for it later.
func (c *Cleaner) Pace(ctx context.Context, p Priority, n int, rate int64) error {
	if rate <= 0 {
		return ctx.Err()
	}
	const burst = 100 * time.Millisecond
	c.mu.Lock()
	earliest := time.Now().Add(-burst)
	for lower, to := range c.pacedTo[:p+1] {
		if to.Before(earliest) {
			to = earliest
		}
		c.pacedTo[lower] = to.Add(time.Duration(n) * time.Second / time.Duration(rate))
	}
	wait := time.Until(c.pacedTo[p])
	c.mu.Unlock()
	pause.For(ctx, wait)
	return ctx.Err()
}

func (c *Cleaner) counts() (running, waiting int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := &c.budgets[worker]
	return len(b.granted), b.waiting
}
