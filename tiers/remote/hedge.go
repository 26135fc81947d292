package remote

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// HedgeOptions configures WithHedge. Zero fields take their defaults.
type HedgeOptions struct {
	Least     time.Duration // minimum delay before a hedge, default 250 ms
	MaxBytes  int64         // largest hedged range, default 4 MiB
	PerSecond float64       // hedges, default 5
	Share     float64       // hedges per request, default 0.02
	// Registerer optionally exports hedge metrics.
	Registerer prometheus.Registerer
}

func (o HedgeOptions) withDefaults() HedgeOptions {
	if o.Least <= 0 {
		o.Least = 250 * time.Millisecond
	}
	if o.MaxBytes <= 0 {
		o.MaxBytes = 4 << 20
	}
	if o.PerSecond <= 0 {
		o.PerSecond = 5
	}
	if o.Share <= 0 {
		o.Share = 0.02
	}
	return o
}

// WithHedge returns b with hedged reads. A small ranged read that exceeds the p95 latency is sent
// again. The first success wins and the other request is cancelled.
//
// Writes and whole-object reads, such as that of the claim, are never hedged. PerSecond and Share
// limit the extra load on a slow store.
//
// Apply it on top of WithRetry, so that each request retries independently.
func WithHedge(b Bucket, o HedgeOptions) Bucket {
	o = o.withDefaults()
	h := &hedger{Bucket: b, o: o, budget: hedgeBudget{perSecond: o.PerSecond, share: o.Share, bySecond: o.PerSecond}}
	h.sent = counters(o.Registerer, "bucket", "hedges_total", "Slow ranged reads that were sent a second time, by whether the second request won.", "won")
	return h
}

// hedger overrides the read methods of the embedded bucket.
type hedger struct {
	Bucket
	o      HedgeOptions
	budget hedgeBudget
	gets   latencies // time to first byte
	reads  latencies // time to last byte
	sent   *prometheus.CounterVec
}

// hedgeBudget combines two token buckets: one fills with time, the other with requests. The second
// starts empty, so hedges never exceed their share.
type hedgeBudget struct {
	perSecond, share float64

	mu        sync.Mutex
	bySecond  float64
	byRequest float64
	at        time.Time
}

// request counts one more request.
func (b *hedgeBudget) request() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.byRequest = min(b.perSecond, b.byRequest+b.share)
}

// take takes a token from each bucket if both have one.
func (b *hedgeBudget) take(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.at.IsZero() {
		b.bySecond = min(b.perSecond, b.bySecond+now.Sub(b.at).Seconds()*b.perSecond)
	}
	b.at = now
	const one = 1 - 1e-9 // fifty times a fiftieth is a little less than one
	if b.bySecond < one || b.byRequest < one {
		return false
	}
	b.bySecond--
	b.byRequest = max(0, b.byRequest-1)
	return true
}

// latencies holds the most recent latencies of one kind of request.
type latencies struct {
	mu    sync.Mutex
	ring  [256]time.Duration
	n     int // total number of samples
	limit time.Duration
}

// add records a latency, and recomputes the percentile after every 16 samples.
func (l *latencies) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ring[l.n%len(l.ring)] = d
	l.n++
	if l.n%16 == 0 {
		known := slices.Clone(l.ring[:min(l.n, len(l.ring))])
		slices.Sort(known)
		l.limit = known[len(known)*95/100]
	}
}

// p95 returns the 95th percentile, or 0 if there are too few samples.
func (l *latencies) p95() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limit
}

// reply is the outcome of one of the two requests.
type reply[V any] struct {
	val   V
	err   error
	hedge bool
}

// race calls attemptRequest, and calls it again if it is slow. It returns the winning reply, a
// function that cancels the winner's context, and a channel for the cancelled loser's reply if that
// is still pending.
//
// A permanent error wins immediately. After a transient error, race waits for the other request.
func race[V any](ctx context.Context, h *hedger, l *latencies, attemptRequest func(context.Context, bool) (V, error)) (won reply[V], stop context.CancelFunc, other <-chan reply[V]) {
	h.budget.request()
	replies := make(chan reply[V], 2)
	w := newWaiting(ctx, max(h.o.Least, l.p95()))
	send := func(hedge bool) context.CancelFunc {
		actx, cancel := w.context(ctx)
		go func() {
			v, err := attemptRequest(actx, hedge)
			replies <- reply[V]{v, err, hedge}
		}()
		return cancel
	}
	stops := [2]context.CancelFunc{send(false), nil}
	defer w.pausableTimer.disarm()
	for under := 1; ; {
		select {
		case <-w.late:
			if h.budget.take(time.Now()) {
				stops[1] = send(true)
				under++
			}
			continue
		case won = <-replies:
		}
		under--
		mine, its := 0, 1
		if won.hedge {
			mine, its = 1, 0
		}
		good := won.err == nil || errors.Is(won.err, io.EOF)
		if good && !won.hedge || won.hedge {
			l.add(w.took()) // a lower bound on the first request's latency
		}
		if !good && transient(won.err) && under > 0 && ctx.Err() == nil {
			stops[mine]()
			continue
		}
		if stops[1] != nil {
			h.sent.WithLabelValues(wonLabel(good && won.hedge)).Inc()
		}
		if stops[its] != nil {
			stops[its]()
		}
		if under > 0 {
			other = replies
		}
		return won, stops[mine], other
	}
}

// waiting measures a call's latency. It pauses in the rate limiter, where a hedge would only queue
// too.
type waiting struct {
	pausableTimer *pausableTimer
	limit         time.Duration
	late          chan struct{}             // receives a value when the limit expires
	since         atomic.Pointer[time.Time] // when the limit expired
}

var errNeverCause = errors.New("the read is slow enough to be sent a second time") // never cancels a context

func newWaiting(ctx context.Context, limit time.Duration) *waiting {
	w := &waiting{limit: limit, late: make(chan struct{}, 1)}
	w.pausableTimer = &pausableTimer{outer: timerOf(ctx), cause: errNeverCause, over: func() {
		now := time.Now()
		w.since.Store(&now)
		w.late <- struct{}{}
	}}
	w.pausableTimer.arm(limit)
	return w
}

func (w *waiting) context(ctx context.Context) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancel(ctx)
	return pausableContext{inner, w.pausableTimer}, cancel
}

// took returns the elapsed time, excluding waits in the rate limiter.
func (w *waiting) took() time.Duration {
	if w.pausableTimer.disarm() {
		return w.limit - w.pausableTimer.rest()
	}
	if since := w.since.Load(); since != nil {
		return w.limit + time.Since(*since)
	}
	return w.limit // the timer is firing concurrently
}

func wonLabel(won bool) string {
	if won {
		return "true"
	}
	return "false"
}

// opened is the result of Get.
type opened struct {
	body io.ReadCloser
	o    Object
}

// Get hedges on the time to first byte.
func (h *hedger) Get(ctx context.Context, key string, r Range) (io.ReadCloser, Object, error) {
	if r.Len <= 0 || r.Len > h.o.MaxBytes {
		return h.Bucket.Get(ctx, key, r)
	}
	won, stop, other := race(ctx, h, &h.gets, func(ctx context.Context, _ bool) (opened, error) {
		body, o, err := h.Bucket.Get(ctx, key, r)
		return opened{body, o}, err
	})
	if other != nil {
		go func() {
			if late := <-other; late.err == nil {
				_ = late.val.body.Close() // the losing response
			}
		}()
	}
	if won.err != nil {
		stop()
		return nil, Object{}, won.err
	}
	return &stoppedBody{won.val.body, stop}, won.val.o, nil
}

// stoppedBody cancels its request's context when it is closed.
type stoppedBody struct {
	io.ReadCloser
	stop context.CancelFunc
}

func (b *stoppedBody) Close() error {
	defer b.stop()
	return b.ReadCloser.Close()
}

// ReadAt hedges the whole read. The second request has its own buffer, and neither writes to dst
// after ReadAt returns.
func (h *hedger) ReadAt(ctx context.Context, key string, dst []byte, off int64) (int, error) {
	if len(dst) == 0 || int64(len(dst)) > h.o.MaxBytes {
		return h.Bucket.ReadAt(ctx, key, dst, off)
	}
	var second []byte
	won, stop, other := race(ctx, h, &h.reads, func(ctx context.Context, hedge bool) (int, error) {
		if !hedge {
			return h.Bucket.ReadAt(ctx, key, dst, off)
		}
		second = make([]byte, len(dst))
		return h.Bucket.ReadAt(ctx, key, second, off)
	})
	defer stop()
	if other != nil && won.hedge {
		<-other // it was cancelled, and writes to dst until it returns
	}
	if won.hedge {
		copy(dst, second[:won.val])
	}
	return won.val, won.err
}
