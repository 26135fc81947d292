package broker

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/testenv/bubble"
)

// invalidStore dumps a state that the snapshot reader rejects, while invalid is set.
type invalidStore struct {
	control.Store
	invalid bool
}

func (s *invalidStore) Dump(ctx context.Context) (control.State, error) {
	st, err := s.Store.Dump(ctx)
	if s.invalid {
		st.NextEpoch = -1
	}
	return st, err
}

func TestRejectedSnapshotKeepsTheOlderOnesAndIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		store := &invalidStore{Store: r.store}
		r.store = store
		n := r.start()
		before := r.bucket.Keys("cluster/snapshot/")
		store.invalid = true
		for range 4 {
			if err := n.Snapshot(t.Context()); !errors.Is(err, control.ErrUnreadable) {
				t.Errorf("Snapshot: %v", err)
			}
		}
		if after := r.bucket.Keys("cluster/snapshot/"); !slices.Equal(after, before) {
			t.Errorf("the bucket has %v, want %v", after, before)
		}
		if err := n.Health().Publishing; !errors.Is(err, control.ErrUnreadable) {
			t.Errorf("the health check reports %v", err)
		}
		store.invalid = false
		if err := errors.Join(n.Snapshot(t.Context()), n.Health().Publishing); err != nil {
			t.Errorf("after the repair: %v", err)
		}
		n.end()
	})
}
