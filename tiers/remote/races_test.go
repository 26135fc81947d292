package remote_test

import (
	"context"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// lateBucket applies each write after a delay, even if its caller has stopped waiting.
type lateBucket struct {
	remote.Bucket
	delay time.Duration
}

func (b lateBucket) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	done := make(chan error, 1)
	time.AfterFunc(b.delay, func() {
		_, err := b.Bucket.Put(context.WithoutCancel(ctx), key, body, o)
		done <- err
	})
	select {
	case err := <-done:
		return remote.Object{Key: key}, err
	case <-ctx.Done():
		return remote.Object{}, ctx.Err()
	}
}

func TestCanceledRaceProbe(t *testing.T) {
	t.Parallel()
	probe := func(t *testing.T, b remote.Bucket) time.Duration {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		start := time.Now()
		if races, err := remote.ProbeRaces(ctx, b); races || err == nil {
			t.Fatalf("races %v, error %v", races, err)
		}
		return time.Since(start)
	}
	t.Run("leaves no object", func(t *testing.T) {
		t.Parallel()
		bubble.Test(t, func(t *testing.T) {
			m := memory.New()
			probe(t, lateBucket{m, time.Second})
			time.Sleep(time.Minute)
			if left := m.Keys(""); len(left) > 0 {
				t.Fatalf("left behind: %v", left)
			}
		})
	})
	t.Run("does not wait for a store that hangs", func(t *testing.T) {
		t.Parallel()
		bubble.Test(t, func(t *testing.T) {
			if took := probe(t, lateBucket{memory.New(), time.Minute}); took > 3*time.Second {
				t.Fatalf("took %v", took)
			}
			time.Sleep(time.Minute)
		})
	})
}
