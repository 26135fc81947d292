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
		singleThread.enter()
		defer singleThread.leave()
	}
	synctest.Test(t, f)
}

// singleThread sets GOMAXPROCS to 1 while any bubble is running. Tests may run in parallel.
var singleThread threadLimiter

type threadLimiter struct {
	mu      sync.Mutex
	bubbles int
	before  int // GOMAXPROCS before the first bubble started
}

func (a *threadLimiter) enter() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.bubbles++; a.bubbles == 1 {
		a.before = runtime.GOMAXPROCS(1)
	}
}

func (a *threadLimiter) leave() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.bubbles--; a.bubbles == 0 {
		runtime.GOMAXPROCS(a.before)
	}
}
