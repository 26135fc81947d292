package policies

import (
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/wasm"
)

// CollectLog returns a context for a dry run, and a function that returns up to limit lines that modules have
// logged under it. Repeated lines are omitted, because a dry run may pass the same input several times.
func CollectLog(ctx context.Context, limit int) (_ context.Context, collected func() []string) {
	var mu sync.Mutex
	var lines []string
	ctx = wasm.ObserveLog(ctx, func(level hclog.Level, text string) {
		mu.Lock()
		defer mu.Unlock()
		if line := level.String() + ": " + text; len(lines) < limit && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	})
	return ctx, func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(lines)
	}
}
