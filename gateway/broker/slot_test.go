package broker

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestOpeningWithoutTheBucket: partitions that wait for the bucket do not keep others from opening.
func TestOpeningWithoutTheBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change = func(o *Options) { o.OpenAtOnce = 1 }
		n := r.start()
		lost := n.create("a-lost", 3)
		for i := range int32(3) {
			n.fill("a-lost", i, 1)
		}
		n.create("local", 1)
		if _, err := n.append("local", 0, "x"); err != nil {
			t.Fatal(err)
		}
		n.end()
		for i := range int32(3) {
			if err := r.disk.RemoveAll(PartitionDir(dataDir, tiers.PartitionID{Topic: lost.ID, Index: i})); err != nil {
				t.Fatal(err)
			}
		}
		back := make(chan struct{})
		r.bucket.Add(memory.Fault{Key: ".meta", Ops: memory.OpRead, Sticky: true, Hold: back})
		n = r.start()
		synctest.Wait()
		if _, err := n.append("local", 0, "y"); err != nil {
			t.Error(err)
		}
		if _, err := n.Owner("a-lost", 0); err == nil {
			t.Error("a partition without its lineage is open")
		}
		close(back)
		awaitTried(t.Context(), n.Catalog().slots())
		if v := n.owner("a-lost", 2).View(); v.LogEnd != 1 {
			t.Errorf("%+v", v.Watermarks)
		}
		n.end()
	})
}

// TestHealthReportsMissingSegments, for a day.
func TestHealthReportsMissingSegments(t *testing.T) {
	r := newRig(t)
	var later atomic.Int64
	r.change = func(o *Options) { o.Now = func() time.Time { return time.Now().Add(time.Duration(later.Load())) } }
	n := r.start()
	n.create("orders", 1, "local.retention.bytes", "0")
	r.bucket.Add(memory.Fault{Key: "topics/", Ops: memory.OpStat, Skip: 2, Err: remote.ErrNotFound}) // behind the copy's own
	n.fill("orders", 0, 1)
	await.True(t, "it is copied again and leaves the disk", func() bool {
		return n.owner("orders", 0).View().LocalLogStart == 1
	})
	if h := n.Health(); h.Gone != 1 || h.GoneBy.Partition != "orders-0" || h.GoneBy.End != 1 {
		t.Errorf("%+v", h)
	}
	later.Store(int64(24 * time.Hour))
	if h := n.Health(); h.Gone != 0 {
		t.Errorf("after a day: %+v", h.GoneBy)
	}
}
