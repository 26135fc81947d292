package cluster

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// invalidStore dumps a state that the snapshot reader rejects, while invalid is set.
type invalidStore struct {
	*model.Store
	invalid atomic.Bool
	dumps   atomic.Int32 // while invalid
}

func (s *invalidStore) Dump(ctx context.Context) (control.State, error) {
	st, err := s.Store.Dump(ctx)
	if s.invalid.Load() {
		s.dumps.Add(1)
		st.NextEpoch = -1
	}
	return st, err
}

// serveAlone returns the only member of a cluster, after its first snapshot.
func serveAlone(t *testing.T, store Store, bucket *memory.Bucket) *Member {
	t.Helper()
	ctx := t.Context()
	m, err := Join(ctx, Options{
		Node: 1, Store: store, Bucket: bucket, Log: hclog.NewNullLogger(),
		Lease: 10 * time.Second, SnapshotEvery: time.Minute,
	}, Disk{ID: "disk", Adopt: func([]control.Topic, bool) error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	m.Applied(m.View())
	if err := errors.Join(m.Serve(ctx, control.NodeInfo{Kafka: "node:1"}), m.Snapshot(ctx)); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestRejectedSnapshotIsReportedAndDoesNotBlockChanges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, store := t.Context(), &invalidStore{Store: model.New(model.Options{})}
		m := serveAlone(t, store, memory.New())
		store.invalid.Store(true)
		if err := m.Snapshot(ctx); err == nil || !strings.Contains(err.Error(), "unreadable") {
			t.Errorf("Snapshot: %v", err)
		}
		topic, err := store.CreateTopic(ctx, m.Session(), control.NewTopic{Name: "t", Partitions: 1})
		if err := errors.Join(err, m.Publish(ctx, topic.Rev)); err != nil {
			t.Error(err)
		}
		if got := m.State().JournalError; !strings.Contains(got, "unreadable") || store.dumps.Load() != 1 {
			t.Errorf("after %d attempts, the cluster reports %q", store.dumps.Load(), got)
		}
		store.invalid.Store(false)
		if err := m.Snapshot(ctx); err != nil || m.State().JournalError != "" {
			t.Errorf("after the repair: %v, and the cluster reports %q", err, m.State().JournalError)
		}
		if v, err := control.SegmentsVersion(ctx, m.Store(), tiers.PartitionID{Topic: topic.ID}, 1); v == "" {
			t.Errorf("the member's store hides SegmentsVersion: %v", err)
		}
		if err := m.Leave(ctx); err != nil {
			t.Error(err)
		}
	})
}

// oversizedStore fails like a snapshot that is too large for a node that holds the level back.
type oversizedStore struct{ *model.Store }

func (s oversizedStore) Dump(ctx context.Context) (control.State, error) {
	now, err := update(ctx, s.Store, func(*State) error { return nil })
	if err != nil {
		return control.State{}, err
	}
	if denied := now.checkLevel(format.SnapshotParts); denied != nil {
		return control.State{}, tiers.E(tiers.StorageFailed, "", "", "%w: %w", control.ErrUnreadable, denied)
	}
	return s.Store.Dump(ctx)
}

func TestRejectedSnapshotIsRetriedOnceTheLastNodeIsUpgraded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, store, bucket := t.Context(), oversizedStore{model.New(model.Options{})}, memory.New()
		m := joinNode(t, 1, store, bucket)
		m.Applied(m.View())
		err := errors.Join(m.Serve(ctx, control.NodeInfo{Kafka: "node:1"}), joinNode(t, 2, store, bucket).Leave(ctx))
		if err := errors.Join(err, registerOld(ctx, store, 2)); err != nil {
			t.Fatal(err)
		}
		if err := m.Snapshot(ctx); err == nil || !strings.Contains(err.Error(), "held back by node 2") {
			t.Fatalf("Snapshot: %v", err)
		}
		joinNode(t, 2, store, bucket)
		if err := m.Snapshot(ctx); err != nil || m.State().JournalError != "" {
			t.Errorf("after the upgrade: %v, and the cluster reports %q", err, m.State().JournalError)
		}
	})
}

func TestControllerWritesLargeSnapshotsInPartsAtLevel2(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, store, bucket := t.Context(), model.New(model.Options{}), memory.New()
		m := serveAlone(t, store, bucket)
		large := control.Document{Kind: "k", Body: make([]byte, 13<<20)} // over 16 MiB in base64
		_, err := store.PutDocument(ctx, m.Session(), large)
		err = errors.Join(err, m.format.Require(ctx, format.SnapshotParts), m.Snapshot(ctx), m.Leave(ctx))
		if err != nil {
			t.Fatal(err)
		}
		st, report, err := control.ReadJournal(ctx, bucket)
		if parts := bucket.Keys(report.Snapshot + "."); err != nil || len(parts) < 2 || len(st.Documents) != 1 {
			t.Errorf("the snapshot has the parts %v and %d documents: %v", parts, len(st.Documents), err)
		}
	})
}
