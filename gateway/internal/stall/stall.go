package stall

import (
	"context"
	"fmt"
	"io"
	"time"
)

type progressKey struct{}

// After returns a context that ends once no Reader of it has received a byte for the given time.
func After(ctx context.Context, silence time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(silence, func() {
		cancel(fmt.Errorf("nothing was received for %s: %w", silence, context.DeadlineExceeded))
	})
	progress := func() { timer.Reset(silence) }
	return context.WithValue(ctx, progressKey{}, progress), func() { timer.Stop(); cancel(nil) }
}

// Reader returns a reader of r that keeps ctx from stalling. It is r itself unless ctx comes from After.
func Reader(ctx context.Context, r io.Reader) io.Reader {
	if progress, ok := ctx.Value(progressKey{}).(func()); ok {
		return reader{r, progress}
	}
	return r
}

type reader struct {
	io.Reader
	progress func()
}

func (r reader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if n > 0 {
		r.progress()
	}
	return n, err
}
