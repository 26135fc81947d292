package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/tiers/pause"
)

// RetryOptions configures WithRetry. Zero fields take their defaults.
type RetryOptions struct {
	Attempts     int           // per call, or per download without progress; default 6
	Base         time.Duration // initial backoff limit, doubled per attempt; default 100 ms
	ThrottleBase time.Duration // the same after ErrThrottled, default 500 ms
	Cap          time.Duration // maximum backoff, default 3 s

	AttemptTimeout     time.Duration // of one attempt, default 10 s, plus its bytes at 1 MiB/s
	CallTimeout        time.Duration // of all attempts, default 60 s, plus the bytes at 1 MiB/s
	ConditionalTimeout time.Duration // of all attempts of a conditional Put, default 15 s

	Logger     hclog.Logger          // optional; logs retries at debug level
	Registerer prometheus.Registerer // optional
	// Jitter picks a delay in [0, limit]. If nil, the delay is uniformly random.
	Jitter func(limit time.Duration) time.Duration
}

func (o RetryOptions) withDefaults() RetryOptions {
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&o.Base, 100 * time.Millisecond},
		{&o.ThrottleBase, 500 * time.Millisecond},
		{&o.Cap, 3 * time.Second},
		{&o.AttemptTimeout, 10 * time.Second},
		{&o.CallTimeout, time.Minute},
		{&o.ConditionalTimeout, 15 * time.Second},
	} {
		if *d.field <= 0 {
			*d.field = d.value
		}
	}
	if o.Attempts <= 0 {
		o.Attempts = 6
	}
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	if o.Jitter == nil {
		o.Jitter = func(limit time.Duration) time.Duration { return rand.N(limit + 1) }
	}
	return o
}

// slowest is the minimum average rate of a transfer whose driver reports no progress.
const slowest = 1 << 20 // bytes per second

func transferTime(bytes int64) time.Duration {
	return time.Duration(bytes) * (time.Second / time.Duration(slowest))
}

// WithRetry returns b with retries for transient failures. Permanent errors, such as a missing key,
// a failed condition or denied access, are returned immediately.
//
// A conditional Put could conflict with its own earlier attempt, so after an unknown outcome the
// object is read back. The Put succeeds if the content matches, is retried if nothing changed, and
// otherwise returns ErrUnknownOutcome.
//
// An interrupted Get resumes if the ETag is unchanged. A listing resumes after its last key.
func WithRetry(b Bucket, o RetryOptions) Bucket {
	o = o.withDefaults()
	return &retrier{
		Bucket:  b,
		o:       o,
		budget:  retryBudget{tokens: budgetMax},
		broken:  counter(o.Registerer, "object", "bodies_broken_total", "Interrupted or stalled downloads that were resumed."),
		retries: counters(o.Registerer, "object", "retries_total", "Retried object store calls.", "op"),
	}
}

// retrier adds retries to the embedded bucket.
type retrier struct {
	Bucket
	o       RetryOptions
	budget  retryBudget
	retries *prometheus.CounterVec
	broken  prometheus.Counter
}

// retryBudget limits fast retries to a fifth of all calls, after a burst. Without a token, a retry
// uses the maximum backoff, so that an outage does not multiply the load.
type retryBudget struct {
	mu     sync.Mutex
	tokens float64
}

const (
	budgetMax      = 50
	budgetPerCall  = 0.2
	budgetPerRetry = 1
)

func (b *retryBudget) earn() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tokens = min(budgetMax, b.tokens+budgetPerCall)
}

func (b *retryBudget) spend() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tokens < budgetPerRetry {
		return false
	}
	b.tokens -= budgetPerRetry
	return true
}

// transient reports whether a retry may succeed.
func transient(err error) bool {
	for _, e := range []error{ErrThrottled, ErrUnavailable, ErrConflict, ErrUnknownOutcome, errAttemptTimeout} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

var (
	errAttemptTimeout = fmt.Errorf("%w: request timed out", ErrUnavailable)
	errCallTimeout    = fmt.Errorf("%w: retries timed out", ErrUnavailable)
)

// attempt runs call with the timeout of one attempt for size bytes. It reports that timeout as
// errAttemptTimeout, which differs from the caller's own deadline.
func (r *retrier) attempt(ctx context.Context, size int64, call func(context.Context) error) error {
	actx, cancel := WithPatience(ctx, r.o.AttemptTimeout+transferTime(size), errAttemptTimeout)
	defer cancel()
	return ownTimeout(ctx, actx, call(actx))
}

// ownTimeout distinguishes the attempt's timeout from the caller's cancellation.
func ownTimeout(ctx, actx context.Context, err error) error {
	switch {
	case err == nil, ctx.Err() != nil, actx.Err() == nil, !errors.Is(context.Cause(actx), errAttemptTimeout):
		return err
	case errors.Is(err, context.Canceled): // not wrapped, because the caller did not cancel
		return fmt.Errorf("%w: %s", errAttemptTimeout, err.Error())
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, errAttemptTimeout):
		return fmt.Errorf("%w: %w", errAttemptTimeout, err)
	}
	return err // the call failed for another reason just before the timeout
}

// tries counts the attempts of one call and waits between them.
type tries struct {
	r      *retrier
	op     string
	key    string
	failed int
}

func (r *retrier) tries(op, key string) *tries {
	r.budget.earn()
	return &tries{r: r, op: op, key: key}
}

// again waits before the next attempt and returns nil. It returns an error instead if err is
// permanent, the attempts are exhausted or ctx has ended.
func (t *tries) again(ctx context.Context, err error) error {
	t.failed++
	switch {
	case ctx.Err() != nil:
		return gaveUp(ctx, err)
	case !transient(err):
		return err
	case t.failed >= t.r.o.Attempts:
		return fmt.Errorf("gave up after %d attempts: %w", t.failed, err)
	}
	wait := t.delay(err)
	t.r.retries.WithLabelValues(t.op).Inc()
	t.r.o.Logger.Debug("retrying object store request", "op", t.op, "key", t.key, "attempt", t.failed, "retry_in", wait, "err", err)
	if !pause.For(ctx, wait) {
		return gaveUp(ctx, err)
	}
	return nil
}

// gaveUp combines the context's error with the store's last error. The retrier's own timeout is
// reported as ErrUnavailable, not as the caller's deadline.
func gaveUp(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case !errors.Is(cause, errCallTimeout) && errors.Is(err, ctx.Err()):
		return err
	case !errors.Is(cause, errCallTimeout):
		return fmt.Errorf("%w; last error: %w", ctx.Err(), err)
	case errors.Is(err, context.DeadlineExceeded):
		return errCallTimeout
	default:
		return fmt.Errorf("%w; last error: %w", errCallTimeout, err)
	}
}

// maxRetryAfter caps the delay that a store can request.
const maxRetryAfter = 20 * time.Second

func (t *tries) delay(err error) time.Duration {
	return max(t.backOff(err), min(maxRetryAfter, retryAfterOf(err)))
}

func (t *tries) backOff(err error) time.Duration {
	if !t.r.budget.spend() {
		return t.r.o.Cap
	}
	first := t.r.o.Base
	if errors.Is(err, ErrThrottled) {
		first = t.r.o.ThrottleBase
	}
	return t.r.o.Jitter(min(t.r.o.Cap, first<<min(t.failed-1, 16)))
}

// do repeats an idempotent call until it succeeds, fails permanently or times out.
func (r *retrier) do(ctx context.Context, op, key string, size int64, call func(context.Context) error) error {
	ctx, cancel := WithPatience(ctx, r.o.CallTimeout+transferTime(size), errCallTimeout)
	defer cancel()
	t := r.tries(op, key)
	for {
		err := r.attempt(ctx, size, call)
		if err == nil || errors.Is(err, io.EOF) && op == "read" {
			return err
		}
		if err = t.again(ctx, err); err != nil {
			return Fail(op, key, err)
		}
	}
}

// ReadAt repeats the whole read after a failure.
func (r *retrier) ReadAt(ctx context.Context, key string, dst []byte, off int64) (n int, err error) {
	err = r.do(ctx, "read", key, int64(len(dst)), func(ctx context.Context) error {
		n, err = r.Bucket.ReadAt(ctx, key, dst, off)
		return err
	})
	return n, err
}

// Stat retries after a failure.
func (r *retrier) Stat(ctx context.Context, key string) (o Object, err error) {
	err = r.do(ctx, "stat", key, 0, func(ctx context.Context) error {
		o, err = r.Bucket.Stat(ctx, key)
		return err
	})
	return o, err
}

// Delete retries all keys after a failure.
func (r *retrier) Delete(ctx context.Context, keys ...string) error {
	if len(keys) == 0 {
		return nil
	}
	const perKey = 16 << 10 // allows a second for every 64 keys
	return r.do(ctx, "delete", keys[0], int64(len(keys))*perKey, func(ctx context.Context) error {
		return r.Bucket.Delete(ctx, keys...)
	})
}

// AbortStale restarts after a failure.
func (r *retrier) AbortStale(ctx context.Context, olderThan time.Duration) (total int, err error) {
	err = r.do(ctx, "abort stale uploads", "", 0, func(ctx context.Context) error {
		n, aerr := r.Bucket.AbortStale(ctx, olderThan)
		total += n
		return aerr
	})
	return total, err
}
