//go:build linux || darwin

package wasm

import (
	"time"

	"golang.org/x/sys/unix"
)

// threadTime returns the CPU time that the current thread has used.
func threadTime() time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) != nil {
		return time.Duration(time.Now().UnixNano()) // a sandbox may forbid the clock
	}
	return time.Duration(t.Nano())
}
