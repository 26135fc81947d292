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
)

// PollFrom selects a poll's start position.
type PollFrom uint8

// The start positions of a poll.
const (
	PollNext   PollFrom = iota // at the committed offset, or at the log start if there is none
	PollOffset                 // at PollRequest.Offset
	PollTime                   // at the first record that is not older than PollRequest.Time
	PollFirst                  // at the log start
	PollLast                   // at the last PollRequest.Count offsets
)

// PollRequest selects the records to poll.
type PollRequest struct {
	Group    string // owner of the committed offset; required by PollNext and Commit
	From     PollFrom
	Offset   tiers.Offset
	Time     int64 // milliseconds since 1970
	Count    int   // maximum number of records
	MaxBytes int   // limit on keys, values and headers; the first record may exceed it
	Commit   bool  // commit the offset before returning records
}

// PollResult is the result of a poll.
type PollResult struct {
	Records  []Record
	Gen      tiers.HistoryGen // the history that the offsets belong to
	From     tiers.Offset     // start offset of this poll
	Next     tiers.Offset     // start offset of the next poll
	Skipped  int64            // offsets between the committed offset and From that were deleted unread
	LogStart tiers.Offset
	End      tiers.Offset // readable end offset
}

// Limits on the polls of one partition.
const (
	maxPolls        = 1000             // polls in flight
	maxReads        = 8                // concurrent reads, so that one partition cannot occupy all workers
	maxConsumers    = 500              // tracked consumers
	pollReadTimeout = 10 * time.Second // timeout of one read; downloaded data stays cached for the next poll
)

func (r PollRequest) check(place string) error {
	const op = "poll"
	switch {
	case r.From > PollLast:
		return tiers.E(tiers.InvalidRequest, op, place, "the request has the unknown value %d for where to start reading", r.From)
	case r.Group == "" && (r.From == PollNext || r.Commit):
		return tiers.E(tiers.InvalidRequest, op, place, "a consumer or group name is required to read from or commit an offset")
	case r.Count < 1:
		return tiers.E(tiers.InvalidRequest, op, place, "the record limit must be at least 1, not %d", r.Count)
	case r.MaxBytes < 1:
		return tiers.E(tiers.InvalidRequest, op, place, "the byte limit must be at least 1, not %d", r.MaxBytes)
	case r.Offset < 0:
		return tiers.E(tiers.InvalidRequest, op, place, "offset %d must not be negative", r.Offset)
	case r.Time < 0:
		return tiers.E(tiers.InvalidRequest, op, place, "timestamp %d must not be negative", r.Time)
	}
	return nil
}

// Poll returns available records without waiting for more. With Commit, the offset is durable
// before it returns. A failed poll commits nothing, except that the outcome is unknown after
// TimedOut, Closed, NotLeader or FencedLeaderEpoch. Error kinds: HistoryChanged after a
// concurrent purge, Busy for too many concurrent polls, and those of Read. All are retriable
// except OffsetOutOfRange, CorruptMessage and InvalidRequest.
func (o *Owner) Poll(ctx context.Context, r PollRequest) (PollResult, error) {
	const op = "poll"
	if err := r.check(o.place); err != nil {
		return PollResult{}, err
	}
	response := make(chan pollResponse, 1)
	if err := o.do(ctx, op, func(s *state) { s.poller.begin(s, pollCall{ctx, r, response}) }); err != nil {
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

// pollCall is a waiting poll. Only the loop holds it, so a worker cannot respond.
type pollCall struct {
	ctx      context.Context //nolint:containedctx // no offset is committed for a caller that has canceled
	request  PollRequest
	response chan<- pollResponse // has capacity 1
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
	known   consumers
	reading int       // jobs in progress
	waiting []pollJob // reads waiting for a free slot
	commits []pollCommit
	storing []pollCommit // commits in flight, or nil
}

// jobBudget covers the reads and one offset commit.
func (*poller) jobBudget() int { return maxReads + 1 }

// begin reserves capacity for the response or rejects the poll, so a completed read is never
// dropped.
func (pl *poller) begin(s *state, c pollCall) {
	reject := func(err error) { c.response <- pollResponse{err: err} }
	switch {
	case s.checkLeader("poll") != nil:
		reject(s.checkLeader("poll"))
	case len(pl.calls) >= maxPolls:
		reject(tiers.E(tiers.Busy, "poll", s.place, "the partition has reached its limit of %d concurrent polls: retry shortly", maxPolls))
	case c.request.Group != "" && !pl.known.reserve(c.request.Group):
		reject(tiers.E(tiers.Busy, "poll", s.place, "the partition has reached its limit of %d concurrently polling consumers: retry shortly", pl.known.most))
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
	start := s.authority().start
	stale := s.outdated(r.tokens)
	switch {
	case stale != nil:
		pl.finish(r.ticket, PollResult{}, stale)
	case pl.calls[r.ticket].ctx.Err() != nil:
		pl.finish(r.ticket, PollResult{}, tiers.E(tiers.TimedOut, "poll", s.place, "the poll was canceled"))
	case r.from < start && r.request.From != PollOffset:
		pl.startRead(s, r.pollJob) // the log start passed an implicit start offset, so read again
	case r.err != nil:
		pl.finish(r.ticket, PollResult{}, r.err)
	case r.from < start:
		pl.finish(r.ticket, PollResult{}, tiers.E(tiers.OffsetOutOfRange, "poll", s.place, "offset %d was deleted during the read: the log now starts at offset %d", r.from, start))
	default:
		pl.deliver(s, r)
	}
}

// deliver returns the records to the caller, after committing the offset if that was requested.
func (pl *poller) deliver(s *state, r pollDone) {
	m := s.marks()
	res := PollResult{
		Records: r.records, Gen: s.id.Gen, From: r.from, Next: r.next, Skipped: r.skipped, LogStart: m.LogStart, End: m.LastStable,
	}
	switch {
	case len(r.records) > 0:
		pl.known.recordDelivered(r.request.Group, r.records[len(r.records)-1].Offset)
	case r.next > r.from: // commit past a compacted tail, or the lag never reaches zero (CMP-K12)
		r.epoch = s.authority().lineage.EpochFor(r.next - 1)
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
	pl.known.release(c.request.Group)
	c.response <- pollResponse{res, err}
}
