package broker

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

// heldSegments is a control database whose next Segments call waits for an error or a cancellation.
type heldSegments struct {
	control.Store
	next chan chan error
}

func (s heldSegments) Segments(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) ([]tiers.RemoteSegment, error) {
	select {
	case result := <-s.next:
		select {
		case err := <-result:
			return nil, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	default:
		return s.Store.Segments(ctx, id, gen)
	}
}

func TestFailedHandoffIsLoggedExceptAtShutdown(t *testing.T) {
	for _, shutdown := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			var logged strings.Builder
			var mu sync.Mutex
			r := newRig(t)
			r.log = hclog.New(&hclog.LoggerOptions{Output: &logged, Mutex: &mu, Level: hclog.Warn})
			store, result := heldSegments{r.store, make(chan chan error, 1)}, make(chan error)
			r.store = store
			n := r.start()
			topic := n.create("orders", 1)
			synctest.Wait()

			store.next <- result
			if _, err := store.Elect(t.Context(), n.o.Session, control.Election{Partition: tiers.PartitionID{Topic: topic.ID}, Leader: 1}); err != nil {
				t.Fatal(err)
			}
			if err := n.Refresh(t.Context()); err != nil {
				t.Fatal(err)
			}
			if synctest.Wait(); len(store.next) > 0 {
				t.Fatal("the handoff has not started")
			}
			if !shutdown {
				result <- io.ErrUnexpectedEOF
				synctest.Wait()
			}
			n.end()

			mu.Lock()
			defer mu.Unlock()
			if warned := strings.Contains(logged.String(), "failed to move the open partition"); warned == shutdown {
				t.Errorf("shutdown: %t, but the log has:\n%s", shutdown, &logged)
			}
		})
	}
}
