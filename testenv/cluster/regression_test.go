package cluster

import (
	"context"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// lateFinish holds the first copy that wants to be finished.
type lateFinish struct {
	control.Store
	first    sync.Once
	reached  chan tiers.RemoteSegment
	release  chan struct{}
	rejected chan error
}

func (s *lateFinish) CopyFinished(ctx context.Context, f partition.Fence, seg tiers.RemoteSegment) error {
	mine := false
	s.first.Do(func() { mine = true })
	if !mine {
		return s.Store.CopyFinished(ctx, f, seg)
	}
	s.reached <- seg
	<-s.release
	err := s.Store.CopyFinished(context.WithoutCancel(ctx), f, seg)
	s.rejected <- err
	return err
}

// TestCopiesOfTwoLeaders: the first leader has put a segment into the bucket
// when it is replaced, and the second copies the same offsets, in another segment. One
// of them counts, the other goes, and every record is read from what stays.
func TestCopiesOfTwoLeaders(t *testing.T) {
	store := &lateFinish{Store: model.New(model.Options{}), reached: make(chan tiers.RemoteSegment, 1), release: make(chan struct{}), rejected: make(chan error, 1)}
	bucket := memory.New()
	c := Start(t, Options{Store: store, Bucket: bucket})
	c.CreateTopic("r", 1, nil)
	want := numbered("record", 20)
	c.produce(kgo.AllISRAcks(), want[:10]...)
	_, o := c.Leader("r", 0)
	c.must(o.Roll(t.Context()))
	if seg := <-store.reached; seg.Base != 0 || seg.End != 10 {
		t.Fatalf("the first leader copies [%d,%d)", seg.Base, seg.End)
	}
	c.Elect("r", 0, 2)
	c.produce(kgo.AllISRAcks(), want[10:]...)
	c.copied(20)
	close(store.release)
	if err := <-store.rejected; tiers.KindOf(err) != tiers.StaleFence {
		t.Errorf("the copy of the first leader counts: %v", err)
	}
	id := o.Identity().ID
	c.await("one segment to be left", func() bool {
		rows, err := store.Segments(t.Context(), id, 1)
		c.must(err)
		return len(rows) == 1 && rows[0].State == tiers.CopyFinished && rows[0].Base == 0 && rows[0].End == 20 && len(bucket.Keys("topics/")) == 2
	})
	for n := range tiers.NodeID(3) {
		c.Stop(n + 1)
		c.Wipe(n + 1)
	}
	for n := range tiers.NodeID(3) {
		c.Start(n + 1)
	}
	got := c.read(20)
	for i, v := range want {
		if got[int64(i)] != v {
			t.Errorf("offset %d has %q, want %q", i, got[int64(i)], v)
		}
	}
}
