package partition

// Records age by the wall clock, and a brief clock error must not expire them all. After it moves
// more than an hour relative to the monotonic clock, time-based retention pauses until it is
// stable.

import (
	"time"

	"github.com/strandline-io/strandline/tiers/internal/wallclock"
)

// checkClock detects clock jumps. It must run before ages are computed.
func (re *retentionEnforcer) checkClock(s *state, now time.Time) {
	was := re.clock
	re.clock = was.Observe(now)
	if was.Jumped.IsZero() && !re.clock.Jumped.IsZero() {
		s.log.Warn("clock jumped by more than an hour; time-based retention is paused until the clock is stable",
			"expected_time", was.Trusted.Add(now.Sub(was.Trusted)).UTC(), "actual_time", now.UTC())
	}
}

// clockJumped reports whether time-based retention is paused.
func (re *retentionEnforcer) clockJumped() bool { return !re.clock.Jumped.IsZero() }

// clockDrift returns how far the wall clock has jumped since it was last stable.
func (re *retentionEnforcer) clockDrift(now time.Time) time.Duration {
	return wallclock.Drift(re.clock.Trusted, now)
}

// timeBounds applies Deps.TimeBounds, if it is set.
func (d Deps) timeBounds(now time.Time) (earlier, later time.Time) {
	if d.TimeBounds == nil {
		return now, now
	}
	return d.TimeBounds(now)
}

// ageTime converts a time of the node's clock to the time at which the ages of records are measured.
// Every decision to delete records for their age must use it. Timers must not.
func (s *state) ageTime(now time.Time) time.Time {
	earlier, _ := s.timeBounds(now)
	return earlier
}

// clockWasAhead reports whether the clock has been set back since a decision that used the given
// ageTime, in milliseconds. Such a decision must be discarded.
func (s *state) clockWasAhead(decided int64) bool {
	return decided > s.ageTime(s.now()).Add(time.Minute).UnixMilli()
}
