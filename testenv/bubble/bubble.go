// Package bubble runs tests on the fake clock of testing/synctest. Use it instead of
// synctest.Test, which can crash under the race detector.
//
// A bubble's timers share one race context but may run on several threads at once, causing
// SIGSEGV or a failed CHECK (go.dev/issue/78156). Running on one thread avoids that. The detector
// uses happens-before ordering, so it loses little coverage.
package bubble

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Test is synctest.Test.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raceDetector {
		one.enter()
		defer one.leave()
	}
	synctest.Test(t, f)
}

// one holds the process to a single thread of Go while any bubble is there; tests
// may run side by side.
var one alone

type alone struct {
	mu      sync.Mutex
	bubbles int
	before  int // GOMAXPROCS when the first came
}

func (a *alone) enter() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.bubbles++; a.bubbles == 1 {
		a.before = runtime.GOMAXPROCS(1)
	}
}

func (a *alone) leave() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.bubbles--; a.bubbles == 0 {
		runtime.GOMAXPROCS(a.before)
	}
}
