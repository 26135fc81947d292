package partition

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/internal/upload"
	"github.com/strandline-io/strandline/tiers/wal"
)

// pruner releases the part of the WAL that remote segments serve or that was deleted. It runs on
// the leader only, and verifies the segments first, because they become the only durable copy.
//
// It also waits until the followers have copied that part, for at most followerWait. A follower that
// misses records restarts its log at the start of the WAL, which is pruned next, so a slow one would
// otherwise never catch up. Callers and a crowded WAL index do not wait.
type pruner struct {
	retrying
	waiters []chan<- error // until nothing more can be pruned

	held  tiers.Offset // the bound that waits for a follower, unless it is pruned; later uploads do not raise it
	until time.Time    // when that wait ends
}

const (
	followerWait  = 30 * time.Second
	followerCheck = time.Second // how often the leader asks meanwhile
)

func (p *pruner) stop(_ *state, err error) { notifyAll(&p.waiters, err) }

func (p *pruner) plan(s *state) {
	if p.start(s); !p.busy && s.catalog.Settled() {
		notifyAll(&p.waiters, nil)
	}
}

// copyAndPrune is CopyAll, after which the WAL has also released the uploaded records.
func (o *Owner) copyAndPrune(ctx context.Context) error {
	if err := o.CopyAll(ctx); err != nil || o.wal == nil {
		return err
	}
	return o.prune(ctx)
}

// prune waits until the WAL has released the uploaded records.
func (o *Owner) prune(ctx context.Context) error {
	const after = " while the write-ahead log releases the uploaded records"
	return o.await(ctx, "upload", after, func(s *state, response chan<- error) { s.pruner.addWaiter(s, response) })
}

func (p *pruner) addWaiter(s *state, response chan<- error) {
	if err := s.checkLeader("upload"); err != nil {
		response <- err
		return
	}
	p.waiters, p.retry.At = append(p.waiters, response), time.Time{}
}

func (p *pruner) reloaded(_ *state, err error) {
	if err != nil {
		notifyAll(&p.waiters, err)
	}
}

func (p *pruner) start(s *state) {
	// The WAL keeps what the leader has not consolidated, so that its reads always find a tier.
	limit := max(s.local.LogEnd(), s.wal.start)
	if first := s.wal.status.Prunable; !s.sealed() || first == tiers.NoOffset || first > min(s.view.RemoteEnd, limit) || !p.ready(s) || !s.catalog.Complete() {
		return
	}
	t := s.bucketTiers()
	j := pruneJob{log: s.wal.log, tiers: t, bound: min(t.PruneBound(), limit, t.WAL.End)}
	if j.bound < s.wal.status.Prunable {
		return
	}
	if len(p.waiters) == 0 && !s.wal.status.Crowded {
		if p.held < s.wal.status.Prunable {
			p.held, p.until = j.bound, s.plannedAt.Add(followerWait)
		}
		if s.plannedAt.Before(p.until) {
			j.bound, j.patient = min(j.bound, p.held), true
		}
	}
	j.copies = verifyCopiesJob{tokens: s.tokens(), name: s.id.Name, view: s.view, onDisk: s.local.Segments()}
	j.copies.pieces = slices.Collect(s.index().Pieces(max(t.WALStart(), t.Start), j.bound, s.authority().Whole()))
	p.busy, s.todo = true, append(s.todo, j)
}

type pruneJob struct {
	log     *wal.Log
	tiers   seal.Tiers
	bound   tiers.Offset
	copies  verifyCopiesJob
	patient bool // wait for the followers
}

func (j pruneJob) point() Point { return pointAt("prune.computed", j.copies.name, j.bound) }

func (j pruneJob) run(ctx context.Context, t tools) outcome {
	if lags := t.owner.deps.FollowerLags; j.patient && lags != nil && lags(ctx, t.owner.id, j.bound) {
		return pruneHeld{}
	}
	for i, p := range j.copies.pieces {
		switch err := upload.Check(ctx, t.cache.Bucket(), p.Segment); {
		case errors.Is(err, upload.ErrGone): // find out whether the local segment can replace it
			j.copies.pieces = j.copies.pieces[i : i+1]
			return pruneDone{err, j.copies.verify(ctx, t)}
		case err != nil:
			return pruneDone{err: err}
		}
	}
	return pruneDone{err: j.log.Prune(ctx, j.bound, j.tiers.Start)}
}

// pruneHeld means that a follower still needs the records.
type pruneHeld struct{}

func (pruneHeld) on(s *state) {
	s.pruner.busy = false
	if len(s.pruner.waiters) == 0 {
		s.pruner.retry.At = s.now().Add(followerCheck)
	}
}

type pruneDone struct {
	err     error
	missing verifyCopiesDone
}

func (r pruneDone) on(s *state) {
	// An eviction since the job began may have removed the local copy that was to replace the segment.
	if m := r.missing; errors.Is(m.Err, upload.ErrGone) && s.offline() == nil && m.tokens == s.tokens() &&
		m.view.log.Index == s.index() && m.view.LocalLogStart == s.view.LocalLogStart {
		s.evictor.handleMissingCopy(s, m.pieces[0].Segment, m.Err, m.LocalErr)
	}
	if r.err != nil {
		s.pruner.stop(s, r.err)
	}
	s.pruner.finish(s, "removing uploaded records from the write-ahead log", r.err)
}
