package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func joinNode(t *testing.T, id tiers.NodeID, store Store, b remote.Bucket) *Member {
	t.Helper()
	o := Options{
		Node: id, Store: store, Bucket: b, Log: hclog.NewNullLogger(), Lease: time.Minute, SnapshotEvery: time.Hour,
	}
	m, err := Join(t.Context(), o, Disk{ID: fmt.Sprint(id), Adopt: func([]control.Topic, bool) error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Leave(context.WithoutCancel(t.Context())) }) // the test has ended
	return m
}

// registerOld registers a process of release 0.2.0, which replaces the ID and rejects a later format.
func registerOld(ctx context.Context, store Store, id tiers.NodeID) error {
	_, err := update(ctx, store, func(s *State) error {
		if s.Format > format.Base {
			return errors.New("written by a newer release")
		}
		s.Node(id).Process = "5a0c0a52-3f0b-4c57-9a56-0d1d1f1f7c11"
		return nil
	})
	return err
}

// expectLevel checks the level of the cluster record, the bucket and the database.
func expectLevel(t *testing.T, store *model.Store, b remote.Bucket, want format.Level) {
	t.Helper()
	s, err := update(t.Context(), store, func(*State) error { return nil })
	claim, _, claimErr := control.ReadClaim(t.Context(), b)
	stored, storeErr := store.FormatLevel(t.Context())
	if err := errors.Join(err, claimErr, storeErr); err != nil {
		t.Fatal(err)
	}
	got := [3]format.Level{s.Format, max(format.Base, format.Level(claim.FormatLevel)), stored}
	if got != [3]format.Level{want, want, want} {
		t.Fatalf("the marks have the levels %v, want %d", got, want)
	}
}

// racedStore runs a function between the next read of the cluster record and its swap.
type racedStore struct {
	*model.Store
	beforeSwap atomic.Pointer[func()]
}

func (s *racedStore) SwapCluster(ctx context.Context, old control.ClusterRecord, b []byte, notify bool) (bool, error) {
	if f := s.beforeSwap.Swap(nil); f != nil {
		(*f)()
	}
	return s.Store.SwapCluster(ctx, old, b, notify)
}

func TestV1OldProcessHoldsTheLevelBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, store, b := t.Context(), model.New(model.Options{}), memory.New()
		raced := &racedStore{Store: store}
		first := joinNode(t, 1, raced, b)
		if err := joinNode(t, 2, store, b).Leave(ctx); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if err := first.Format().Check(format.Newest); err != nil {
			t.Fatalf("a stopped node of this release: %v", err)
		}

		// Node 2 returns to the old release after the raise has checked the nodes.
		raced.beforeSwap.Store(new(func() {
			if err := registerOld(ctx, store, 2); err != nil {
				t.Error(err)
			}
		}))
		err := first.Format().Require(ctx, format.Newest)
		if !errors.Is(err, format.ErrHeldBack) || !strings.Contains(err.Error(), "by node 2 (offline") {
			t.Fatalf("got %v, want node 2 to hold the level back", err)
		}
		synctest.Wait()
		if err := first.Format().Check(format.Newest); !errors.Is(err, format.ErrHeldBack) {
			t.Fatalf("the prediction is %v", err)
		}
		expectLevel(t, store, b, format.Base)

		if err := errors.Join(first.Remove(ctx, 2), first.Format().Require(ctx, format.Newest)); err != nil {
			t.Fatal(err)
		}
		expectLevel(t, store, b, format.Newest)
	})
}

func TestAnotherNodeCompletesARaise(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store, b := model.New(model.Options{}), memory.New()
		first, second := joinNode(t, 1, store, b), joinNode(t, 2, store, b)
		b.Add(memory.Fault{Sticky: true, Err: remote.ErrUnavailable})
		if err := first.Format().Require(t.Context(), format.Newest); tiers.KindOf(err) != tiers.RemoteUnavailable {
			t.Fatalf("got %v without the bucket", err)
		}
		if err := first.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if second.Format().Level() != format.Base {
			t.Fatal("the level is in force before the bucket has it")
		}
		b.Clear()
		time.Sleep(time.Second)
		expectLevel(t, store, b, format.Newest)
		if second.Format().Level() != format.Newest || joinNode(t, 3, store, b).Format().Level() != format.Newest {
			t.Error("a node has not adopted the level")
		}
	})
}

func TestV3BoundDatabaseInheritsTheLevel(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, lost, b := t.Context(), model.New(model.Options{}), memory.New()
		m := joinNode(t, 1, lost, b)
		if err := errors.Join(m.Format().Require(ctx, format.Newest), m.Leave(ctx)); err != nil {
			t.Fatal(err)
		}
		st, err := lost.Dump(ctx)
		if err != nil {
			t.Fatal(err)
		}
		store := model.New(model.Options{})
		err = Bind(ctx, store, b, Origin{Replaces: m.State().Claim.Instance}, func() error {
			expectLevel(t, store, b, format.Newest)
			return store.Load(ctx, st)
		})
		if err != nil {
			t.Fatal(err)
		}
		expectLevel(t, store, b, format.Newest)
	})
}
