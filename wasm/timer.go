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

	shared *clockReading // nil unless the call is one of a series
}

// clockReading is a time on the clock of a thread. The calls of a series can be so short that the system call would
// be a large part of each, so they share one while the goroutine stays pinned to that thread.
type clockReading struct {
	used time.Duration
	at   time.Time
}

// staleShare bounds the age of a shared reading, as a share of the limit. An old reading only shortens a call's time.
const staleShare = 1000

func (t *cpuTimer) start(limit time.Duration) {
	runtime.LockOSThread()
	reading := t.shared
	if reading == nil {
		reading = &clockReading{}
	}
	if reading.at.IsZero() || time.Since(reading.at) > limit/staleShare {
		reading.used, reading.at = threadTime(), time.Now()
	}
	t.end, t.earliest = reading.used+limit, reading.at.Add(limit)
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
