package partition

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// A job is a value that a worker runs away from the loop. It may run late, when
// everything that it was planned on has changed.
type job interface {
	point() Point
	run(ctx context.Context, t tools) outcome
}

// An outcome is what a worker brings back to the loop. A method on that finds
// its tokens stale must change nothing that they guard.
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
	s.onTick()           // leftovers and the first copy
	s.evictor.refresh(s) // what lay below the log start already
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

// looping is what the loop itself keeps besides the state.
type looping struct {
	owner   *Owner
	ctx     context.Context // of all workers
	cancel  context.CancelFunc
	timer   *time.Timer
	under   map[*started]struct{} // jobs handed out whose outcome is waited for
	fence   <-chan struct{}       // nil once seen
	closing <-chan struct{}       // nil once seen
	giveUp  <-chan struct{}       // ends the wait for workers

	// Callers to notify after the View is published.
	appended []*appendCall
	ran      chan struct{}

	ended     bool
	abandoned bool // some worker may still run
}

// finishStep publishes what the last step did: the View first, then the
// acks (P1), then the jobs.
func (l *looping) finishStep(s *state) {
	s.saveDamage()
	l.owner.publish(s)
	for _, c := range l.appended {
		l.owner.appendBudget.Release(l.owner.budgetOf(c))
		close(c.done)
	}
	if l.ran != nil {
		close(l.ran)
	}
	l.appended, l.ran = nil, nil
	s.onPlan()
	l.start(s)
	if s.closing && len(l.under) == 0 {
		l.ended = true
	}
}

// wait takes the next event.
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
		s.onAppend(l.appended)
	case m := <-o.mail:
		m.step(s)
		l.ran = m.ran
	case done := <-o.outcomes:
		delete(l.under, done.job)
		done.outcome.on(s)
	case <-s.isr.progress.news:
		s.isr.collectProgress(s)
	case <-s.walChanged(): // the next View reads the WAL
	case <-s.damage.changed: // finishStep saves the reports
	case <-l.timer.C:
		s.onTick()
	case h := <-o.successors:
		s.onHandoff(h)
		l.abandon() // worker results are no longer needed
	case <-l.fence:
		l.fence = nil
		l.cancel() // saves work; the registry's fence is what protects
		s.onFence(o.fencedErr("serve"))
		if !o.over() { // purges and elections are logged by their initiator
			s.log.Warn("partition fenced; this node no longer serves or uploads it", "reason", s.fenced)
		}
	case <-l.closing:
		l.closing, l.giveUp = nil, o.closeCtx.Done()
		s.closing = true
	case <-l.giveUp:
		l.abandon()
	}
}

// finished is an outcome with the job that it is of.
type finished struct {
	outcome
	job *started
}

// start hands the jobs of the last step to the scheduler.
func (l *looping) start(s *state) {
	if l.under == nil {
		l.under = make(map[*started]struct{})
	}
	for len(s.todo) > 0 && len(l.under) < cap(l.owner.outcomes) {
		j := &started{job: s.todo[0]}
		s.todo = s.todo[1:]
		switch j.job.(type) {
		case pollJob, cleanJob: // Close cancels these instead of waiting for them
		default:
			l.under[j] = struct{}{}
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
	for j := range l.under {
		j.claimed.Store(true)
	}
	l.ended, l.abandoned = true, true
}

// publish stores a new View, if there is a difference, and wakes those who wait
// for one.
func (o *Owner) publish(s *state) {
	v := s.onView()
	if v == nil {
		return
	}
	old := o.view.Swap(v)
	s.onPublished(v)
	if old != nil && (old.wakes(v) || old.LogEnd != v.LogEnd && !o.id.alone()) { // replicas wait for the log end
		o.subs.wake()
	}
}

// Close refuses new work, lets workers end, syncs, closes the log cleanly and
// returns. If ctx ends first, copies are abandoned and the log is closed all the
// same.
func (o *Owner) Close(ctx context.Context) error {
	o.closeOnce.Do(func() {
		o.closeCtx = ctx
		close(o.closing)
	})
	<-o.done
	return o.closeErr
}

// onFence ends everything but Close.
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
		s.metrics.diverged(&s.wal.diverged, 0)
	}
	s.metrics.lag(&s.lagGauge, 0)
	if s.failed != nil {
		s.metrics.disk(-1)
	}
}

// onClose closes the log. An earlier disk failure is not reported again.
func (s *state) onClose() error {
	if err := s.local.Close(); err != nil && s.failed == nil {
		return tiers.E(tiers.StorageFailed, "close", s.place, "%w", err)
	}
	return nil
}
