package remote

import (
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// job is one fetch: a metadata object, or a run of chunks in one request.
type job struct {
	seg   tiers.RemoteSegment
	meta  *SegmentMeta // nil if the job fetches the metadata object
	first int64        // index of the first chunk
	run   []*flight    // of the chunks from first on, or of the metadata object
	size  int64        // bytes to download
	ahead bool         // a prefetch
	disk  bool         // the pieces are probably in the disk cache
	begun bool
}

// id returns the piece of flight k.
func (j *job) id(k int) PieceID {
	if j.meta == nil {
		return PieceID{j.seg.ID, MetaPiece}
	}
	return PieceID{j.seg.ID, j.first + int64(k)}
}

// bytes returns the size of flight k.
func (j *job) bytes(k int) int64 {
	if j.meta == nil {
		return j.size
	}
	return min(ChunkSize, j.meta.Segment.Size-(j.first+int64(k))*ChunkSize)
}

// turns is a round-robin queue of jobs by partition.
type turns struct {
	order []tiers.PartitionID // partitions with jobs, in round-robin order
	jobs  map[tiers.PartitionID][]*job
}

func newTurns() turns { return turns{jobs: map[tiers.PartitionID][]*job{}} }

func (t *turns) push(j *job) {
	p := j.seg.Partition
	if len(t.jobs[p]) == 0 {
		t.order = append(t.order, p)
	}
	t.jobs[p] = append(t.jobs[p], j)
}

// next returns the next job of a partition that may accepts, or nil.
func (t *turns) next(may func(tiers.PartitionID) bool) *job {
	for _, p := range t.order {
		if may(p) {
			return t.jobs[p][0]
		}
	}
	return nil
}

// remove dequeues a job. If it was its partition's first job, the partition moves to the back of
// the queue.
func (t *turns) remove(j *job) {
	p := j.seg.Partition
	i := slices.Index(t.jobs[p], j)
	if i < 0 {
		return
	}
	t.jobs[p] = slices.Delete(t.jobs[p], i, i+1)
	if i > 0 {
		return
	}
	k := slices.Index(t.order, p)
	t.order = slices.Delete(t.order, k, k+1)
	if len(t.jobs[p]) > 0 {
		t.order = append(t.order, p)
	} else {
		delete(t.jobs, p)
	}
}

// queue holds the waiting downloads and counts the running ones.
type queue struct {
	places  int
	running int
	of      map[tiers.PartitionID]int // running, by partition

	metas  turns // demand reads of metadata
	wanted turns // demand reads of chunks
	ahead  turns // prefetches
}

func newQueue(places int) queue {
	return queue{places: places, of: map[tiers.PartitionID]int{}, metas: newTurns(), wanted: newTurns(), ahead: newTurns()}
}

// most is the slot limit for one partition, and for all prefetches.
func (q *queue) most() int { return max(1, q.places-q.places/4) }

// line returns the queue that a job belongs to.
func (q *queue) line(j *job) *turns {
	switch {
	case j.ahead:
		return &q.ahead
	case j.meta == nil:
		return &q.metas
	}
	return &q.wanted
}

func (q *queue) push(j *job) { q.line(j).push(j) }

// promote turns a prefetch into a demand read.
func (q *queue) promote(j *job) {
	if !j.ahead || j.begun {
		return
	}
	q.ahead.remove(j)
	j.ahead = false
	q.push(j)
}

// next returns the next runnable job, or nil. reserveMemory reserves the job's memory. A demand
// read that lacks memory blocks prefetches.
func (q *queue) next(reserveMemory func(*job) bool) *job {
	may := func(p tiers.PartitionID) bool { return q.of[p] < q.most() }
	for _, line := range []*turns{&q.metas, &q.wanted, &q.ahead} {
		if q.running >= q.places || line == &q.ahead && q.running >= q.most() {
			return nil
		}
		j := line.next(may)
		switch {
		case j == nil:
		case reserveMemory(j):
			return j
		case line == &q.wanted:
			return nil
		}
	}
	return nil
}

func (q *queue) begin(j *job) {
	q.line(j).remove(j)
	j.begun = true
	q.running++
	q.of[j.seg.Partition]++
}

func (q *queue) end(j *job) {
	q.running--
	if q.of[j.seg.Partition]--; q.of[j.seg.Partition] == 0 {
		delete(q.of, j.seg.Partition)
	}
}

// empty removes and returns all waiting jobs.
func (q *queue) empty() (all []*job) {
	for _, t := range []*turns{&q.metas, &q.wanted, &q.ahead} {
		for _, jobs := range t.jobs {
			all = append(all, jobs...)
		}
		*t = newTurns()
	}
	return all
}

// pump starts runnable downloads. It runs with c.mu held whenever a slot or memory is freed, or a
// pin expires.
func (c *Cache) pump() {
	if c.closed {
		return
	}
	for j := c.queue.next(c.reserveMemory); j != nil; j = c.queue.next(c.reserveMemory) {
		c.queue.begin(j)
		c.wg.Go(func() { c.run(j) })
	}
}

// reserveMemory reserves a job's memory, or arranges for a later retry.
func (c *Cache) reserveMemory(j *job) bool {
	now := time.Now()
	if c.lru.reserve(j.id(0), j.size, now) {
		return true
	}
	if j.meta == nil {
		return false // retried when another download ends
	}
	hold := held
	if !j.ahead {
		if c.shed(c.lru.lacks(j.size)) {
			return c.lru.reserve(j.id(0), j.size, now)
		}
		if c.queue.running == 0 {
			hold = stalled
			c.lru.yield(c.lru.lacks(j.size), now)
			if c.lru.reserve(j.id(0), j.size, now) {
				return true
			}
		}
	}
	if at, ok := c.lru.nextRest(hold); ok {
		c.wakeAt(at.Sub(now))
	}
	return false
}

func (c *Cache) wakeAt(d time.Duration) {
	if c.alarm != nil {
		c.alarm.Reset(d)
		return
	}
	c.alarm = time.AfterFunc(d, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pump()
	})
}
