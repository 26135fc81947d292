package partition

// Records age by the wall clock, and a brief clock error must not expire them all. After it moves
// more than an hour relative to the monotonic clock, time-based retention pauses until it is
// stable.

import (
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// clockStableAfter is how long the clock must be stable after a jump. It is shorter than the
// retention interval.
const clockStableAfter = 2 * time.Minute

// wallClock tracks jumps of the wall clock.
type wallClock struct {
	trusted time.Time // when the clock was last found stable
	set     time.Time // when the latest jump was detected; zero if the clock is stable
}

// observe returns the clock state updated to now.
func (c wallClock) observe(now time.Time) wallClock {
	switch {
	case drift(c.trusted, now) <= plugins.MaxDrift:
		return wallClock{trusted: now}
	case c.set.IsZero() || drift(c.set, now) > plugins.MaxDrift:
		return wallClock{c.trusted, now}
	case now.Sub(c.set) >= clockStableAfter:
		return wallClock{trusted: now}
	}
	return c
}

// drift is how far the wall clock moved relative to the monotonic clock. It is zero for times
// without a monotonic reading.
func drift(since, now time.Time) time.Duration {
	return (now.Round(0).Sub(since.Round(0)) - now.Sub(since)).Abs()
}

// checkClock detects clock jumps. It must run before ages are computed.
func (re *retentionEnforcer) checkClock(s *state, now time.Time) {
	was := re.clock
	re.clock = was.observe(now)
	if was.set.IsZero() && !re.clock.set.IsZero() {
		s.log.Warn("clock jumped by more than an hour; time-based retention is paused until the clock is stable",
			"expected_time", was.trusted.Add(now.Sub(was.trusted)).UTC(), "actual_time", now.UTC())
	}
}

// clockJumped reports whether time-based retention is paused.
func (re *retentionEnforcer) clockJumped() bool { return !re.clock.set.IsZero() }

// clockDrift returns how far the wall clock has jumped since it was last stable.
func (re *retentionEnforcer) clockDrift(now time.Time) time.Duration {
	return drift(re.clock.trusted, now)
}
