package pause

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
)

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := Doubling(time.Second, 5*time.Second)
		var waited []time.Duration
		for i := range 6 {
			if i == 5 {
				b.Reset()
			}
			began := time.Now()
			if !b.Wait(t.Context()) {
				t.Fatal("the wait was interrupted")
			}
			waited = append(waited, time.Since(began)/time.Second)
		}
		if want := []time.Duration{1, 2, 4, 5, 5, 1}; !slices.Equal(waited, want) {
			t.Errorf("waited for %d seconds, want %d", waited, want)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if began := time.Now(); b.Wait(ctx) || time.Since(began) > 0 {
			t.Error("a wait outlived its context")
		}
	})
}

func TestDoubledDoesNotOverflow(t *testing.T) {
	for _, n := range []int{34, 62, 63, 64, math.MaxInt} {
		if got := Doubled(time.Second, math.MaxInt64, n); got != math.MaxInt64 {
			t.Errorf("after %d failures, the delay is %d", n, got)
		}
	}
}
