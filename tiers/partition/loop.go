package partition

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// A job is work that runs on a worker, outside the loop. By the time it runs, the state that it was
// planned on may have changed.
type job interface {
	point() Point
	run(ctx context.Context, t tools) outcome
}

// An outcome is the result of a job, which the loop applies by calling on. If its tokens are stale,
// on must not change the state that they guard.
type outcome interface{ on(s *state) }

// started is a scheduled job. Either a worker claims and runs it, or a timed-out Close claims and
// cancels it.
type started struct {
	job
	claimed atomic.Bool
}

// loop is the goroutine that owns s.
func (o *Owner) loop(s *state) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	l := &looping{owner: o, ctx: ctx, cancel: cancel, timer: time.NewTimer(time.Hour), fence: o.fence, closing: o.closing}
	defer func() { l.timer.Stop() }()
	s.onTick()           // runs the timed work that is due at startup
	s.evictor.refresh(s) // deletes segments that are already below the log start
	for !l.ended {
		l.finishStep(s)
		l.wait(s)
	}
	s.onEnd(l.abandoned)
	o.publish(s)
	if !s.handedOff {
		o.closeErr = s.onClose()
	}
	close(o.done)
}

// looping holds the loop's own scheduling state.
type looping struct {
	owner    *Owner
	ctx      context.Context // of all workers
	cancel   context.CancelFunc
	timer    *time.Timer
	inFlight map[*started]struct{} // jobs in flight that Close waits for
	fence    <-chan struct{}       // nil once seen
	closing  <-chan struct{}       // nil once seen
	giveUp   <-chan struct{}       // ends the wait for workers

	// Callers to notify after the View is published.
	appended []*appendCall
	ran      chan struct{}

	ended     bool
	abandoned bool // a worker may still be running
}

// finishStep publishes the result of the last step in this order: the View, the acknowledgements
// and the new jobs.
func (l *looping) finishStep(s *state) {
	if !s.handedOff {
		s.watchWAL()
		s.damage.Save(s.local)
	}
	l.owner.publish(s)
	for _, c := range l.appended {
		l.owner.release(c)
		close(c.done)
	}
	if l.ran != nil {
		close(l.ran)
	}
	l.appended, l.ran = nil, nil
	s.onPlan()
	l.start(s)
	if s.closing && len(l.inFlight) == 0 {
		l.ended = true
	}
}

// wait waits for the next event and handles it.
func (l *looping) wait(s *state) {
	if l.ended {
		return
	}
	if d := s.untilWake(); d > time.Millisecond {
		l.timer.Reset(d)
	} else { // when a reset timer is due, the runtime scans the timers of all partitions
		l.timer.Stop()
		l.timer = time.NewTimer(d)
	}
	o := l.owner
	select {
	case c := <-o.appends:
		l.appended = o.drain(c)
		s.onAppend(l.appended, o.commitOverlapped)
	case m := <-o.mail:
		m.step(s)
		l.ran = m.ran
	case done := <-o.outcomes:
		delete(l.inFlight, done.job)
		done.outcome.on(s)
	case <-s.progress.Changed():
		s.isr.collectProgress(s)
	case <-s.walChanged(): // the next View reads the WAL
	case <-s.damage.Changed(): // finishStep saves the reports
	case <-l.timer.C:
		s.onTick()
	case h := <-o.successors:
		s.onHandoff(h)
		l.abandon() // worker results are no longer needed
	case <-l.fence:
		l.fence = nil
		l.cancel() // an optimization; the database's fence provides the protection
		s.onFence(o.fencedErr("serve"))
		// Purges, elections and deletions are logged by their initiator.
		if !o.over() && tiers.KindOf(s.fenced) != tiers.UnknownTopicOrPartition {
			s.log.Warn("partition fenced; this node no longer serves or uploads it", "reason", s.fenced)
		}
	case <-l.closing:
		l.closing, l.giveUp = nil, o.closeCtx.Done()
		s.closing = true
	case <-l.giveUp:
		l.abandon()
	}
}

// commitOverlapped commits a leader's log, and lets its followers copy the new records meanwhile (replicate.go).
//
// The followers' syncs of the previous append end just after the leader's, and so just after this one has begun. The
// loop therefore keeps publishing their progress, or that append would wait for this sync too. It handles no other
// event, so the log cannot be truncated or handed over during the sync, and the result needs no fencing token.
func (o *Owner) commitOverlapped(s *state) error {
	s.unsynced = true
	defer func() { s.unsynced = false }()
	s.isr.collectProgress(s)
	o.publish(s)
	if s.view.HighWatermark >= s.view.DurableEnd { // no earlier append is waiting
		return s.local.Commit()
	}
	log, done := s.local, make(chan error, 1)
	go func() { done <- log.Commit() }()
	for {
		select {
		case err := <-done:
			return err
		case <-s.progress.Changed():
			s.isr.collectProgress(s)
			o.publish(s)
		}
	}
}

// finished pairs an outcome with its job.
type finished struct {
	outcome
	job *started
}

// start hands the jobs of the last step to the scheduler.
func (l *looping) start(s *state) {
	if l.inFlight == nil {
		l.inFlight = make(map[*started]struct{})
	}
	for len(s.todo) > 0 && len(l.inFlight) < cap(l.owner.outcomes) {
		j := &started{job: s.todo[0]}
		s.todo = s.todo[1:]
		switch j.job.(type) {
		case pollJob, cleanJob, compareJob: // Close cancels these instead of waiting for them
		default:
			l.inFlight[j] = struct{}{}
		}
		outcomes, ctx, t := l.owner.outcomes, l.ctx, l.owner.tools()
		l.owner.deps.Scheduler.Go(j.point(), func() {
			if j.claimed.CompareAndSwap(false, true) {
				outcomes <- finished{j.run(ctx, t), j}
			}
		})
	}
}

// abandon stops waiting for workers. Queued jobs never start, and running ones are canceled.
func (l *looping) abandon() {
	l.cancel()
	for j := range l.inFlight {
		j.claimed.Store(true)
	}
	l.ended, l.abandoned = true, true
}

// publish stores a new View if the state has changed, and wakes the subscribers.
func (o *Owner) publish(s *state) {
	v := s.onView()
	if v == nil {
		return
	}
	old := o.view.Swap(v)
	s.onPublished(v)
	o.watchers.Wake()
	if old != nil && (old.wakes(v) || old.LogEnd != v.LogEnd && !o.id.alone()) { // replicas wait for the log end
		o.subs.Wake()
	}
}

// Close rejects new work, waits for the workers, and then syncs and closes the log. If ctx ends
// first, it abandons the uploads in progress and still closes the log.
func (o *Owner) Close(ctx context.Context) error {
	o.closeOnce.Do(func() {
		o.closeCtx = ctx
		close(o.closing)
	})
	<-o.done
	return o.closeErr
}

// onFence stops all activities. The loop keeps running until Close.
func (s *state) onFence(err error) {
	s.fenced = err
	s.stopActivities(err)
}

// onEnd runs after all workers stop and marks the next View as closed.
func (s *state) onEnd(abandoned bool) {
	if abandoned && !s.handedOff {
		s.log.Warn("partition closed with uploads in progress; the next startup cleans them up")
	}
	s.ended = tiers.E(tiers.Closed, "serve", s.place, "the partition is closed on this node")
	s.stopActivities(s.ended)
	if s.sealed() {
		s.wal.log.Detach()
		s.wal.diverged.Set(s.metrics.DivergedSegments, 0)
	}
	s.lagGauge.Set(s.metrics.CopyLag, 0)
	if s.failed != nil {
		s.metrics.Offline.Add(-1)
	}
}

// onClose closes the log. An earlier disk failure is not reported again.
func (s *state) onClose() error {
	if err := s.local.Close(); err != nil && s.failed == nil {
		return tiers.E(tiers.StorageFailed, "close", s.place, "%w", err)
	}
	return nil
}
