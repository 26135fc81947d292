package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// coldRead is a completed read from the bucket.
type coldRead struct {
	p *pull
	r readOutcome
}

// goCold reads a partition from the bucket on a separate goroutine. A fetch does not repeat an
// attempt that returned nothing.
func (f *fetching) goCold(p *pull) {
	n, minOne := f.coldBudget(p)
	minOne = minOne && !f.first
	if p.cold == coldOver {
		return
	}
	if f.colds >= maxColds || n == 0 && !minOne && f.colds > 0 {
		p.cold = coldQueued // running reads may return less than their reservation
		return
	}
	if n == 0 && !minOne {
		return
	}
	if n > 0 {
		if n = f.reserveCold(n); n == 0 {
			return
		}
	}
	p.cold = coldRunning
	f.colds++
	p.promised, p.first = n, minOne
	f.promised += n
	f.first = f.first || minOne
	ctx, left, done := f.coldCtx, f.left, f.coldDone
	go func() {
		r := f.readAside(ctx, p, n, minOne)
		f.srv.waiting.Release(int64(n))
		select {
		case done <- coldRead{p, r}:
		case <-left:
			for _, b := range r.buffers {
				f.srv.buffers.put(b)
			}
			f.srv.responses.free(r.reserved, f.slow)
		}
	}()
}

// maxPrefetched is the number of queued partitions for which one fetch starts a prefetch.
const maxPrefetched = 128

// prefetch overlaps the first requests of the partitions that wait for their turn. Otherwise each
// would pay two round trips to the bucket in sequence, however few records it has.
func (f *fetching) prefetch() {
	left := maxPrefetched
	for _, p := range f.pulls {
		if log, ok := p.log.(interface{ Prefetch(from tiers.Offset) }); ok && p.cold == coldQueued && left > 0 {
			log.Prefetch(p.at)
			left--
		}
	}
}

// readAside is read for use outside the handler goroutine. A panic becomes the partition's error.
func (f *fetching) readAside(ctx context.Context, p *pull, n int, minOne bool) (out readOutcome) {
	defer f.srv.recoverPartition(p.want.name, p.want.index, func() {
		out = readOutcome{reserved: int64(n), err: errors.New("the read failed; see the server log")}
	})
	return f.read(ctx, p, n, minOne)
}

// reserveCold is like reserve, for a read from the bucket. Such reads together hold at most half of
// the budget while they wait, so that an unresponsive bucket cannot block reads from local disk.
func (f *fetching) reserveCold(n int) int {
	n = min(n, max(1, f.srv.lim.InFlightResponseBytes/2))
	if !f.srv.waiting.TryAcquire(int64(n)) {
		if f.reserved > 0 || f.colds > 0 {
			return 0
		}
		n = min(n, 1<<20)
		if f.srv.waiting.Acquire(f.coldCtx, int64(n)) != nil {
			return 0
		}
	}
	got := f.reserve(n)
	f.srv.waiting.Release(int64(n - got))
	return got
}

// warmed adds a completed remote read to the response.
func (f *fetching) warmed(c coldRead) {
	f.colds--
	f.promised -= c.p.promised
	f.first = f.first && !c.p.first
	c.p.cold = coldOver
	c.r.res.Remote = true // a relayed read does not report its source
	had := c.p.size
	if f.bring(c.p, c.r); c.p.size > had || len(c.p.tail) > 0 {
		c.p.cold = coldNone // a fetch that waits for min_bytes may find the next records in the bucket too
	}
	f.nextCold()
}

// nextCold starts the remote read that has been queued longest, so that no partition starves.
func (f *fetching) nextCold() {
	for _, p := range f.pulls {
		if p.cold == coldQueued && f.colds < maxColds {
			p.cold = coldNone
			f.goCold(p)
		}
	}
}

// lastColds gives running reads from the bucket a little more time.
func (f *fetching) lastColds(gone context.Context) {
	if f.colds == 0 {
		return
	}
	timer := time.NewTimer(coldGrace)
	defer timer.Stop()
	for f.colds > 0 {
		select {
		case r := <-f.coldDone:
			f.warmed(r)
		case <-timer.C:
			return
		case <-gone.Done():
			return
		}
	}
}
