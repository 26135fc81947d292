package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
)

// Get retries after a failure. The body has no overall timeout, but a Read that receives nothing
// for AttemptTimeout starts a new request.
func (r *retrier) Get(ctx context.Context, key string, rg Range) (io.ReadCloser, Object, error) {
	octx, cancel := WithPatience(ctx, r.o.CallTimeout, errCallTimeout)
	defer cancel()
	t := r.tries("get", key)
	for {
		body, req, o, err := r.open(ctx, timerOf(octx), key, rg)
		if err == nil {
			off, end, spanErr := rg.Span(o.Size)
			if spanErr != nil { // the store returned a body for an invalid range
				_ = body.Close()
				req.stop(nil)
				return nil, Object{}, Fail("get", key, spanErr)
			}
			return &resumed{r: r, ctx: ctx, key: key, etag: o.ETag, off: off, end: end, body: body, request: req}, o, nil
		}
		if err = t.again(octx, err); err != nil {
			return nil, Object{}, Fail("get", key, err)
		}
	}
}

// request is one attempt to download a body.
type request struct {
	stop  context.CancelCauseFunc
	quiet *pausableTimer // the idle timeout
}

// open makes one attempt to open a body, which request.stop ends. While the Gate delays it, outer
// is paused too.
func (r *retrier) open(ctx context.Context, outer *pausableTimer, key string, rg Range) (io.ReadCloser, request, Object, error) {
	inner, stop := context.WithCancelCause(ctx)
	quiet := &pausableTimer{outer: outer, cause: errAttemptTimeout, over: func() { stop(errAttemptTimeout) }}
	actx := pausableContext{inner, quiet}
	quiet.arm(r.o.AttemptTimeout)
	body, o, err := r.Bucket.Get(actx, key, rg)
	if quiet.disarm() && err == nil {
		return body, request{stop, quiet}, o, nil
	}
	if err == nil {
		_ = body.Close() // its request was cancelled just now
		err = errAttemptTimeout
	}
	err = ownTimeout(ctx, actx, err)
	stop(nil)
	return nil, request{}, Object{}, err
}

// resumed is the body of a Get: the bytes [off, end) of an object with a fixed ETag, downloaded in
// as many requests as needed. It is not safe for concurrent use.
type resumed struct {
	r    *retrier
	ctx  context.Context
	key  string
	etag string

	off, end int64
	body     io.ReadCloser // nil between requests
	request  request       // the request of body
	tries    *tries        // since the last byte; nil if there was no failure
	err      error         // permanent
}

func (b *resumed) Read(p []byte) (int, error) {
	for b.err == nil {
		if b.off == b.end {
			b.err = io.EOF
			break
		}
		if b.body == nil {
			b.err = b.reopen()
			continue
		}
		n, err := b.read(p)
		b.off += int64(n)
		if err != nil {
			b.broken(err)
		}
		if n > 0 || len(p) == 0 {
			return n, nil
		}
	}
	return 0, b.err
}

// read performs one Read with the timeout of an attempt.
func (b *resumed) read(p []byte) (int, error) {
	b.request.quiet.arm(b.r.o.AttemptTimeout)
	defer b.request.quiet.disarm()
	n, err := b.body.Read(p[:min(int64(len(p)), b.end-b.off)])
	if n > 0 {
		b.tries = nil
	}
	if errors.Is(err, io.EOF) && b.off+int64(n) < b.end {
		err = io.ErrUnexpectedEOF
	}
	if errors.Is(err, io.EOF) {
		err = nil // Read detects the end from the offset
	}
	return n, err
}

// broken closes a failed request and backs off before the next one, or sets err.
func (b *resumed) broken(err error) {
	b.drop()
	b.r.broken.Inc()
	if b.tries == nil {
		b.tries = b.r.tries("get", b.key)
	}
	if !transient(err) {
		err = fmt.Errorf("%w: download interrupted at byte %d: %w", ErrUnavailable, b.off, err)
	}
	if err = b.tries.again(b.ctx, err); err != nil {
		b.err = Fail("get", b.key, err)
	}
}

// reopen requests the remaining bytes. It fails if the object was replaced meanwhile, so that two
// versions are never mixed.
func (b *resumed) reopen() error {
	body, req, o, err := b.r.open(b.ctx, timerOf(b.ctx), b.key, Range{Off: b.off, Len: b.end - b.off, ETag: b.etag})
	if err != nil {
		return Fail("get", b.key, b.tries.again(b.ctx, err))
	}
	b.body, b.request = body, req
	if o.ETag != b.etag {
		b.drop()
		return Fail("get", b.key, fmt.Errorf("%w: the object was replaced while it was read", ErrPrecondition))
	}
	return nil
}

func (b *resumed) drop() {
	if b.body == nil {
		return
	}
	_ = b.body.Close() // the bytes already read remain valid
	b.request.stop(nil)
	b.body = nil
}

func (b *resumed) Close() error {
	b.drop()
	if b.err == nil {
		b.err = Fail("get", b.key, io.ErrClosedPipe)
	}
	return nil
}

// List resumes after the last key when a listing fails.
func (r *retrier) List(ctx context.Context, o ListOptions) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		t := r.tries("list", o.Prefix)
		for {
			err := r.listOn(ctx, &o, t, yield)
			if err == nil {
				return
			}
			if err = t.again(ctx, err); err != nil {
				yield(Object{}, Fail("list", o.Prefix, err))
				return
			}
		}
	}
}

// listOn yields objects until the listing ends, when it returns nil, or fails. It advances
// o.StartAfter past each result. For a common prefix it appends a tilde, which sorts after all
// valid keys with that prefix. Results that the store repeats are dropped.
func (r *retrier) listOn(ctx context.Context, o *ListOptions, t *tries, yield func(Object, error) bool) error {
	for obj, err := range r.Bucket.List(ctx, *o) {
		if err != nil {
			return err
		}
		if obj.Key <= o.StartAfter {
			continue
		}
		o.StartAfter, t.failed = obj.Key, 0
		if obj.IsPrefix {
			o.StartAfter += "~"
		}
		if !yield(obj, nil) {
			return nil
		}
	}
	return nil
}
