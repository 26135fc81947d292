package guard

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

// slowClaim blocks each check until the test releases it.
type slowClaim struct {
	began atomic.Int64
	let   chan error
}

func (c *slowClaim) Check(ctx context.Context) error {
	c.began.Add(1)
	select {
	case err := <-c.let:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TestReadsOfTheClaimAreShared by all callers that arrived before the read began, and by no later
// caller.
func TestReadsOfTheClaimAreShared(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		claim := &slowClaim{let: make(chan error)}
		g := New(t.Context(), Options{Claim: claim, ClaimEvery: time.Hour, Now: time.Now})

		var wg sync.WaitGroup
		var first error
		var later [100]error
		wg.Go(func() { first = g.CheckClaim(t.Context()) })
		synctest.Wait()
		for i := range later {
			wg.Go(func() { later[i] = g.CheckClaim(t.Context()) })
		}
		synctest.Wait()
		if got := claim.began.Load(); got != 1 {
			t.Fatalf("%d reads at once", got)
		}
		claim.let <- nil
		synctest.Wait()
		if got := claim.began.Load(); got != 2 {
			t.Fatalf("%d reads for 101 askers", got)
		}
		rejected := tiers.E(tiers.RemoteUnavailable, "read", "claim", "unavailable")
		claim.let <- rejected
		wg.Wait()
		if first != nil {
			t.Error(first)
		}
		for _, err := range later {
			if tiers.KindOf(err) != tiers.RemoteUnavailable {
				t.Errorf("a caller that arrived during a read: %v", err)
			}
		}
		if got := claim.began.Load(); got != 2 {
			t.Errorf("%d reads, want no more than were requested", got)
		}
		// A canceled caller stops waiting.
		ctx, leave := context.WithCancel(t.Context())
		leave()
		if err := g.CheckClaim(ctx); tiers.KindOf(err) != tiers.TimedOut {
			t.Errorf("a canceled caller: %v", err)
		}
		claim.let <- nil
	})
}
