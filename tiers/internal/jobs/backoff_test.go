package jobs

import (
	"testing"
	"time"
)

// TestBackoffBounds: however often it fails, the delay is one that a clock can
// wait for.
func TestBackoffBounds(t *testing.T) {
	var b Backoff
	now := time.Unix(1000, 0)
	for range 200 {
		b = b.Next(now, Jitter)
		if d := b.At.Sub(now); d < FirstDelay/2 || d > MaxDelay {
			t.Fatalf("delay %s after %d failures", d, b.Failures)
		}
	}
}
