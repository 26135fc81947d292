package partition

// Clock: records age by the wall clock, which somebody may set. One that is wrong for a
// moment must not end every retention.ms: after it has moved by more than an hour beside
// the clock that nobody sets, no age counts until it has gone on steadily for a while.

import (
	"time"

	"github.com/strandline-io/strandline/plugins"
)

// clockSettles is how long a clock that was set must go on steadily until it is trusted.
// It is less than there is between two retention passes.
const clockSettles = 2 * time.Minute

// wallClock is what is known of the wall clock.
type wallClock struct {
	trusted time.Time // when it was last found in order
	set     time.Time // when it was found to be set since; zero: it was not
}

// look is the next of what is known, at now.
func (c wallClock) look(now time.Time) wallClock {
	switch {
	case drift(c.trusted, now) <= plugins.MaxDrift:
		return wallClock{trusted: now}
	case c.set.IsZero() || drift(c.set, now) > plugins.MaxDrift:
		return wallClock{c.trusted, now}
	case now.Sub(c.set) >= clockSettles:
		return wallClock{trusted: now}
	}
	return c
}

// drift is how far the wall clock has moved beside the one that nobody sets. Times that
// only have the former have not moved.
func drift(since, now time.Time) time.Duration {
	return (now.Round(0).Sub(since.Round(0)) - now.Sub(since)).Abs()
}

// checkClock looks at the clock before ages are counted by it.
func (re *retentionEnforcer) checkClock(s *state, now time.Time) {
	was := re.clock
	re.clock = was.look(now)
	if was.set.IsZero() && !re.clock.set.IsZero() {
		s.log.Warn("clock jumped by more than an hour; time-based retention is paused until the clock is stable",
			"was", was.trusted.Add(now.Sub(was.trusted)).UTC(), "is", now.UTC())
	}
}
