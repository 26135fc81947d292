package switching

import (
	"math/rand/v2"
	"time"
)

const (
	// minRest exceeds the interval at which a held request checks whether the drain has ended.
	minRest = 500 * time.Millisecond
	// maxPeriod is the longest wait for a predicted commit. It is the default transactions.max_timeout.
	maxPeriod = 15 * time.Minute
)

// schedule decides when to drain a topic next.
//
// A Flink job begins new transactions at each checkpoint and commits the previous ones a moment later, so
// only a drain that spans both steps succeeds. Random pauses find that moment eventually. To find it
// sooner, the schedule predicts it from the start times of successive transactions. A prediction can be
// wrong in the same way every time, so a random attempt follows each one that fails.
type schedule struct {
	next   time.Time
	oldest time.Time // start of the oldest open transaction, as last observed
	aimed  bool      // next is a prediction
	missed bool      // the last attempt was one
}

// restAfter is the shortest pause after a drain.
func restAfter(drain time.Duration) time.Duration { return max(drain/2, minRest) }

// retry plans the attempt after one that has failed.
func (s *schedule) retry(now time.Time, drain time.Duration) {
	rest := restAfter(drain)
	s.next, s.aimed, s.missed = now.Add(rest+rand.N(2*rest)), false, s.aimed
}

// observe notes when the oldest open transaction began.
func (s *schedule) observe(now, started time.Time, drain time.Duration) {
	period := started.Sub(s.oldest)
	s.oldest = started
	if period <= drain || period > maxPeriod || s.aimed || s.missed {
		return
	}
	lead := drain/10 + rand.N(drain/4+1) // the rest of the drain is for the commit
	if at := started.Add(period - lead); at.After(now) {
		s.next, s.aimed = at, true
	}
}
