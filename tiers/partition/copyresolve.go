package partition

// When a registry call of an upload fails, the row may have changed anyway. The row is read
// back before any object is deleted (R3).

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// resolveJob reads the row to determine the outcome of a failed registry call. Nothing is deleted
// until the outcome is known.
type resolveJob struct {
	attempt
	cause error
}

func (j resolveJob) point() Point { return j.at("copy.settle") }

func (j resolveJob) run(ctx context.Context, t tools) outcome {
	rows, err := t.registry.Segments(ctx, j.fence.Partition, j.fence.Gen)
	r := resolveDone{attempt: j.attempt, cause: j.cause, err: err}
	if i := slices.IndexFunc(rows, func(row tiers.RemoteSegment) bool { return row.ID == j.seg.ID }); i >= 0 {
		r.state = rows[i].State
	}
	return r
}

type resolveDone struct {
	attempt
	cause error
	state tiers.SegmentState // zero: there is no row
	err   error
}

func (r resolveDone) on(s *state) {
	switch {
	case s.offline() != nil:
		s.uploader.endAttempt()
	case r.err != nil:
		// Nothing is deleted. The rows are reloaded before the next upload, and then show whether this
		// upload finished or must be cleaned up.
		s.reloader.stale = true
		s.uploader.fail(s, r.seg, r.cause)
	case r.state == tiers.CopyFinished:
		s.todo = append(s.todo, applyJob{r.attempt})
	default:
		// The deleter removes the objects and, if it exists, the row.
		s.deleter.addLeftover(r.seg)
		s.uploader.fail(s, r.seg, r.cause)
	}
}
