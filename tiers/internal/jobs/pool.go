// Package jobs runs the background jobs of a node's partitions on a bounded number of workers.
package jobs

import (
	"math"
	"slices"
	"sync"

	"github.com/strandline-io/strandline/tiers"
)

// Point names the boundary before a job. Package partition lists the names.
type Point struct {
	Name      string
	Partition tiers.TopicPartition
	Offset    tiers.Offset // the offset that the job concerns, or NoOffset
}

// jobKind classifies jobs. Each kind has its own workers, so that urgent jobs do not wait for a
// backlog of uploads.
type jobKind uint8

const (
	copyJobs   jobKind = iota // upload or read whole segments; limited by the pool's size
	removeJobs                // delete or verify objects
	raiseJobs                 // store log start offsets; concurrent jobs share a bucket request
	rowJobs                   // read or update rows in the control database
	pollJobs                  // read records for polls
	commitJobs                // commit offsets; concurrent jobs share a transaction
	policyJobs                // load and evaluate policies
	walJobs                   // read the WAL or rebuild a sealed log
	cleanJobs                 // compact logs; they wait in the Cleaner
	jobKinds
)

// Worker counts for the job kinds that have a fixed limit.
const (
	removeWorkers = 4
	raiseWorkers  = 256
	rowWorkers    = 8
	pollWorkers   = 128
	commitWorkers = 64
	walWorkers    = 16
	policyWorkers = 16

	// policyOfTopic limits policy jobs per topic. Few policies run at once, in FIFO order, so one
	// topic's slow jobs would otherwise make others time out.
	policyOfTopic = 4
)

// kindOf classifies a job by the resource that it waits for.
func kindOf(p Point) jobKind {
	switch p.Name {
	case "copy.planned", "copy.started", "forget.check", "times.verify":
		return copyJobs
	case "remove.mark", "remove.drop", "remove.row", "free.look":
		return removeJobs
	case "start.raise", "prune.computed", "rollback.compare": // the last two can wait for other replicas
		return raiseJobs
	case "poll.read":
		return pollJobs
	case "commit.assign", "insync.change":
		return commitJobs
	case "consolidate.read", "rebuild.start":
		return walJobs
	case "clean.pass", "clean.explain", "clean.merge":
		return cleanJobs
	case "policy.ask":
		return policyJobs
	}
	return rowJobs
}

// Pool limits concurrency per job kind. Waiting jobs run
// round-robin by topic and in FIFO order within a topic. A partition queues one upload at a time,
// so neither a backlog nor a large topic starves others. Started uploads take priority over new
// ones. An idle pool has no goroutines.
type Pool struct {
	mu    sync.Mutex
	kinds [jobKinds]workers

	cleaner *Cleaner
}

// workers holds the limits and queues of one job kind.
type workers struct {
	size, running int
	ofTopic       int            // limit per topic; 0 means no limit
	of            map[string]int // running jobs by topic, if ofTopic is set
	first, then   turns[func()]
}

// free reports whether a topic may start another job.
func (w *workers) free(topic string) bool { return w.ofTopic == 0 || w.of[topic] < w.ofTopic }

// count adjusts a topic's number of running jobs.
func (w *workers) count(topic string, by int) {
	if w.ofTopic == 0 {
		return
	}
	if w.of[topic] += by; w.of[topic] == 0 {
		delete(w.of, topic)
	}
}

// NewPool returns a pool that runs up to size uploads concurrently.
func NewPool(size int) *Pool {
	p := &Pool{cleaner: NewCleaner()}
	p.kinds[copyJobs].size = max(size, 1)
	p.kinds[removeJobs].size = removeWorkers
	p.kinds[raiseJobs].size = raiseWorkers
	p.kinds[cleanJobs].size = math.MaxInt
	p.kinds[rowJobs].size = rowWorkers
	p.kinds[pollJobs].size = pollWorkers
	p.kinds[commitJobs].size = commitWorkers
	p.kinds[walJobs].size = walWorkers
	p.kinds[policyJobs] = workers{size: policyWorkers, ofTopic: policyOfTopic, of: map[string]int{}}
	return p
}

// Go runs f on a worker. It does not block.
func (p *Pool) Go(at Point, f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, topic := &p.kinds[kindOf(at)], at.Partition.Topic
	if w.running < w.size && w.free(topic) {
		w.running++
		w.count(topic, 1)
		go p.work(w, topic, f)
		return
	}
	if at.Name == "copy.started" {
		w.first.push(topic, f)
	} else {
		w.then.push(topic, f)
	}
}

// work runs f and then queued jobs until none is runnable.
func (p *Pool) work(w *workers, topic string, f func()) {
	for f != nil {
		f()
		topic, f = p.next(w, topic)
	}
}

// next records that a job of the topic done has finished, and dequeues the next job. A nil job ends
// the worker.
func (p *Pool) next(w *workers, done string) (topic string, f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.count(done, -1)
	topic, f = w.first.pop(w.free)
	if f == nil {
		topic, f = w.then.pop(w.free)
	}
	if f == nil {
		w.running--
		return "", nil
	}
	w.count(topic, 1)
	return topic, f
}

// Jobs holds the numbers of running and waiting jobs of one kind.
type Jobs struct {
	Kind             string // copy, remove, raise, rows, poll, progress, policy, wal or compact
	Running, Waiting int
}

// Jobs returns the pool's job counts.
func (p *Pool) Jobs() []Jobs {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := make([]Jobs, jobKinds)
	for i, name := range [jobKinds]string{copyJobs: "copy", removeJobs: "remove", raiseJobs: "raise", rowJobs: "rows", pollJobs: "poll", commitJobs: "progress", policyJobs: "policy", cleanJobs: "compact", walJobs: "wal"} {
		w := &p.kinds[i]
		out[i] = Jobs{name, w.running, w.first.n + w.then.n}
	}
	out[cleanJobs].Running, out[cleanJobs].Waiting = p.cleaner.counts()
	return out
}

// turns is a round-robin queue of jobs by topic.
type turns[T any] struct {
	n      int
	order  []string // topics with queued jobs, in round-robin order
	queues map[string][]T
}

func (t *turns[T]) push(topic string, f T) {
	if t.queues == nil {
		t.queues = map[string][]T{}
	}
	if len(t.queues[topic]) == 0 {
		t.order = append(t.order, topic)
	}
	t.queues[topic] = append(t.queues[topic], f)
	t.n++
}

// peek returns the job that pop(anyTopic) would. The queue must not be empty.
func (t *turns[T]) peek() T { return t.queues[t.order[0]][0] }

func anyTopic(string) bool { return true }

// pop dequeues the next job of a topic that may accepts. It returns the zero value if there is none.
func (t *turns[T]) pop(may func(topic string) bool) (topic string, f T) {
	at := slices.IndexFunc(t.order, may)
	if at < 0 {
		return "", f
	}
	t.n--
	topic = t.order[at]
	if at == 0 {
		t.order = t.order[1:]
	} else {
		t.order = slices.Delete(t.order, at, at+1)
	}
	q := t.queues[topic]
	f = q[0]
	clear(q[:1])
	if q = q[1:]; len(q) > 0 {
		t.queues[topic] = q
		t.order = append(t.order, topic)
	} else {
		delete(t.queues, topic)
	}
	return topic, f
}
