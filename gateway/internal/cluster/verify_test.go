package cluster

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// restarting is a database that has every write of the node, but can hide the last revisions after its restart.
type restarting struct {
	*model.Store
	restarted atomic.Bool
	lost      control.Rev
}

func (r *restarting) ReadCluster(ctx context.Context) (control.ClusterRecord, error) {
	record, err := r.Store.ReadCluster(ctx)
	record.Incarnation = "first"
	if r.restarted.Load() {
		record.Incarnation, record.Rev = "second", record.Rev-r.lost
	}
	return record, err
}

func (*restarting) Trust(string)                                          {}
func (*restarting) Inspect(ctx context.Context, _ string) context.Context { return ctx }
func (*restarting) LostWrites(context.Context, string) (bool, error)      { return false, nil }

func TestDatabaseRestartsUnderARunningNode(t *testing.T) {
	for name, c := range map[string]struct {
		absent       string // the process of a node that is down
		lost         control.Rev
		skips, halts bool
	}{
		"all nodes confirm it":       {},
		"a node is down":             {absent: newProcessID(), skips: true},
		"a node of 0.6.0 is down":    {absent: "id/level-4", skips: true},
		"a change it served is lost": {lost: 1, halts: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				ctx, store := t.Context(), &restarting{Store: model.New(model.Options{}), lost: c.lost}
				must := func(_ any, err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				m, err := Join(ctx, Options{
					Node: 1, Store: store, Bucket: memory.New(), Log: hclog.NewNullLogger(), Lease: time.Minute,
					SnapshotEvery: time.Hour,
				}, Disk{ID: "disk", Adopt: func([]control.Topic, bool) error { return nil }})
				must(m, err)
				defer func() { _ = m.Leave(ctx) }()
				must(store.CreateTopic(ctx, m.Session(), control.NewTopic{Name: "t", Partitions: 1}))
				must(m.update(ctx, func(s *State) error {
					if c.absent != "" {
						s.Nodes = append(s.Nodes, Node{ID: 2, Process: c.absent, Status: Offline})
					}
					return nil
				}))
				must(nil, m.await(ctx, func(*State) bool { return len(m.View().Topics) == 1 }))

				synctest.Wait() // the node must have served every revision
				store.restarted.Store(true)
				err = m.await(ctx, func(s *State) bool { return s.Verified == "second" })
				if halted := err != nil && strings.Contains(err.Error(), "lost committed"); halted != c.halts {
					t.Fatalf("the verification returned %v", err)
				}
				topics, err := store.Topics(ctx)
				must(topics, err)
				epoch, sum := topics[0].Partitions[0].Epoch, m.State().record.SkippedEpochs
				if (epoch >= control.EpochsIn(minUnaccounted)) != c.skips || (sum > 0) != c.skips {
					t.Errorf("the epoch is %d, after gaps of %d", epoch, sum)
				}
			})
		})
	}
}
