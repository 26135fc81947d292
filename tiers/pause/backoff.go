package pause

import (
	"context"
	"time"
)

// Doubled returns first after it has doubled n times, but at most last.
func Doubled(first, last time.Duration, n int) time.Duration {
	if n >= 63 || first > last>>n {
		return last
	}
	return first << n
}

// Backoff yields delays that double from a first one up to a last one.
type Backoff struct {
	first, last time.Duration
	waits       int
}

// Doubling returns a Backoff at its first delay.
func Doubling(first, last time.Duration) *Backoff { return &Backoff{first: first, last: last} }

// Delay returns the duration of the next wait.
func (b *Backoff) Delay() time.Duration { return Doubled(b.first, b.last, b.waits) }

// Next returns Delay, and doubles it for the next call.
func (b *Backoff) Next() time.Duration {
	delay := b.Delay()
	b.waits++
	return delay
}

// Wait waits for the next delay, and reports whether ctx is still active.
func (b *Backoff) Wait(ctx context.Context) bool { return For(ctx, b.Next()) }

// Reset returns to the first delay.
func (b *Backoff) Reset() { b.waits = 0 }
