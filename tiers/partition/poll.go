package partition

// Poll serves clients whose position the node tracks. It has three steps, and only the last has
// effects:
//
//	begin (reserves capacity, no I/O) -> pollJob (only reads) -> accept
//
// accept checks the tokens, updates the position and authorizes the response in one loop step, so
// a read that ends after a purge or truncation has no effect (H1-H5). pollcommit.go checks again
// when committing the offset (H6).

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/read"
)

type (
	// PollFrom selects a poll's start position.
	PollFrom = read.PollFrom
	// PollRequest selects the records to poll.
	PollRequest = read.PollRequest
	// PollResult is the result of a poll.
	PollResult = read.PollResult
	// Progress is the offset commit of a poll.
	Progress = read.Progress
)

// The start positions of a poll.
const (
	PollNext   = read.PollNext   // at the committed offset, or at the log start if there is none
	PollOffset = read.PollOffset // at PollRequest.Offset
	PollTime   = read.PollTime   // at the first record that is not older than PollRequest.Time
	PollFirst  = read.PollFirst  // at the log start
	PollLast   = read.PollLast   // at the last PollRequest.Count records
)

// Limits on the polls of one partition.
const (
	maxPolls        = 1000             // polls in flight
	maxReads        = 8                // concurrent reads, so that one partition cannot occupy all workers
	maxConsumers    = 500              // tracked consumers
	pollReadTimeout = 10 * time.Second // timeout of one read; downloaded data stays cached for the next poll
)

// Poll returns available records without waiting for more. With Commit, the offset is durable
// before it returns. A failed poll commits nothing, unless the caller left, the node was fenced or
// the control database failed. Error kinds: HistoryChanged after a
// concurrent purge, Busy for too many concurrent polls, and those of Read. All are retriable
// except OffsetOutOfRange, CorruptMessage and InvalidRequest.
func (o *Owner) Poll(ctx context.Context, r PollRequest) (PollResult, error) {
	if err := read.CheckPoll(r, o.place); err != nil {
		return PollResult{}, err
	}
	accepted := new(acceptance)
	res, err := o.poll(ctx, r, accepted)
	if c := accepted.close(); c != nil && err != nil && o.epochEnded() {
		return o.completeCommit(ctx, c)
	}
	return res, err
}

func (o *Owner) poll(ctx context.Context, r PollRequest, accepted *acceptance) (PollResult, error) {
	const op = "poll"
	response := make(chan pollResponse, 1)
	if err := o.do(ctx, op, func(s *state) { s.poller.begin(s, pollCall{ctx, r, response, accepted}) }); err != nil {
		return PollResult{}, err
	}
	var ended error
	select {
	case a := <-response:
		return o.polled(a)
	case <-o.fence:
		return PollResult{}, o.fencedErr(op)
	case <-ctx.Done():
		ended = tiers.E(tiers.TimedOut, op, o.place, "%w", context.Cause(ctx))
	case <-o.done:
		ended = o.closed(op)
	}
	select {
	case a := <-response: // a committed result must be delivered even if ctx ended concurrently
		return o.polled(a)
	default:
		return PollResult{}, ended
	}
}

// polled returns the response, unless the owner was fenced meanwhile.
func (o *Owner) polled(a pollResponse) (PollResult, error) {
	if err := o.fencedErr("poll"); err != nil {
		return PollResult{}, err
	}
	return a.result, a.err
}

// LastPolled returns the last offset delivered to a group since the partition opened, committed
// or not, or NoOffset.
func (o *Owner) LastPolled(ctx context.Context, group string) (tiers.Offset, error) {
	var found tiers.Offset
	if err := o.do(ctx, "look up a consumer", func(s *state) { found = s.poller.known.Last(group) }); err != nil {
		return tiers.NoOffset, err
	}
	return found, nil
}

// ForgetPolled clears a group's last polled offset.
func (o *Owner) ForgetPolled(ctx context.Context, group string) error {
	return o.do(ctx, "delete consumer state", func(s *state) { s.poller.known.ClearLast(group) })
}

// pollCall is a waiting poll. Only the loop holds it, so a worker cannot respond.
type pollCall struct {
	ctx      context.Context //nolint:containedctx // no offset is committed for a caller that has canceled
	request  PollRequest
	response chan<- pollResponse // has capacity 1
	accepted *acceptance
}

type pollResponse struct {
	result PollResult
	err    error
}

// poller serves HTTP polls. It bounds concurrent reads, validates their results against the
// current log, and batches the offset commits. Requests drive it, so it needs no timer.
type poller struct {
	noActivity
	ticket  uint64 // the last ticket issued
	calls   map[uint64]pollCall
	known   read.Consumers
	reading int       // jobs in progress
	waiting []pollJob // reads waiting for a free slot
	commits []pollCommit
	storing []pollCommit // commits in flight, or nil
}

// jobBudget covers the reads and one offset commit.
func (*poller) jobBudget() int { return maxReads + 1 }

func (pl *poller) prepare(*state, Deps) { pl.known.Limit = maxConsumers }

// begin reserves capacity for the response or rejects the poll, so a completed read is never
// dropped.
func (pl *poller) begin(s *state, c pollCall) {
	reject := func(err error) { c.response <- pollResponse{err: err} }
	switch {
	case s.checkLeader("poll") != nil:
		reject(s.checkLeader("poll"))
	case len(pl.calls) >= maxPolls:
		reject(tiers.E(tiers.Busy, "poll", s.place, "the partition has reached its limit of %d concurrent polls: retry shortly", maxPolls))
	case c.request.Group != "" && !pl.known.Reserve(c.request.Group):
		reject(tiers.E(tiers.Busy, "poll", s.place, "the partition has reached its limit of %d concurrently polling consumers: retry shortly", pl.known.Limit))
	default:
		if pl.calls == nil {
			pl.calls = map[uint64]pollCall{}
		}
		pl.ticket++
		pl.calls[pl.ticket] = c
		pl.startRead(s, pollJob{tokens: s.tokens(), id: s.id, ticket: pl.ticket, request: c.request, caller: c.ctx})
	}
}

// startRead starts a read, or queues it if maxReads are in flight.
func (pl *poller) startRead(s *state, j pollJob) {
	if pl.reading == maxReads {
		pl.waiting = append(pl.waiting, j)
		return
	}
	pl.reading++
	s.todo = append(s.todo, j)
}

// pollJob reads the committed offset and then the records. Its result is only a proposal (H3).
type pollJob struct {
	tokens  tokens // as of the start of the poll
	id      Identity
	ticket  uint64
	request PollRequest
	caller  context.Context //nolint:containedctx // cancels the read when the caller stops waiting
}

func (j pollJob) point() Point { return pointAt("poll.read", j.id.Name, tiers.NoOffset) }

// pollDone is the outcome of a pollJob.
type pollDone struct {
	pollJob
	read.Found
	err error
}

func (j pollJob) run(ctx context.Context, t tools) outcome {
	ctx, cancel := context.WithTimeout(ctx, pollReadTimeout)
	defer cancel()
	defer context.AfterFunc(j.caller, cancel)()
	var err error
	stored := tiers.NoOffset
	if j.request.From == PollNext || j.request.Commit {
		if stored, err = t.rows.Progress(ctx, j.id.ID, j.id.Gen, j.request.Group); err != nil {
			return pollDone{j, read.Found{From: noLimit}, tiers.E(tiers.Other, "poll", j.id.Name.String(), "read the committed offset of group %q: %w", j.request.Group, err)}
		}
	}
	f, err := t.reader.Poll(ctx, j.request, stored)
	return pollDone{j, f, err}
}

// on applies the result of the read.
func (r pollDone) on(s *state) {
	p := &s.poller
	p.reading--
	s.poller.accept(s, r)
	if len(p.waiting) > 0 {
		next := p.waiting[0]
		p.waiting = p.waiting[1:]
		s.poller.startRead(s, next)
	}
}

// outdated returns an error if work planned under t must no longer take effect (H2).
func (s *state) outdated(t tokens) error {
	switch {
	case s.checkLeader("poll") != nil:
		return s.checkLeader("poll")
	case t != s.tokens():
		return tiers.E(tiers.HistoryChanged, "poll", s.place, "the log was replaced during the poll and no offset was committed: poll again")
	}
	return nil
}

// accept validates a read and applies it atomically. It compares tokens, because offsets that still
// exist may now identify other records (H4).
func (pl *poller) accept(s *state, r pollDone) {
	start := s.authority().Start
	stale := s.outdated(r.tokens)
	switch {
	case stale != nil:
		pl.finish(r.ticket, PollResult{}, stale)
	case pl.calls[r.ticket].ctx.Err() != nil:
		pl.finish(r.ticket, PollResult{}, tiers.E(tiers.TimedOut, "poll", s.place, "the poll was canceled"))
	case r.From < start && r.request.From != PollOffset:
		pl.startRead(s, r.pollJob) // the log start passed an implicit start offset, so read again
	case r.err != nil:
		pl.finish(r.ticket, PollResult{}, r.err)
	case r.From < start:
		pl.finish(r.ticket, PollResult{}, tiers.E(tiers.OffsetOutOfRange, "poll", s.place, "offset %d was deleted during the read: the log now starts at offset %d", r.From, start))
	default:
		pl.deliver(s, r)
	}
}

// deliver returns the records to the caller, after committing the offset if that was requested.
func (pl *poller) deliver(s *state, r pollDone) {
	m := s.marks()
	res := PollResult{
		Records: r.Records, Gen: s.id.Gen, From: r.From, Next: r.Next, Skipped: r.Skipped, LogStart: m.LogStart, End: m.LastStable,
	}
	switch {
	case len(r.Records) > 0:
		pl.known.RecordDelivered(r.request.Group, r.Records[len(r.Records)-1].Offset)
	case r.Next > r.From: // commit past a compacted tail, or the lag never reaches zero (CMP-K12)
		r.Epoch = s.authority().Lineage.EpochFor(r.Next - 1)
	default:
		pl.finish(r.ticket, res, nil)
		return
	}
	if !r.request.Commit {
		pl.finish(r.ticket, res, nil)
		return
	}
	pl.queueCommit(s, r, res)
}

// finish responds to a poll and releases its reservations.
func (pl *poller) finish(ticket uint64, res PollResult, err error) {
	c := pl.calls[ticket]
	delete(pl.calls, ticket)
	pl.known.Release(c.request.Group)
	c.response <- pollResponse{res, err}
}
