// Package diskgate delays writes to a disk until eviction has made room for them.
//
// Free space is measured only now and then, and a burst of writes could use all of it between two
// measurements. Each measurement therefore grants a credit. A write takes its size from the credit
// before it starts, and waits in line if none is left. Writes that are admitted but unfinished may
// be missing from a measurement, so they count against the next credit too.
//
// Waiting helps only if space will be freed. Otherwise the gate is opened, and the disk itself
// rejects writes once it is full.
package diskgate

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"
)

// Gate admits the writes of one disk. It is safe for concurrent use. A nil Gate admits everything.
type Gate struct {
	full func() error
	low  chan struct{}

	mu        sync.Mutex
	admitted  int64 // bytes since the start
	finished  int64 // the part of admitted that was written or withdrawn
	limit     int64 // writes wait once admitted has reached it
	lowAt     int64 // Low signals once admitted has reached it
	overdraft int64 // see Overdraw
	open      bool
	reason    string
	waiters   list.List // of *waiter, oldest first
	waited    time.Duration
}

type waiter struct {
	bytes    int64
	admitted chan struct{}
}

// New returns an open gate. full returns an error while the disk rejects writes; it must not block.
func New(full func() error) *Gate { return &Gate{full: full, low: make(chan struct{}, 1), open: true} }

// Admit waits until n bytes may be written, or until stop is closed. Unless it returns an error, the
// caller must call Done after the write.
func (g *Gate) Admit(ctx context.Context, n int, stop <-chan struct{}) error {
	if g == nil || n == 0 {
		return nil
	}
	place, w := g.enter(int64(n))
	if w == nil {
		return nil
	}
	began := time.Now()
	select {
	case <-w.admitted:
	case <-stop:
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.waited += time.Since(began)
	select {
	case <-w.admitted:
		return nil
	default:
	}
	g.waiters.Remove(place)
	if ctx.Err() != nil {
		return fmt.Errorf("the write was still waiting for disk space (%w); %s", context.Cause(ctx), g.reason)
	}
	g.admitted += w.bytes
	return nil
}

// enter admits a write, or else puts it in line and returns its place.
func (g *Gate) enter(n int64) (*list.Element, *waiter) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.waiters.Len() == 0 && g.hasCredit() {
		g.take(n)
		return nil, nil
	}
	if g.waiters.Len() == 0 {
		g.signalLow()
	}
	w := &waiter{n, make(chan struct{})}
	return g.waiters.PushBack(w), w
}

// hasCredit ignores the size of the next write, which could otherwise exceed every credit.
func (g *Gate) hasCredit() bool { return g.open || g.admitted < g.limit && g.full() == nil }

func (g *Gate) take(n int64) {
	g.admitted += n
	if !g.open && g.admitted >= g.lowAt {
		g.signalLow()
	}
}

func (g *Gate) signalLow() {
	select {
	case g.low <- struct{}{}:
	default: // a signal is already pending
	}
}

// Overdraw admits n bytes without credit, from an allowance that only a positive credit renews. It
// is for followers, whose leader cannot upload a segment before they have all of it. If it returns
// true, the caller must call Done.
func (g *Gate) Overdraw(n int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.overdraft <= 0 {
		return false
	}
	g.overdraft -= int64(n)
	g.admitted += int64(n)
	return true
}

// Done ends an admitted write of n bytes, whether or not it succeeded.
func (g *Gate) Done(n int) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.finished += int64(n)
}

// Low signals that half of the credit is used, or that a write has begun to wait.
func (g *Gate) Low() <-chan struct{} { return g.low }

// Grant is the result of a measurement.
type Grant struct {
	Finished  int64  // Status.Finished before the measurement
	Credit    int64  // bytes that may be written; not positive if writes must wait
	Overdraft int64  // the allowance of Overdraw
	Open      bool   // no write waits
	Reason    string // for the error of a write that gives up
}

// Grant replaces the credit, and admits the waiting writes that it covers.
func (g *Gate) Grant(r Grant) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.limit, g.lowAt, g.open, g.reason = r.Finished+r.Credit, r.Finished+r.Credit/2, r.Open, r.Reason
	if r.Credit > 0 {
		g.overdraft = r.Overdraft
	}
	for g.waiters.Len() > 0 && g.hasCredit() {
		w, _ := g.waiters.Remove(g.waiters.Front()).(*waiter)
		g.take(w.bytes)
		close(w.admitted)
	}
}

// Status describes the writes at a gate.
type Status struct {
	Finished int64         // bytes since the start
	Waiting  int           // writes
	Waited   time.Duration // the sum of all waits that have ended
}

// Status returns the current status.
func (g *Gate) Status() Status {
	g.mu.Lock()
	defer g.mu.Unlock()
	return Status{g.finished, g.waiters.Len(), g.waited}
}
