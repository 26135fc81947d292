package s3wire

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
)

// errLocal marks a failure to read the request body, which is not the store's fault.
var errLocal = errors.New("read the data to upload")

// errDetached is returned for reads of a request body after its request has finished.
var errDetached = errors.New("the HTTP client read an upload's body after the request had ended")

// Transport is the drivers' http.RoundTripper. It enforces timeouts that the SDKs lack and records
// the causes of errors, which they discard.
type Transport struct {
	base     *trustingPool
	settings HTTP

	// Created once, because the watch is armed with them every few KiB.
	errNotSent, errNotReceived error
}

// NewTransport returns a Transport with its own connection pool. HTTP/2 is disabled to avoid
// head-of-line blocking.
func NewTransport(h HTTP) *Transport {
	proxy := h.Proxy
	if proxy == nil {
		proxy = http.ProxyFromEnvironment
	}
	return &Transport{
		settings:       h,
		errNotSent:     fmt.Errorf("upload stalled for %s", h.Stall),
		errNotReceived: fmt.Errorf("download stalled for %s", h.Stall),
		base: newTrustingPool(h.Roots, &http.Transport{
			Proxy:               proxy,
			DialContext:         (&net.Dialer{Timeout: h.Dial, KeepAlive: 30 * time.Second, Control: limitUnsent}).DialContext,
			TLSHandshakeTimeout: h.TLS,
			TLSClientConfig:     h.TLSConfig,
			MaxIdleConnsPerHost: h.IdleConns,
			IdleConnTimeout:     90 * time.Second,
			DisableCompression:  true,
			WriteBufferSize:     32 << 10,
			ReadBufferSize:      32 << 10,
		}),
	}
}

// CloseIdleConnections closes the connections that no request uses.
func (t *Transport) CloseIdleConnections() { t.base.current.Load().CloseIdleConnections() }

// RoundTrip sends req once. The request body is not read after it returns.
func (t *Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	f := flightOf(req.Context())
	ctx, cancel := context.WithCancelCause(req.Context())
	w := newWatch(cancel)
	header := t.settings.Header + f.headerGrace()
	var conn net.Conn
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(got httptrace.GotConnInfo) { conn = got.Conn; f.reached() },
		WroteRequest: func(httptrace.WroteRequestInfo) {
			w.armUnlessResponded(header, fmt.Errorf("no response within %s", header))
		},
	})
	out := req.WithContext(ctx)
	if f.ifMatch != "" {
		out.Header = req.Header.Clone()
		out.Header.Set("If-Match", f.ifMatch)
	}
	var body *outgoing
	if req.Body != nil && req.Body != http.NoBody {
		body = newOutgoing(ctx, req.Body, f.pass, w, t)
		body.size = req.ContentLength
		out.Body = body
	}
	resp, err := t.base.RoundTrip(out)
	w.markResponded()
	if resp != nil {
		f.responded(resp)
		if body != nil && resp.StatusCode == http.StatusPreconditionFailed && resp.ContentLength != 0 {
			// MinIO closes the connection after rejecting a write, without announcing it. The next
			// write on that connection would have an unknown outcome. The connection is not back in
			// the pool while the response body is unread, and the status is all that callers need.
			// Closing the body would drain it and pool the connection, so only cancel releases it.
			_ = conn.Close()
			resp.Body, resp.ContentLength = http.NoBody, 0
		}
		resp.Body = newIncoming(ctx, resp, cancel, f, w, t)
		if body != nil && resp.StatusCode >= http.StatusMultipleChoices {
			resp.Body = prefetch(resp.Body)
		}
	}
	if body != nil {
		if lerr := body.detach(); lerr != nil {
			err = errors.Join(lerr, err)
		}
	}
	if err == nil {
		err = f.checkPage(resp)
	}
	if err != nil {
		if resp != nil {
			_ = resp.Body.Close()
		}
		cancel(nil)
		w.stop()
		if cause := w.fired(); cause != nil {
			err = cause
		}
		f.failed(err)
		return nil, err
	}
	return resp, nil
}

// maxErrorBytes is more than the body of any store's error response.
const maxErrorBytes = 16 << 10

// prefetch receives the body of an error response, which has the error's code. A store can reject an upload
// before it has all of it. Detaching the upload then makes net/http close the connection.
func prefetch(body io.ReadCloser) io.ReadCloser {
	buffered := bufio.NewReaderSize(body, maxErrorBytes)
	_, _ = buffered.Peek(maxErrorBytes) // a later read meets the same error
	return struct {
		io.Reader
		io.Closer
	}{buffered, body}
}

// watch cancels a request if its current step times out.
type watch struct {
	cancel context.CancelCauseFunc
	timer  *time.Timer

	mu        sync.Mutex
	why       error // the error to report if the timer fires; nil if it is stopped
	cause     error // why it fired
	responded bool
}

func newWatch(cancel context.CancelCauseFunc) *watch {
	w := &watch{cancel: cancel}
	w.timer = time.AfterFunc(time.Hour, w.fire)
	w.timer.Stop()
	return w
}

func (w *watch) fire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.why != nil && w.cause == nil {
		w.cause = w.why
		w.cancel(w.why)
	}
}

func (w *watch) arm(d time.Duration, why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.why = why
	w.timer.Reset(d)
}

// armUnlessResponded arms the timer for the sending side, which can still be running after the
// response arrives.
func (w *watch) armUnlessResponded(d time.Duration, why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.responded {
		w.why = why
		w.timer.Reset(d)
	}
}

// rest stops the timer of the sending side until it is armed again.
func (w *watch) rest() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.responded {
		w.why = nil
		w.timer.Stop()
	}
}

func (w *watch) markResponded() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.responded = true
	w.why = nil
	w.timer.Stop()
}

func (w *watch) hasResponded() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.responded
}

func (w *watch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.why = nil
	w.timer.Stop()
}

func (w *watch) fired() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cause
}

// outgoing is a request body. net/http may keep reading a body after RoundTrip returns; detach
// prevents that, so the caller can reuse its buffers.
//
// Reads are paced by the gate. The watch measures only stalls of the store, so it is stopped while
// bytes wait for the gate or the disk.
type outgoing struct {
	ctx      context.Context //nolint:containedctx // of the request that it is the body of
	over     context.CancelFunc
	pass     *remote.Passage
	watch    *watch
	stall    time.Duration
	errStall error
	size     int64 // the request's ContentLength
	sent     int64 // used only by net/http's writer

	mu   sync.Mutex
	body io.ReadCloser // nil once detached
	err  error         // of the body itself
}

// largeBody is the size from which the bytes of a body count as progress. Smaller bodies, such as the claim,
// keep their fixed timeouts.
const largeBody = 128 << 10

// reportProgress notes that n bytes of a body have passed. A negative size is unknown.
func reportProgress(ctx context.Context, n int, size int64) {
	if n > 0 && (size >= largeBody || size < 0) {
		remote.ReportProgress(ctx)
	}
}

func newOutgoing(ctx context.Context, body io.ReadCloser, pass *remote.Passage, w *watch, t *Transport) *outgoing {
	ctx, over := context.WithCancel(ctx)
	return &outgoing{ctx: ctx, over: over, body: body, pass: pass, watch: w, stall: t.settings.Stall, errStall: t.errNotSent}
}

func (o *outgoing) Read(p []byte) (int, error) {
	n, err := o.readPaced(p)
	o.sent += int64(n)
	// net/http reads once more after the last byte, possibly after the response has begun and the body was
	// detached. An error would make it close the connection, and lose the rest of the response.
	if err != nil && o.size > 0 && o.sent == o.size && o.watch.hasResponded() {
		return n, io.EOF
	}
	return n, err
}

func (o *outgoing) readPaced(p []byte) (int, error) {
	o.watch.rest()
	granted, err := o.pass.AskUp(o.ctx, len(p)) // without mu, so that detach does not wait for the gate
	if err != nil {
		return 0, context.Cause(o.ctx)
	}
	return o.read(p[:granted])
}

func (o *outgoing) read(p []byte) (n int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer func() { o.pass.Up(len(p), n) }()
	if o.body == nil {
		return 0, errDetached
	}
	if o.ctx.Err() != nil {
		// Otherwise a small body could be sent completely before net/http notices the cancellation, and
		// a cancelled write would often take effect.
		return 0, context.Cause(o.ctx)
	}
	n, err = o.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		o.err = fmt.Errorf("%w: %w", errLocal, err)
		return n, o.err
	}
	reportProgress(o.ctx, n, o.size)
	o.watch.armUnlessResponded(o.stall, o.errStall)
	return n, err
}

// Close is called by net/http when it is done with the body.
func (o *outgoing) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.body == nil {
		return nil
	}
	body := o.body
	o.body = nil
	return body.Close()
}

// detach closes the body and returns its read error, if any.
func (o *outgoing) detach() error {
	o.over()
	_ = o.Close()
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// incoming is a response body with a stall timeout. The timer runs only while a read waits for the
// store, so a slow caller does not count as a stall.
type incoming struct {
	ctx      context.Context //nolint:containedctx // of the request that it is the response to
	body     io.ReadCloser
	watch    *watch
	stall    time.Duration
	errStall error
	cancel   context.CancelCauseFunc
	flight   *flight
	size     int64 // the response's ContentLength
	ended    bool  // the body was read completely, and ctx has ended
}

func newIncoming(
	ctx context.Context, resp *http.Response, cancel context.CancelCauseFunc, f *flight, w *watch, t *Transport,
) *incoming {
	return &incoming{
		ctx: ctx, body: resp.Body, watch: w, stall: t.settings.Stall, errStall: t.errNotReceived,
		cancel: cancel, flight: f, size: resp.ContentLength,
	}
}

func (i *incoming) Read(p []byte) (int, error) {
	if i.ended {
		return 0, io.EOF
	}
	granted, err := i.flight.pass.AskDown(i.ctx, len(p))
	if err != nil {
		err = context.Cause(i.ctx)
		i.flight.failed(err)
		return 0, err
	}
	i.watch.arm(i.stall, i.errStall)
	n, err := i.body.Read(p[:granted])
	i.watch.stop()
	i.flight.pass.Down(granted, n)
	reportProgress(i.ctx, n, i.size)
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, io.EOF):
		i.ended = true
		i.cancel(nil) // the connection is back in the pool by now
		return n, err
	}
	if cause := i.watch.fired(); cause != nil {
		err = cause
	}
	i.flight.failed(err)
	return n, err
}

func (i *incoming) Close() error {
	err := i.body.Close()
	i.cancel(nil)
	return err
}
