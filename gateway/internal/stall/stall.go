package stall

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
)

// After returns a context that ends once its transfers have made no progress for the given time. Each byte of a Reader
// counts, and so does the progress that the drivers of the bucket report.
func After(ctx context.Context, silence time.Duration) (context.Context, context.CancelFunc) {
	cause := fmt.Errorf("no progress for %s: %w", silence, context.DeadlineExceeded)
	return remote.WithPatience(ctx, silence, cause)
}

// Reader returns a reader of r that keeps ctx from stalling.
func Reader(ctx context.Context, r io.Reader) io.Reader {
	return reader{r, func() { remote.ReportProgress(ctx) }}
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
