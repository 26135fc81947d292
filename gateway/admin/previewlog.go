package admin

import (
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// previewLog collects what a module logs during a preview. It omits repeated lines, because a preview may
// pass the same input to the module several times.
type previewLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *previewLog) add(level hclog.Level, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if line := level.String() + ": " + text; len(l.lines) < client.MaxPreviewLog && !slices.Contains(l.lines, line) {
		l.lines = append(l.lines, line)
	}
}

func (l *previewLog) collected() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.lines)
}
