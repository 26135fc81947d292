package partition

// CopyAll only waits for the uploader, which runs independently of its callers.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
)

// copyWaiter waits for RemoteEnd to reach a target.
type copyWaiter struct {
	target   tiers.Offset
	response chan<- error // has capacity 1
}

// CopyAll uploads every segment that is closed at the time of the call. It returns when RemoteEnd
// covers them, or on the first error.
func (o *Owner) CopyAll(ctx context.Context) error { return o.copyAll(ctx, false) }

func (o *Owner) copyAll(ctx context.Context, final bool) error {
	_ = o.awaitConsolidated(ctx, "upload") // the closed segments can be uploaded even if this fails
	return o.await(ctx, "upload", "; uploads continue in the background", func(s *state, response chan<- error) {
		s.uploader.final = final || s.uploader.final && len(s.uploader.waiters) > 0
		s.uploader.addWaiter(s, response)
	})
}

func (up *uploader) addWaiter(s *state, response chan<- error) {
	if err := s.checkLeader("upload"); err != nil {
		response <- err
		return
	}
	if !s.mayUpload() {
		response <- s.untieredErr()
		return
	}
	segs := s.local.Segments()
	target := segs[len(segs)-1].Base // the last closed one ends where the active one begins
	up.waiters = append(up.waiters, copyWaiter{target, response})
	up.retry.At = time.Time{}
	s.catalog.RetryNow()
	up.idle = uploadIdle{}
}

// untieredErr returns the error for a caller that waits for uploads while they are disabled.
func (s *state) untieredErr() error {
	if s.bucket && s.config.Remote {
		return tiers.E(tiers.InvalidConfig, "upload", s.place, "uploads are paused: set remote.log.copy.disable=false")
	}
	return tiers.E(tiers.InvalidConfig, "upload", s.place, "uploads are disabled: they require a bucket, remote.storage.enable=true and remote.log.copy.disable=false")
}

// notifyWaiters completes the waiters whose target is uploaded.
func (up *uploader) notifyWaiters(s *state) {
	if len(up.waiters) == 0 {
		return
	}
	end := s.view.RemoteEnd
	up.waiters = slices.DeleteFunc(up.waiters, func(w copyWaiter) bool {
		if end < w.target {
			return false
		}
		w.response <- nil
		return true
	})
}

// failWaiters returns err to all waiters.
func (up *uploader) failWaiters(err error) {
	for _, w := range up.waiters {
		w.response <- err
	}
	up.waiters = nil
}

// failBlockedWaiters fails waiters whose uploads are blocked by an open transaction or a gap,
// which only a client or an operator can resolve.
func (up *uploader) failBlockedWaiters(s *state, until tiers.Offset) {
	if len(up.waiters) == 0 {
		return
	}
	reason := "no segment is left to upload"
	if until != noLimit {
		reason = fmt.Sprintf("the segment that ends at offset %d has uncommitted records or an open transaction; "+
			"while the node runs, wait for it to end, or see `strandline transaction list` and abort it", until)
	}
	up.failWaiters(tiers.E(tiers.OffsetNotAvailable, "upload", s.place,
		"uploads stopped at offset %d (the last stable offset is %d): %s", s.view.RemoteEnd, s.view.LastStable, reason))
}

func (up *uploader) explain(s *state, seg local.Segment, ahead int) *plan.Copying {
	c := &plan.Copying{
		Ahead: ahead, Running: up.current != nil && up.current.Row.Base == seg.Base, Undecided: seg.Next > s.view.LastStable,
		Failures: up.retry.Failures, Next: up.retry.At,
	}
	if up.trouble != nil {
		c.Why = up.trouble.Err.Error()
	}
	return c
}
