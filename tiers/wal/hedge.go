package wal

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// A write is repeated once it has taken twice the median, and at least minHedgeDelay.
	minHedgeDelay = 50 * time.Millisecond
	// Each write earns hedgeShare of a repetition, and up to hedgeBurst are saved.
	hedgeShare = 0.08
	hedgeBurst = 8
)

// hedger repeats slow writes of one kind and size. Both requests store the same bytes under the same
// key, so the loser leaves no object of its own.
//
// It does not cancel the loser. MinIO saves a copy of an object before it overwrites it, and if that
// request is cancelled, the copy stays on its drive even after the object is deleted.
type hedger struct {
	mu      sync.Mutex
	samples [31]time.Duration // a ring of the latest latencies
	writes  int
	budget  float64

	unfinished sync.Map // has a channel for each request in flight, which is closed when it ends
}

// delay returns how long a write may take before it is repeated.
func (h *hedger) delay() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.writes == 0 {
		return time.Hour
	}
	known := slices.Sorted(slices.Values(h.samples[:min(h.writes, len(h.samples))]))
	return max(2*known[len(known)/2], minHedgeDelay)
}

func (h *hedger) observe(took time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.samples[h.writes%len(h.samples)] = took
	h.writes, h.budget = h.writes+1, min(h.budget+hedgeShare, hedgeBurst)
}

func (h *hedger) spend() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.budget < 1 {
		return false
	}
	h.budget--
	return true
}

// do calls write, and calls it a second time if it is slow. It returns at the first success.
func (h *hedger) do(ctx context.Context, m metrics, write func(context.Context) error) (err error) {
	began, results := time.Now(), make(chan error, 2)
	attempt := func() {
		ended := make(chan struct{})
		h.unfinished.Store(ended, nil)
		go func() {
			results <- write(ctx)
			h.unfinished.Delete(ended)
			close(ended)
		}()
	}
	slow := time.NewTimer(h.delay())
	defer slow.Stop()
	attempt()
	for running := 1; running > 0; {
		select {
		case <-slow.C:
			if h.spend() {
				m.hedges.Inc()
				running++
				attempt()
			}
		case err = <-results:
			if running--; err == nil {
				h.observe(time.Since(began))
				return nil
			}
		}
	}
	return err
}

// awaitObjectWrites waits for the requests for WAL objects that are in flight. A loser among them
// could create its object again after it was deleted.
func (w *WAL) awaitObjectWrites(ctx context.Context) error {
	var requests []chan struct{}
	for i := range w.objectWrites {
		for key := range w.objectWrites[i].unfinished.Range {
			ended, _ := key.(chan struct{})
			requests = append(requests, ended)
		}
	}
	for _, ended := range requests {
		if err := w.wait(ctx, ended); err != nil {
			return err
		}
	}
	return nil
}

// objectHedger returns the hedger for a WAL object. Large objects take longer, so each range of
// sizes has its own median.
func (w *WAL) objectHedger(size int) *hedger {
	class := 0
	for limit := 256 << 10; size > limit && class < len(w.objectWrites)-1; limit *= 4 {
		class++
	}
	return &w.objectWrites[class]
}
