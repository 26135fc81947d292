package partition

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/internal/jobs"
	"github.com/strandline-io/strandline/tiers/wal"
)

// maxWALAge limits how long a sealed partition keeps its active segment open. A WAL object is
// deleted only after every partition in it has uploaded its records as a segment.
const maxWALAge = 15 * time.Minute

// retrying is the state of an activity that runs one job at a time and backs off after a failure.
type retrying struct {
	oneJob
	retry jobs.Backoff
	err   error // of the last job
}

func (r *retrying) nextDeadline(s *state) time.Time { return s.retryDeadline(r.retry.At) }

func (r *retrying) ready(s *state) bool { return !r.busy && r.retry.Due(s.plannedAt) }

func (r *retrying) failure() error { return r.err }

// finish records the result of a job and logs the first failure of a series.
func (r *retrying) finish(s *state, what string, err error) {
	r.busy = false
	if err == nil || s.offline() != nil {
		r.retry, r.err = jobs.Backoff{}, nil
		return
	}
	if r.err == nil {
		s.log.Warn(what+" failed and will be retried", "err", err)
	}
	r.retry, r.err = r.retry.Next(s.now(), s.jitter), err
}

// consolidator copies published records from the WAL to the local log, from where they are uploaded
// like classic segments. If the WAL no longer has the next offset, it rebuilds the local log.
type consolidator struct {
	retrying
	waiters []copyWaiter // for the local log end
	moved   bool         // the leader no longer has this follower's next classic record on disk
}

func (c *consolidator) stop(s *state, err error) {
	if c.notify(noLimit, err); s.sealed() {
		s.wal.log.EndTurn()
	}
}

// notify returns err to the waiters whose target is at or below end.
func (c *consolidator) notify(end tiers.Offset, err error) {
	c.waiters = slices.DeleteFunc(c.waiters, func(w copyWaiter) bool {
		if w.target <= end {
			w.response <- err
		}
		return w.target <= end
	})
}

func (c *consolidator) plan(s *state) {
	if !s.sealed() || !c.ready(s) {
		return
	}
	t, end := s.bucketTiers(), s.local.LogEnd()
	c.notify(end, nil)
	switch {
	case s.fetchesPrefix() && !c.moved, s.comparer.pending():
	case end < max(t.WALStart(), t.Start):
		c.busy, s.todo = true, append(s.todo, s.newRebuildJob(end))
	case end < t.WAL.End:
		if to := s.wal.log.Turn(end, t.WAL.End); to > end {
			c.busy, s.todo = true, append(s.todo, consolidateJob{s.tokens(), s.id.Name, s.wal.log, end, to})
		}
		return
	}
	s.wal.log.EndTurn()
}

// fetchesPrefix reports whether this replica still gets classic records from its leader.
func (s *state) fetchesPrefix() bool {
	return s.id.Seal.Phase == seal.Phase1 && !s.id.Leads() && max(s.local.LogEnd(), s.wal.start) < s.id.Seal.Offset
}

// leaderMoved records that the leader no longer has the next classic record on disk.
func (c *consolidator) leaderMoved() { c.moved = true }

func (c *consolidator) done(s *state, err error) {
	if c.finish(s, "copying records from the write-ahead log to local segments", err); err != nil {
		c.stop(s, err)
	}
}

// consolidateJob reads the next records from the WAL.
type consolidateJob struct {
	tokens    tokens
	name      tiers.TopicPartition
	log       *wal.Log
	from, end tiers.Offset
}

func (j consolidateJob) point() Point { return pointAt("consolidate.read", j.name, j.from) }

func (j consolidateJob) run(ctx context.Context, t tools) outcome {
	space := t.owner.deps.Space
	read := wal.ReadRequest{From: j.from, End: j.end, MaxBytes: space.Piece(drainBytes), MinOne: true}
	records, err := j.log.Read(ctx, read)
	if tiers.KindOf(err) == tiers.StorageFailed && t.owner.id.Leads() {
		records, err = t.owner.readWALCopies(ctx, read, err)
	} else if err == nil && t.owner.deps.replicated(t.owner.id) {
		records, err = t.owner.resolveGap(ctx, records, read.MaxBytes)
	}
	if space.Admit(ctx, len(records), t.owner.closing) == nil {
		space.Done(len(records)) // before the write, because the loop may discard the outcome
	}
	return consolidateDone{j, records, err}
}

type consolidateDone struct {
	consolidateJob
	records []byte
	err     error
}

func (r consolidateDone) on(s *state) {
	switch {
	case s.offline() != nil, r.tokens != s.tokens(), r.from != s.local.LogEnd(), errors.Is(r.err, wal.ErrPruned):
		s.consolidator.done(s, nil) // the next plan starts from the current state (SEAL-P1)
	case errors.Is(r.err, errGapUndecided): // no failure
		s.consolidator.busy, s.consolidator.retry = false, jobs.Backoff{}.Next(s.now(), s.jitter)
	case r.err != nil:
		s.consolidator.done(s, r.err)
	default:
		err := s.consolidate(r.records)
		if err != nil {
			err = s.diskFailed("consolidate", err)
		}
		s.consolidator.done(s, err)
	}
}

// consolidate appends records from the WAL. It does not sync, because the WAL keeps the records
// until they are in a remote segment.
func (s *state) consolidate(records []byte) error {
	first, err := batch.Parse(records)
	if err != nil {
		return err
	}
	if first.BaseOffset < s.local.LogEnd() && s.local.LogEnd() <= s.wal.start { // the log starts inside this batch
		if err := s.local.BeginAt(first.BaseOffset); err != nil {
			return err
		}
	}
	crowded := s.wal.status.Crowded && s.wal.status.Prunable > s.local.Active().Base
	if s.local.LogEnd() == s.id.Seal.Offset || crowded { // SEAL-P6
		if err := s.local.Roll(); err != nil {
			return err
		}
	}
	if err := s.appendStamped(records); err != nil {
		return err
	}
	return s.raiseTo(min(s.wal.start, s.local.LogEnd()))
}

// appendStamped appends batches that already have their offsets, and rolls segments as needed.
func (s *state) appendStamped(records []byte) error {
	var g gathered
	for b, err := range batch.Split(records) {
		if err != nil {
			return err
		}
		if g.next = b.BaseOffset; s.rollBefore(&g, b.Header) {
			if err := s.local.Append(g.data, g.headers); err != nil {
				return err
			}
			if err := s.local.Roll(); err != nil {
				return err
			}
			records, g = records[len(g.data):], gathered{}
		}
		g.data, g.headers = records[:len(g.data)+len(b.Bytes)], append(g.headers, b.Header)
	}
	return s.local.Append(g.data, g.headers)
}

// awaitConsolidated waits until the local log has every record that was acknowledged before the call.
func (o *Owner) awaitConsolidated(ctx context.Context, op string) error {
	if o.wal == nil {
		return nil
	}
	const after = " while records are still being copied from the write-ahead log to local segments"
	return o.await(ctx, op, after, func(s *state, response chan<- error) {
		if err := s.checkOpen(); err != nil {
			response <- err
			return
		}
		c := &s.consolidator
		c.waiters, c.retry.At = append(c.waiters, copyWaiter{s.marks().LogEnd, response}), time.Time{}
	})
}
