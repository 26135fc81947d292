package s3wire

import (
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
)

// flight records what happened to one request on the wire. It is passed in the context, because the
// SDKs between Bucket and Transport replace the transport's errors with their own.
type flight struct {
	began   time.Time
	grace   time.Duration   // added to the header timeout for work that the store does first
	pass    *remote.Passage // nil for requests that are not limited
	ifMatch string          // sent unquoted as If-Match, if set

	// For a request that lists. The transport sets truncated before the driver returns.
	listing   string // the root element that the response must have
	truncated bool   // another page follows

	// For a request that reads a setting. The transport sets body before the driver returns.
	setting bool
	body    []byte // nil without a successful response

	mu    sync.Mutex
	conn  bool          // a connection was established, so bytes may have reached the store
	err   error         // of the transport
	after time.Duration // Retry-After of the response
}

type flightKey struct{}

func withFlight(ctx context.Context, f *flight) context.Context {
	return context.WithValue(ctx, flightKey{}, f)
}

// flightOf never returns nil. An SDK's own requests, such as for credentials, get an unused flight.
func flightOf(ctx context.Context) *flight {
	if f, ok := ctx.Value(flightKey{}).(*flight); ok {
		return f
	}
	return &flight{}
}

func (f *flight) headerGrace() time.Duration { return f.grace }

func (f *flight) reached() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.conn = true
	f.pass.Sent()
}

// responded records the response's status and Retry-After delay.
func (f *flight) responded(resp *http.Response) {
	after := retryAfter(resp.Header.Get("Retry-After"), time.Now())
	f.pass.Answered(resp.StatusCode, after)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.after = after
}

// retryAfter parses a header of seconds or a date. An invalid value yields 0.
func retryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseInt(header, 10, 32); err == nil {
		return time.Duration(max(0, seconds)) * time.Second
	}
	if at, err := http.ParseTime(header); err == nil {
		return max(0, at.Sub(now))
	}
	return 0
}

func (f *flight) retryAfter() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.after
}

func (f *flight) reachedStore() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.conn
}

func (f *flight) failed(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

// cause returns the transport's error if there was one, and otherwise the SDK's error err.
func (f *flight) cause(err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return f.err
	}
	return err
}
