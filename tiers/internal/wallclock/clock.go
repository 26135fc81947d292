// Package wallclock detects jumps of the wall clock, by comparing it with the monotonic clock.
package wallclock

import (
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// StableAfter is how long the clock must be stable after a jump. It is shorter than the
// retention interval.
const StableAfter = 2 * time.Minute

// Clock tracks jumps of the wall clock.
type Clock struct {
	Trusted time.Time // when the clock was last found stable
	Jumped  time.Time // when the latest jump was detected; zero if the clock is stable
}

// Observe returns the clock state updated to now.
func (c Clock) Observe(now time.Time) Clock {
	switch {
	case Drift(c.Trusted, now) <= plugins.MaxDrift:
		return Clock{Trusted: now}
	case c.Jumped.IsZero() || Drift(c.Jumped, now) > plugins.MaxDrift:
		return Clock{c.Trusted, now}
	case now.Sub(c.Jumped) >= StableAfter:
		return Clock{Trusted: now}
	}
	return c
}

// Drift is how far the wall clock moved relative to the monotonic clock. It is zero for times
// without a monotonic reading.
func Drift(since, now time.Time) time.Duration {
	return (now.Round(0).Sub(since.Round(0)) - now.Sub(since)).Abs()
}
