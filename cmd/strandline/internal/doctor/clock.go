package doctor

import (
	"time"
)

const (
	// stepTolerance is the allowed divergence of the wall clock from the monotonic clock during a
	// run. Slewing stays far below it; a step does not.
	stepTolerance = 250 * time.Millisecond
	// bucketWarn and bucketFail bound the skew of the store's clock. S3 rejects requests with 15
	// minutes of skew, and the ages of orphaned objects come from the store's clock.
	bucketWarn = 5 * time.Second
	bucketFail = 5 * time.Minute
)

// evaluateClock evaluates the wall clock. steady and wall are the run's duration by the monotonic
// clock and the wall clock.
func evaluateClock(at time.Time, steady, wall time.Duration, kept bool) Check {
	c := ok("clock", "%s", at.UTC().Format(time.RFC3339))
	switch year := at.UTC().Year(); {
	case year < 2024 || year > 2100:
		return c.fail("set this machine's clock and run chrony or systemd-timesyncd: timestamps and retention depend on it")
	case (wall - steady).Abs() > stepTolerance:
		c.Found += ", stepped by " + (wall - steady).Round(time.Millisecond).String() + " during this run"
		return c.warn("configure chrony or systemd-timesyncd to slew the clock: timestamps and retention depend on it")
	case !kept:
		c.Found += ", not synchronized according to the kernel"
		return c.warn("run chrony or systemd-timesyncd, unless the host synchronizes this clock: retention depends on it")
	}
	return c
}

// evaluateSkew compares the store's time of an object with this machine's before
// and after it was written. The store reports whole seconds.
func evaluateSkew(before, stored, after time.Time) Check {
	var off time.Duration
	switch {
	case stored.IsZero():
		return skip("bucket.clock", "the store does not report modification times")
	case stored.After(after):
		off = stored.Sub(after)
	case stored.Add(time.Second).Before(before):
		off = stored.Add(time.Second).Sub(before)
	}
	c := ok("bucket.clock", "the object store's clock agrees with this machine's")
	c.Values = map[string]float64{"skew_s": off.Seconds()}
	if off != 0 {
		c.Found = "the object store's clock is " + off.Abs().Round(100*time.Millisecond).String() + map[bool]string{true: " ahead", false: " behind"}[off > 0]
	}
	switch {
	case off.Abs() > bucketFail:
		return c.fail("synchronize the clocks of this machine and the object store: this much skew distorts object ages and can cause rejected requests")
	case off.Abs() > bucketWarn:
		return c.warn("synchronize the clocks of this machine and the object store")
	}
	return c
}
