package wasm

import (
	"runtime"
	"time"
)

// cpuTimer limits the CPU time of a call, so that waiting for a processor does not count. It pins
// the goroutine to its thread from start to stop. Reading the thread's clock is a system call, so
// the timer does that only when enough real time has passed for the limit to be reached.
type cpuTimer struct {
	end      time.Duration // on the thread's clock
	earliest time.Time     // at which that clock can reach end
}

func (t *cpuTimer) start(limit time.Duration) {
	runtime.LockOSThread()
	t.end, t.earliest = threadTime()+limit, time.Now().Add(limit)
}

func (*cpuTimer) stop() { runtime.UnlockOSThread() }

func (t *cpuTimer) expired() bool {
	if time.Until(t.earliest) >= 0 {
		return false
	}
	left := t.end - threadTime()
	t.earliest = time.Now().Add(left)
	return left <= 0
}
