package remote

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A request delayed by the rate limiter must not be mistaken for an unresponsive store. The
// timeouts of this package and the drivers therefore pause while a Gate holds the request.

// pausableTimer is a timer that can be paused. Pausing it also pauses the enclosing timers.
type pausableTimer struct {
	outer *pausableTimer // may be nil
	over  func()         // called once, when the time is up
	cause error
	limit time.Duration // what ReportProgress resets the timer to; 0 ignores progress

	mu    sync.Mutex
	timer *time.Timer   // runs only while armed and not held
	left  time.Duration // time remaining when timer was started
	since time.Time     // when timer was started
	armed bool
	held  int // number of requests that the Gate is delaying
	round int // distinguishes the current timer from stopped ones
}

type timerKey struct{}

func timerOf(ctx context.Context) *pausableTimer {
	p, _ := ctx.Value(timerKey{}).(*pausableTimer)
	return p
}

// arm restarts the timer with duration d.
func (p *pausableTimer) arm(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.halt()
	p.armed, p.left = true, d
	if p.held == 0 {
		p.run()
	}
}

// disarm stops the timer and reports whether it had not yet expired.
func (p *pausableTimer) disarm() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.halt()
	was := p.armed
	p.armed = false
	return was
}

// rest returns the time that remained when the timer was disarmed.
func (p *pausableTimer) rest() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.left
}

func (p *pausableTimer) run() {
	p.round++
	p.since = time.Now()
	round := p.round
	p.timer = time.AfterFunc(p.left, func() { p.fire(round) })
}

func (p *pausableTimer) halt() {
	if p.timer == nil {
		return
	}
	p.timer.Stop()
	p.timer = nil
	p.left = max(0, p.left-time.Since(p.since))
}

func (p *pausableTimer) fire(round int) {
	p.mu.Lock()
	up := p.armed && p.held == 0 && p.round == round
	if up {
		p.armed, p.timer = false, nil
	}
	p.mu.Unlock()
	if up {
		p.over()
	}
}

func (p *pausableTimer) hold() {
	for ; p != nil; p = p.outer {
		p.mu.Lock()
		p.held++
		p.halt()
		p.mu.Unlock()
	}
}

func (p *pausableTimer) release() {
	for ; p != nil; p = p.outer {
		p.mu.Lock()
		if p.held--; p.held == 0 && p.armed {
			p.run()
		}
		p.mu.Unlock()
	}
}

// pausableContext is a context that ends with DeadlineExceeded when its pausableTimer expires.
type pausableContext struct {
	context.Context //nolint:containedctx // the type is itself a context
	own             *pausableTimer
}

func (p pausableContext) Value(key any) any {
	if key == (timerKey{}) {
		return p.own
	}
	return p.Context.Value(key)
}

func (p pausableContext) Err() error {
	err := p.Context.Err()
	if err != nil && errors.Is(context.Cause(p.Context), p.own.cause) {
		return context.DeadlineExceeded
	}
	return err
}

// WithPatience is like context.WithTimeoutCause, but the timeout pauses while a Gate delays one of
// the context's requests. cause must not be nil.
func WithPatience(ctx context.Context, d time.Duration, cause error) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(ctx)
	p := &pausableTimer{outer: timerOf(ctx), cause: cause, limit: d, over: func() { cancel(cause) }}
	p.arm(d)
	return pausableContext{inner, p}, func() {
		p.disarm()
		cancel(nil)
	}
}

// ReportProgress restarts every WithPatience timeout of ctx. A driver calls it as a transfer
// advances, so that the transfer times out for lack of progress and not for being slow.
func ReportProgress(ctx context.Context) {
	for p := timerOf(ctx); p != nil; p = p.outer {
		p.mu.Lock()
		if p.armed && p.limit > 0 {
			p.left, p.since = p.limit, time.Now()
			if p.timer != nil {
				p.timer.Reset(p.limit)
			}
		}
		p.mu.Unlock()
	}
}
