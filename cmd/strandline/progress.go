package main

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/pause"
)

// progressInterval is the time between progress lines. Shorter operations print none.
const progressInterval = 2 * time.Second

// showProgress prints the nonempty results of line periodically until stop is called.
func showProgress(ctx context.Context, w io.Writer, line func(context.Context) string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var task sync.WaitGroup
	task.Go(func() {
		for pause.For(ctx, progressInterval) {
			if text := line(ctx); text != "" {
				human.Fprintf(w, "%s\n", text)
			}
		}
	})
	return func() { cancel(); task.Wait() }
}
