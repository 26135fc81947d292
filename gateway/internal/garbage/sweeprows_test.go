package garbage

import (
	"context"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// pendingCounter counts how often the pending rows are read.
type pendingCounter struct {
	control.Store
	reads int
	after func() // the first read
}

func (g *pendingCounter) Doomed(ctx context.Context, limit int) ([]tiers.RemoteSegment, error) {
	g.reads++
	if g.reads == 1 && g.after != nil {
		defer g.after()
	}
	return g.Store.Doomed(ctx, limit)
}

// TestSweepReadsPendingDeletionsOnce, and not for each partition of each deleted topic. A
// topic that is deleted after that has rows of its own.
func TestSweepReadsPendingDeletionsOnce(t *testing.T) {
	a := newAttic(t, memory.New())
	defer a.gc.o.Cache.Close()
	store := &pendingCounter{Store: a.store}
	a.gc.o.Store = store
	const partitions = 30
	var topics []control.Topic // in the order in which they are listed
	var kept int
	for i, name := range []string{"gone", "gone-too", "late"} {
		topic, err := a.store.CreateTopic(t.Context(), a.session, control.NewTopic{ID: tiers.TopicID{byte(i + 1)}, Name: name, Partitions: partitions})
		if err != nil {
			t.Fatal(err)
		}
		topics = append(topics, topic)
		for p := range int32(partitions) {
			named, nobodys := a.segment(topic.ID, p, 1), a.segment(topic.ID, p, 1)
			a.row(named, tiers.CopyFinished)
			a.put(remote.SegmentKey(named), 2*orphanAge)
			a.put(remote.SegmentKey(nobodys), 2*orphanAge)
			kept++
		}
	}
	remove := func(topic control.Topic) {
		if _, err := a.store.DeleteTopic(t.Context(), a.session, topic.ID); err != nil {
			t.Fatal(err)
		}
	}
	remove(topics[0])
	remove(topics[1])
	rep := a.sweep(SweepRequest{DryRun: true})
	if store.reads != 1 || rep.Orphans.Count != 3*partitions {
		t.Errorf("%d reads, %s", store.reads, rep)
	}
	store.reads = 0
	store.after = func() { remove(topics[2]) }
	rep = a.sweep(SweepRequest{})
	if rep.Deleted != 3*partitions || len(a.left()) != kept || store.reads != 2 {
		t.Errorf("%d reads, %s, %d objects of %d are left", store.reads, rep, len(a.left()), kept)
	}
}

func TestSweepKeepsWhatARowMayStandInFor(t *testing.T) {
	a := newAttic(t, memory.New())
	defer a.gc.o.Cache.Close()
	request := control.NewTopic{ID: tiers.TopicID{1}, Name: "t", Partitions: 2}
	topic, err := a.store.CreateTopic(t.Context(), a.session, request)
	if err != nil {
		t.Fatal(err)
	}
	standIn, putBack := a.segment(topic.ID, 0, 1), a.segment(topic.ID, 0, 1)
	standIn.Size = tiers.StandInSize
	a.row(standIn, tiers.CopyFinished)
	a.put(remote.SegmentKey(putBack), 2*orphanAge)
	a.put(remote.SegmentKey(a.segment(topic.ID, 1, 1)), 2*orphanAge)
	if rep := a.sweep(SweepRequest{}); rep.Deleted != 1 || len(a.left()) != 1 {
		t.Errorf("%s; left: %v", rep, a.left())
	}
}

func TestSweepKeepsWhatMayFillAGap(t *testing.T) {
	a := newAttic(t, memory.New())
	defer a.gc.o.Cache.Close()
	topic := a.topic("t", 1)
	putBack, later, orphan := a.segment(topic.ID, 0, 1), a.segment(topic.ID, 0, 1), a.segment(topic.ID, 0, 1)
	a.row(later, tiers.CopyFinished)
	a.put(remote.SegmentKey(putBack), 2*orphanAge)
	a.put(remote.SegmentKey(orphan), 2*orphanAge)
	a.gc.o.Check = func(
		context.Context, tiers.TopicPartition, tiers.PartitionID, partition.Suspects,
	) (partition.Checked, error) {
		return partition.Checked{}, nil
	}
	rep := a.sweep(SweepRequest{})
	if !slices.Equal(a.left(), []string{remote.SegmentKey(putBack)}) {
		t.Errorf("%s; left: %v", rep, a.left())
	}
}
