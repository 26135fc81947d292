package partition

// Offset commits of polls are batched: those accepted while a job runs go into the next, keeping
// each consumer's latest. The history is checked on acceptance, when the job is created, and in
// the control database's transaction (H6).

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

// Offsets stores the committed offsets of polls, per history (H11).
type Offsets interface {
	// Progress returns a group's committed offset in a history. It returns NoOffset if there is none,
	// or if the partition has another history.
	Progress(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen, group string) (tiers.Offset, error)
	// Advance commits offsets atomically. It never lowers an offset and skips any that was
	// rewound below Since. For an ended history it fails with StaleFence.
	Advance(ctx context.Context, f Fence, ps []Progress) error
}

// pollCommit is a pending offset commit and its caller.
type pollCommit struct {
	Progress
	tokens    tokens
	responses []pendingResponse
}

// pendingResponse is a poll's result, which is delivered once its offset is committed.
type pendingResponse struct {
	ticket uint64
	result PollResult
}

// acceptance gives a poll's caller the result before the loop commits its offset. The end of a leader
// epoch stops the loop but not the commit, so the caller must then deliver the records by itself.
type acceptance struct {
	commit atomic.Pointer[acceptedCommit]
}

type acceptedCommit struct {
	Progress
	fence  Fence
	result PollResult
}

// offer reports whether the caller is still waiting. Otherwise the offset must not be committed.
func (a *acceptance) offer(c *acceptedCommit) bool { return a.commit.CompareAndSwap(nil, c) }

// close rejects later offers, and returns the earlier one or nil.
func (a *acceptance) close() *acceptedCommit { return a.commit.Swap(new(acceptedCommit)) }

// epochEnded reports whether the owner was fenced by a new leader epoch of the same history.
func (o *Owner) epochEnded() bool {
	reason := o.fenced.Load()
	return reason != nil && tiers.KindOf(*reason) == tiers.FencedLeaderEpoch
}

// completeCommit repeats a commit that may have been applied. The control database still checks the
// history and the session (H6).
func (o *Owner) completeCommit(ctx context.Context, c *acceptedCommit) (PollResult, error) {
	if err := o.deps.Registry.Advance(ctx, c.fence, []Progress{c.Progress}); err != nil {
		return PollResult{}, tiers.E(tiers.Other, "poll", o.place, "commit the offset of group %q: %w", c.Group, err)
	}
	return read.Since(c.result, o.View().LogStart), nil
}

// queueCommit queues the offset commit of an accepted poll.
func (pl *poller) queueCommit(s *state, r pollDone, res PollResult) {
	progress := Progress{Group: r.request.Group, Since: r.Stored, Next: r.Next, Epoch: r.Epoch}
	if !pl.calls[r.ticket].accepted.offer(&acceptedCommit{progress, s.fence(), res}) {
		pl.finish(r.ticket, PollResult{}, tiers.E(tiers.TimedOut, "poll", s.place, "the poll was canceled"))
		return
	}
	i := slices.IndexFunc(pl.commits, func(c pollCommit) bool { return c.Group == r.request.Group && c.tokens == r.tokens })
	if i < 0 {
		i = len(pl.commits)
		pl.commits = append(pl.commits, pollCommit{Group: r.request.Group, Since: r.Stored, tokens: r.tokens})
	}
	c := &pl.commits[i]
	c.responses = append(c.responses, pendingResponse{r.ticket, res})
	c.Since = max(c.Since, r.Stored)
	if r.Next > c.Next {
		c.Next, c.Epoch = r.Next, r.Epoch
	}
	pl.startCommit(s)
}

// startCommit starts a job for the queued commits, unless one is in flight. It fails the commits
// whose history has ended since they were accepted.
func (pl *poller) startCommit(s *state) {
	if pl.storing != nil {
		return
	}
	gathered := pl.commits
	pl.commits = nil
	job := commitJob{fence: s.fence(), name: s.id.Name}
	for _, c := range gathered {
		if stale := s.outdated(c.tokens); stale != nil {
			pl.finishCommit(s, c, stale)
			continue
		}
		pl.storing, job.progress = append(pl.storing, c), append(job.progress, c.Progress)
	}
	if pl.storing != nil {
		s.todo = append(s.todo, job)
	}
}

// finishCommit responds to the polls of a commit that has succeeded or failed.
func (pl *poller) finishCommit(s *state, c pollCommit, err error) {
	for _, a := range c.responses {
		a.result = read.Since(a.result, s.authority().Start)
		if err != nil {
			a.result = PollResult{}
		}
		pl.finish(a.ticket, a.result, err)
	}
}

// commitJob commits offsets in the control database.
type commitJob struct {
	fence    Fence
	name     tiers.TopicPartition
	progress []Progress
}

func (j commitJob) point() Point { return pointAt("commit.assign", j.name, tiers.NoOffset) }

func (j commitJob) run(ctx context.Context, t tools) outcome {
	return commitDone{t.rows.Advance(ctx, j.fence, j.progress)}
}

type commitDone struct{ err error }

// on delivers the records whose offset was committed, even if the disk has since failed, because
// the next poll would skip them.
func (r commitDone) on(s *state) {
	stored := s.poller.storing
	s.poller.storing = nil
	for _, c := range stored {
		err := s.outdated(c.tokens)
		switch {
		case r.err == nil && s.fenced == nil && c.tokens == s.tokens():
			err = nil
		case r.err != nil && err == nil:
			err = tiers.E(tiers.Other, "poll", s.place, "commit the offset of group %q: %w", c.Group, r.err)
		}
		s.poller.finishCommit(s, c, err)
	}
	s.poller.startCommit(s)
}
