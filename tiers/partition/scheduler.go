package partition

import (
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
)

// Scheduler runs jobs outside the loop. Production uses Pool; tests pause jobs by Point.
type Scheduler interface {
	// Go runs f asynchronously on a worker. It does not block.
	Go(p Point, f func())
}

// Point names the boundary before a job: earlier jobs have finished and this one has not started.
//
//	copy.planned    a segment was chosen, nothing was written
//	copy.started    its row is in CopyStarted, no object was put
//	copy.uploaded   both objects are there and were read back
//	copy.finished   its row is in CopyFinished, the loop does not know it yet
//	start.raise     a new log start offset will be stored; start.store does not wait for the bucket
//	remove.mark     rows will move to DeleteStarted
//	remove.drop     the segments are hidden from readers; their objects will be deleted
//	remove.row      the objects are deleted; their rows will be deleted
//	free.look       remote copies will be verified before eviction
//	forget.check    a local segment will be compared with its remote copy
//	index.reload    the rows are to be read again, which also resolves writes with unknown outcomes
//	poll.read       a poll was admitted and has not read yet
//	commit.assign   the progress of polls was accepted and is to be stored
//	groups.read     the offsets of protected groups will be read
//	policy.ask      a policy will run on a snapshot of the partition
//	consolidate.read  records are to be read from the WAL
//	rebuild.start   a sealed log is to be rebuilt; nothing has changed yet
//	rollback.compare  a follower's log is to be compared with the other copies
//	prune.computed  a prune bound was chosen and is not committed yet
//	clean.pass      a compaction pass is to run; clean.explain is a dry run, and clean.merge a merge
type Point = jobs.Point

// Pool is the production Scheduler. It limits concurrency per kind of job, and topics take turns.
type Pool = jobs.Pool

// Jobs holds the numbers of running and waiting jobs of one kind.
type Jobs = jobs.Jobs

// NewPool returns a pool that runs up to size uploads concurrently.
func NewPool(size int) *Pool { return jobs.NewPool(size) }

func pointAt(name string, p tiers.TopicPartition, o tiers.Offset) Point {
	return Point{Name: name, Partition: p, Offset: o}
}
