package broker

import (
	"context"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// remember returns nil once a raised log start is in the bucket under a valid claim. No record
// below it may be deleted earlier. It does not take the operations token. It fails with
// RemoteUnavailable, which is retried, or StaleFence.
func (b *Broker) remember(ctx context.Context, _ partition.Fence, o tiers.Offset, rev control.Rev) error {
	err := b.guard.PutChanges(ctx, rev)
	if err == nil || b.guard.Fenced() != nil {
		return err
	}
	wake(b.flushes) // the row is already stored, so a restart uses this log start in any case
	return tiers.E(tiers.RemoteUnavailable, "", "",
		"the deletion below offset %d will be retried until the bucket records it: %w", o, remote.Brief(err))
}

// publishWait limits how long a new leader epoch waits for its log start to reach the bucket.
// It exceeds the longest pause between two attempts of a request (3 s), so a bucket that is back is tried.
const publishWait = 5 * time.Second

// publishStart writes the log start of a new leader epoch to the bucket. The previous leader may have
// stored it in the control database alone, and a rebuild would then take back what this epoch serves. An
// election must not depend on the bucket, so after a failure the write continues in the background.
func (h *host) publishStart(s *slot) {
	if !s.newStart || !h.has(s.identity) {
		return
	}
	ctx, cancel := context.WithTimeout(s.life, publishWait)
	defer cancel()
	rev, err := h.o.Store.LastRev(ctx)
	for err == nil && h.guard.Fenced() == nil {
		if h.guard.PutChanges(ctx, rev) == nil {
			return
		}
		if !pause.For(ctx, 100*time.Millisecond) {
			break
		}
	}
	wake(h.flushes)
}

// logStart returns the log start that the slot's owner serves, or 0 if it has none.
func (s *slot) logStart() tiers.Offset {
	if o := s.state.Load().owner; o != nil {
		return o.View().LogStart
	}
	return 0
}
