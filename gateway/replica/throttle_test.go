package replica

import (
	"testing"
	"time"
)

func TestThrottle(t *testing.T) {
	var limit throttle
	now := time.Unix(1, 0)
	for i, step := range []struct {
		after    time.Duration
		rate     int64
		received int
		want     time.Duration
	}{
		{0, 100, 100, 0}, // the first second is free
		{0, 100, 300, 3 * time.Second},
		{time.Second, 100, 0, 2 * time.Second},
		{0, 200, 0, time.Second / 2},       // a new rate applies to the bytes already received
		{time.Hour, 100, 200, time.Second}, // idle time earns no credit
		{0, 0, 1000, 0},
	} {
		now = now.Add(step.after)
		if got := limit.pause(now, step.rate, step.received); got != step.want {
			t.Errorf("step %d: pause of %s, want %s", i, got, step.want)
		}
	}
}
