package kafka

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"
)

// Slow transfers hold memory for a long time. Slow and new clients therefore share half of
// each budget, and delay only each other.

const (
	// fastRate is the rate, in bytes per second, below which a client is slow.
	fastRate = 1 << 20
	// large is the minimum size of a response that is used to measure a client's rate.
	large = 64 << 10
)

// budget is a memory limit in bytes.
type budget struct {
	*semaphore.Weighted // the whole budget
	all                 int64
	half                *semaphore.Weighted // the share that slow clients may use
	most                int64               // size of half
}

func newBudget(n int) *budget { return newBudgetFor(n, n/2) }

// newBudgetFor returns a budget with the given share for slow clients.
func newBudgetFor(n, slow int) *budget {
	half := max(1, int64(slow))
	return &budget{semaphore.NewWeighted(int64(n)), int64(n), semaphore.NewWeighted(half), half}
}

// try reserves n bytes if they are available. Slow clients together never get more than most.
func (r *budget) try(n int64, slow bool) bool {
	if slow && !r.half.TryAcquire(n) {
		return false
	}
	if r.TryAcquire(n) {
		return true
	}
	if slow {
		r.half.Release(n)
	}
	return false
}

// take reserves n bytes, and waits until they are available.
func (r *budget) take(ctx context.Context, n int64, slow bool) error {
	if slow {
		if err := r.half.Acquire(ctx, n); err != nil {
			return err
		}
	}
	err := r.Acquire(ctx, n)
	if err != nil && slow {
		r.half.Release(n)
	}
	return err
}

// free releases n bytes.
func (r *budget) free(n int64, slow bool) {
	r.Release(n)
	if slow {
		r.half.Release(n)
	}
}

// pace measures how fast a consumer receives responses. The kernel buffers writes, so a response
// counts as received when the next request arrives. The handler owns it.
type pace struct {
	sent  int       // size of the last large response; 0 once it is measured
	since time.Time // when sending that response began
	speed int       // bytes per second; 0 if unknown
}

// responseStarted records the start of a response.
func (p *pace) responseStarted(size int, now time.Time) {
	if size >= large {
		p.sent, p.since = size, now
	}
}

// requestArrived records the arrival of the next request.
func (p *pace) requestArrived(at time.Time) {
	took := at.Sub(p.since)
	if p.sent > 0 && took >= 0 { // otherwise the request was sent before the response arrived
		p.speed = int(float64(p.sent) / max(took, time.Millisecond).Seconds())
	}
	p.sent = 0
}

func (p *pace) slow() bool { return p.speed < fastRate }

// most returns the size limit of the next response: one second at the consumer's rate.
func (p *pace) most() int { return max(p.speed, fastRate) }
