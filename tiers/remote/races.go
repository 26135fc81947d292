package remote

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

const (
	// racePairs is enough to miss a race in 5% of the pairs only once in a thousand probes.
	racePairs = 135
	// raceFailures is the number of pairs without a result after which the probe gives up.
	raceFailures = 10
	// raceCleanUp is short, because a node that is stopping waits for it.
	raceCleanUp = 2 * time.Second
)

// MayRace reports whether ProbeRaces applies to a bucket. The directory and memory drivers evaluate
// conditions under their own locks, and a single-writer store has no conditional writes.
func MayRace(b Bucket) bool {
	name := b.String()
	return !b.Caps().SingleWriter && !strings.HasPrefix(name, "dir:") && !strings.HasPrefix(name, "memory:")
}

// ProbeRaces sends pairs of simultaneous writes that may only create their key, and reports whether
// both writes of a pair succeeded. That happens on a store that checks the condition before it locks
// the key, which SelfTest cannot detect. b must not retry, because a retry is no longer simultaneous.
func ProbeRaces(ctx context.Context, b Bucket) (races bool, _ error) {
	s := &selfTest{b: b, prefix: SelfTestPrefix + rand.Text() + "/"}
	// A store may apply a canceled write after the deletion of its key, so requests outlive ctx briefly.
	requests, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(raceCleanUp, cancel) })()
	defer func() {
		ctx, cancel := context.WithTimeout(requests, raceCleanUp)
		defer cancel()
		_ = b.Delete(ctx, s.keys...) // the orphan sweep removes leftovers
	}()
	for decided, failed := 0, 0; decided < racePairs; {
		if ctx.Err() != nil {
			return false, Fail("race conditional writes", b.String(), ctx.Err())
		}
		both, err := s.race(requests, s.key(fmt.Sprint("race-", len(s.keys))))
		switch {
		case both:
			return true, nil
		case err == nil:
			decided++
		case failed == raceFailures || ctx.Err() != nil:
			return false, Fail("race conditional writes", b.String(), err)
		default:
			failed++
		}
	}
	return false, nil
}

// race writes one pair. It fails unless one write succeeds and the other succeeds or is rejected.
func (s *selfTest) race(ctx context.Context, key string) (both bool, _ error) {
	var errs [2]error
	var writers sync.WaitGroup
	for i := range errs {
		writers.Go(func() { _, errs[i] = s.put(ctx, key, fmt.Sprint("writer ", i), Cond{Absent: true}) })
	}
	writers.Wait()
	first, second := errs[0], errs[1]
	if first != nil {
		first, second = second, first
	}
	switch {
	case first != nil:
		return false, first
	case second == nil:
		return true, nil
	case errors.Is(second, ErrPrecondition), errors.Is(second, ErrConflict):
		return false, nil
	case errors.Is(second, ErrThrottled): // some stores allow one write per key and second
		return false, nil
	}
	return false, second
}
