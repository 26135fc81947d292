package control_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const testLease = 30 * time.Second

// leased acquires a claim and runs its heartbeat, whose result arrives on the channel.
func leased(t *testing.T, b remote.Bucket) (*control.Claim, <-chan error) {
	t.Helper()
	o := claimOptions("holder")
	o.Lease = testLease
	c, err := control.AcquireClaim(t.Context(), b, o)
	if err != nil {
		t.Fatal(err)
	}
	lost := make(chan error, 1)
	go func() { lost <- c.Heartbeat(t.Context()) }()
	return c, lost
}

func TestLeaseProtectsALiveHolder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := memory.New()
		c, _ := leased(t, b)
		// One heartbeat is applied, but neither its response nor the read-back arrives.
		b.Add(memory.Fault{Ops: memory.OpPut, Applied: true, Err: remote.ErrUnavailable})
		time.Sleep(10 * testLease)
		stale, err := control.AwaitVacant(t.Context(), b)
		if err == nil || !strings.Contains(err.Error(), "is running") {
			t.Fatal(err)
		}
		time.Sleep(testLease)
		o := claimOptions("late")
		o.Replaces = stale.PutID
		if _, err := control.AcquireClaim(t.Context(), b, o); tiers.KindOf(err) != tiers.Conflict {
			t.Fatal("took over after a newer heartbeat:", err)
		}
		if err := c.Check(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}

func TestLeaseEndsBeforeTheTakeOver(t *testing.T) {
	for _, fault := range []memory.Fault{{Err: remote.ErrUnavailable}, {}} {
		bubble.Test(t, func(t *testing.T) {
			b := memory.New()
			c, lost := leased(t, b)
			if fault.Ops, fault.Sticky = memory.OpPut, true; fault.Err == nil {
				fault.Hold = make(chan struct{})
			}
			b.Add(fault)
			if _, err := control.AwaitVacant(t.Context(), b); err != nil || len(lost) == 0 {
				t.Fatalf("error %v, holder fenced: %t", err, len(lost) > 0)
			}
			b.Clear()
			for _, err := range []error{<-lost, c.Check(t.Context()), c.Release(t.Context())} {
				if tiers.KindOf(err) != tiers.StaleFence {
					t.Error(err)
				}
			}
			if err := c.LeaseError(); fault.Err != nil && !strings.Contains(err.Error(), fault.Err.Error()) {
				t.Errorf("the error does not say why the heartbeats failed: %v", err)
			}
		})
	}
}

func TestLostClaimIsNeverOverwritten(t *testing.T) {
	b := memory.New()
	first, second := acquire(t, b, "first"), acquire(t, b, "second")
	for range 2 {
		if err := first.Release(t.Context()); tiers.KindOf(err) != tiers.StaleFence {
			t.Fatal(err)
		}
	}
	if err := second.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// recreating runs meanwhile during a Put, then deletes the object and lets If-Match create it.
type recreating struct {
	*memory.Bucket
	meanwhile func()
}

func (recreating) Caps() remote.Caps { return remote.Caps{ConditionalPut: true, MatchCreates: true} }

func (r recreating) Put(ctx context.Context, key string, body remote.Body, _ remote.PutOptions) (remote.Object, error) {
	r.meanwhile()
	if err := r.Delete(ctx, key); err != nil {
		return remote.Object{}, err
	}
	return r.Bucket.Put(ctx, key, body, remote.PutOptions{})
}

func TestClaimGenerationIsNotReusedWhenMatchCreates(t *testing.T) {
	b, s := memory.New(), model.New(model.Options{Now: clock})
	begin(t, b, s)
	o := claimOptions("slow")
	o.Cluster, _ = s.Cluster(t.Context())
	_, err := control.AcquireClaim(t.Context(), recreating{b, func() { begin(t, b, s) }}, o)
	if tiers.KindOf(err) != tiers.Conflict || !strings.Contains(err.Error(), "already claimed the bucket") {
		t.Fatal(err)
	}
}
