package jobs

import (
	"math/rand/v2"
	"time"

	"github.com/strandline-io/strandline/tiers/pause"
)

// Backoff holds the number of consecutive failures and the time of the next attempt.
type Backoff struct {
	Failures int
	At       time.Time // zero means immediately
}

// The bounds of the retry delay for uploads and deletions.
const (
	FirstDelay = time.Second
	MaxDelay   = time.Minute
)

// Next returns the backoff after one more failure.
func (b Backoff) Next(now time.Time, jitter func(time.Duration) time.Duration) Backoff {
	delay := pause.Doubled(FirstDelay, MaxDelay, b.Failures)
	return Backoff{Failures: b.Failures + 1, At: now.Add(jitter(delay))}
}

// Due reports whether the next attempt may start.
func (b Backoff) Due(now time.Time) bool { return !now.Before(b.At) }

// Jitter returns a random duration between d/2 and d.
func Jitter(d time.Duration) time.Duration {
	return d/2 + time.Duration(rand.Int64N(int64(d/2)+1)) //nolint:gosec // jitter needs no cryptographic randomness
}
