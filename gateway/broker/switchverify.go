package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// prefixChecksAtOnce limits the partitions whose uploaded records are being verified.
	prefixChecksAtOnce = 16
	// A check is repeated after the first delay, or after the second while damage remains.
	prefixRetry, prefixDamageRetry = 500 * time.Millisecond, 5 * time.Second
)

// prefixCheck verifies a partition's uploaded classic records before phase 2, after which no replica
// has to keep them.
type prefixCheck struct {
	owner  *partition.Owner
	passed atomic.Bool
	err    atomic.Pointer[error] // of the last attempt
}

// prefixVerified reports whether the check of this owner has passed, and starts it if necessary.
func (sw *switcher) prefixVerified(s *slot, o *partition.Owner) bool {
	old := s.prefix.Load()
	if old != nil && old.owner == o {
		return old.passed.Load()
	}
	if c := (&prefixCheck{owner: o}); s.prefix.CompareAndSwap(old, c) {
		sw.task(func(ctx context.Context) { sw.verifyPrefix(ctx, s, c) })
	}
	return false
}

func (sw *switcher) verifyPrefix(ctx context.Context, s *slot, c *prefixCheck) {
	for s.state.Load().owner == c.owner && c.owner.View().Err == nil {
		select {
		case sw.prefixChecks <- struct{}{}:
		case <-ctx.Done():
			return
		}
		err := c.owner.VerifyPrefix(ctx)
		<-sw.prefixChecks
		if err == nil {
			c.passed.Store(true)
			wake(sw.switches)
			return
		}
		c.err.Store(&err)
		for waited := time.Duration(0); waited == 0 || waited < prefixDamageRetry && len(c.owner.Damage()) > 0; {
			if !pause.For(ctx, prefixRetry) {
				return
			}
			waited += prefixRetry
		}
	}
	s.prefix.CompareAndSwap(c, nil)
}

// diagnose explains why the check has not passed. cause is empty if it has, or has not begun.
func (c *prefixCheck) diagnose() (cause, remedy string) {
	if c == nil || c.passed.Load() {
		return "", ""
	}
	switch err := c.err.Load(); {
	case err == nil:
		return "verifying the uploaded segments", ""
	case tiers.KindOf(*err) == tiers.StorageFailed:
		return (*err).Error(), "restore the objects, or skip these offsets with `strandline topic reopen TOPIC --accept-loss`"
	default:
		return "verifying the uploaded segments failed: " + (*err).Error(), "the check is retried automatically"
	}
}
