package partition

// When a registry call of an upload fails, the row may have changed anyway. The row is read
// back before any object is deleted (R3).

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// resolveJob asks the registry what became of a change whose outcome is unknown.
// Nothing is deleted before the answer.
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
		// Nothing is deleted. The rows are read before the next copy is planned, and
		// say whether this one counts or is left over.
		s.reloader.stale = true
		s.uploader.fail(s, r.seg, r.cause)
	case r.state == tiers.CopyFinished:
		s.todo = append(s.todo, applyJob{r.attempt})
	default:
		// Without a row only objects can be left, under keys that no row will ever
		// name: undo sees to both.
		s.deleter.addLeftover(r.seg)
		s.uploader.fail(s, r.seg, r.cause)
	}
}
