package controltest

import (
	"errors"
	"math"
	"reflect"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// RunCluster runs the suite of control.ClusterStore.
func RunCluster(t *testing.T, e Engine) {
	t.Helper()
	for name, test := range map[string]func(*bench){
		"Record": testClusterRecord, "EditReplicas": testEditReplicas, "AsOf": testAsOf, "SkipEpochs": testSkipEpochs,
	} {
		t.Run(name, func(t *testing.T) { test(open(t, e)) })
	}
}

func testClusterRecord(b *bench) {
	store, topic := b.Store.(control.ClusterStore), b.topic("t", 1)
	empty, err := store.ReadCluster(b.ctx)
	b.must(err)
	changed := store.Changed()
	for _, body := range []string{"first", "stale"} {
		if swapped, err := store.SwapCluster(b.ctx, empty, []byte(body), true); err != nil || swapped != (body == "first") {
			b.t.Fatalf("%s swap: %v, %v", body, swapped, err)
		}
	}
	<-changed
	if got, err := store.ReadCluster(b.ctx); err != nil || len(empty.Body) > 0 || string(got.Body) != "first" || got.Rev != topic.Rev || got.Now.IsZero() {
		b.t.Fatalf("the record changed from %+v to %+v, %v", empty, got, err)
	}
}

func testEditReplicas(b *bench) {
	store, topic := b.Store.(control.ClusterStore), b.topic("a", 2)
	untouched := b.topic("b", 1)
	want := topic.Partitions[1]
	want.Leader, want.Epoch, want.Replicas, want.InSync = 2, 5, []tiers.NodeID{3, 2}, []tiers.NodeID{2}
	want.Placement = control.Placement{Original: []tiers.NodeID{2}, Target: []tiers.NodeID{3}, DiskLost: true, Rebuilt: true}
	want.Placement.Eligible = []tiers.NodeID{3}
	edit := func(ses control.Session, ids []tiers.TopicID) (control.Rev, error) {
		return store.EditReplicas(b.ctx, ses, ids, func(_ []byte, topics []control.Topic) error {
			for _, t := range topics {
				if t.ID == topic.ID {
					t.Partitions[1] = want
				}
			}
			return nil
		})
	}
	b.unchanged("an edit of other topics, or by an old session", func() {
		_, err := edit(b.ses, []tiers.TopicID{untouched.ID, {1}})
		b.must(err)
		_, err = edit(control.Session{Node: 1, Epoch: 9}, nil)
		b.rejected(err, tiers.StaleFence)
	})
	rev, err := edit(b.ses, nil)
	b.must(err)
	changes, err := b.Changes(b.ctx, untouched.Rev)
	b.must(err)
	topic.Rev, topic.Partitions[1] = untouched.Rev+1, want
	if !reflect.DeepEqual(b.topics(), []control.Topic{topic, untouched}) || !reflect.DeepEqual(changes, []control.Change{{Rev: rev, Topic: topic}}) {
		b.t.Fatalf("topics %+v and changes %+v, want %+v", b.topics(), changes, topic)
	}
	b.unchanged("a leader that is not in sync", func() {
		want.Leader = 3
		_, err := edit(b.ses, nil)
		b.rejected(err, tiers.InvalidRequest)
	})
}

func testAsOf(b *bench) {
	topic, ses := b.topic("t", 1), b.ses
	ses.AsOf = topic.Rev
	_, err := b.SetConfigs(b.ctx, ses, topic.ID, 0, map[string]string{"hold": "true"})
	b.must(err)
	b.unchanged("a change that was validated against an older revision", func() {
		_, deleted := b.DeleteTopic(b.ctx, ses, topic.ID)
		_, purged := b.Purge(b.ctx, ses, topic.ID, map[int32]tiers.HistoryGen{0: 2})
		if !errors.Is(deleted, control.ErrTopicChanged) || !errors.Is(purged, control.ErrTopicChanged) {
			b.t.Errorf("delete: %v; purge: %v", deleted, purged)
		}
	})
}

func testSkipEpochs(b *bench) {
	skipper, ok := b.Store.(control.EpochSkipper)
	if !ok {
		b.t.Skip("the store is no control.EpochSkipper")
	}
	store, topic := b.Store.(control.ClusterStore), b.topic("t", 2)
	old, err := store.ReadCluster(b.ctx)
	b.must(err)
	skip := func(body string, gap tiers.LeaderEpoch, want bool) {
		if swapped, err := skipper.SkipEpochs(b.ctx, old, []byte(body), gap); err != nil || swapped != want {
			b.t.Fatalf("%s swap: %v, %v", body, swapped, err)
		}
	}
	skip("first", 100, true)
	b.unchanged("a gap with an outdated record", func() { skip("stale", 100, false) })
	changes, err := b.Changes(b.ctx, topic.Rev)
	b.must(err)
	topic.Rev, topic.Partitions[0].Epoch, topic.Partitions[1].Epoch = topic.Rev+1, 100, 100
	if want := []control.Change{{Rev: topic.Rev, Topic: topic}}; !reflect.DeepEqual(changes, want) {
		b.t.Fatalf("changes %+v, want %+v", changes, want)
	}
	later, at := b.topic("later", 1), old.Now
	old, err = store.ReadCluster(b.ctx)
	if err != nil || string(old.Body) != "first" || later.Partitions[0].Epoch != 100 {
		b.t.Fatalf("the record is %q (%v), and a new topic has %+v", old.Body, err, later.Partitions)
	}
	_, err = store.SwapCluster(b.ctx, old, []byte("of an earlier release"), false)
	b.must(err)
	old, err = store.ReadCluster(b.ctx)
	if err != nil || old.SkippedEpochs != 100 || !old.SkippedAt.Equal(at) {
		b.t.Fatalf("the record has gaps of %d at %v (%v), want 100 at %v", old.SkippedEpochs, old.SkippedAt, err, at)
	}
	skip("second", math.MaxInt32, true)
	old, err = store.ReadCluster(b.ctx)
	if err != nil || old.SkippedEpochs != 100+math.MaxInt32 {
		b.t.Fatalf("the gaps add up to %d (%v)", old.SkippedEpochs, err)
	}
	if got := b.topics()[0].Partitions[0].Epoch; got != 1<<30 {
		b.t.Fatalf("the largest gap leads to epoch %d", got)
	}
}
