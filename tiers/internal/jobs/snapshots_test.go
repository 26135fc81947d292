package jobs

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

// slowWriter takes a second for each snapshot.
type slowWriter struct {
	calls atomic.Int32
	err   error
}

func (w *slowWriter) write(ctx context.Context) error {
	w.calls.Add(1)
	select {
	case <-time.After(time.Second):
		return w.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestSnapshotCoversOnlyEarlierTickets(t *testing.T) {
	for _, failure := range []error{nil, errors.New("the bucket is down")} {
		bubble.Test(t, func(t *testing.T) {
			var s Snapshots
			var callers sync.WaitGroup
			w := &slowWriter{err: failure}
			cover := func(ticket Ticket) {
				callers.Go(func() {
					if err := s.Cover(t.Context(), ticket, w.write); !errors.Is(err, failure) {
						t.Errorf("got %v, want %v", err, failure)
					}
				})
				synctest.Wait()
			}
			first, mark := s.Ticket(), s.MarkTicket(tiers.TopicID{1})
			cover(first)
			cover(mark)
			cover(s.MarkTicket(tiers.TopicID{1}))
			callers.Wait()
			if w.calls.Load() != 1 {
				t.Fatalf("earlier tickets took %d snapshots", w.calls.Load())
			}
			for range 10 {
				cover(s.Ticket()) // all but the first are issued during its snapshot
			}
			callers.Wait()
			if w.calls.Load() != 3 {
				t.Errorf("%d snapshots in all, want 3", w.calls.Load())
			}
		})
	}
}

func TestCancelledWriterFailsNobodyElse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var s Snapshots
		var w slowWriter
		ticket := s.Ticket()
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		go func() { _ = s.Cover(ctx, ticket, w.write) }()
		synctest.Wait()
		if err := s.Cover(t.Context(), ticket, w.write); err != nil || w.calls.Load() != 2 {
			t.Errorf("%v after %d attempts", err, w.calls.Load())
		}
	})
}

func TestLingeringPassesShareASnapshot(t *testing.T) {
	const quiet = 10 * time.Second
	for passes, want := range map[int]int32{1: 1, 30: 1, 60: 2} { // 60 outlast the limit
		bubble.Test(t, func(t *testing.T) {
			var s Snapshots
			var w slowWriter
			var all sync.WaitGroup
			for range passes {
				all.Go(func() {
					ticket := s.Ticket()
					s.Linger(t.Context(), ticket, quiet)
					_ = s.Cover(t.Context(), ticket, w.write)
				})
				time.Sleep(quiet/2 + time.Millisecond)
			}
			all.Wait()
			if w.calls.Load() != want {
				t.Errorf("%d passes took %d snapshots, want %d", passes, w.calls.Load(), want)
			}
		})
	}
}
