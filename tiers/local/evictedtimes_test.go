package local

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// addSegment appends a closed segment with one record that is dated ahead of the clock, and returns its timestamp.
func (n *node) addSegment(ahead time.Duration) int64 {
	n.t.Helper()
	timestamp := n.clock.now().Add(ahead).UnixMilli()
	b, err := plain(0).Build(recs(n.log.LogEnd(), 1, 20, timestamp))
	must(n.t, err)
	must(n.t, put(n.log, b))
	must(n.t, n.log.Roll())
	must(n.t, n.log.Sync())
	return timestamp
}

func (n *node) wantTimes(want EvictedTimes) {
	n.t.Helper()
	if got := n.log.EvictedTimes(); got != want {
		n.t.Fatalf("got %+v, want %+v", got, want)
	}
	if got := n.losePower().EvictedTimes(); got != want {
		n.t.Fatalf("after a power failure: got %+v, want %+v", got, want)
	}
}

func TestEvictedTimesCoverEveryRecordAndTheClock(t *testing.T) {
	n := newNode(t, mem.New())
	n.open()
	n.addSegment(-time.Hour)
	future := n.addSegment(time.Hour)
	n.addSegment(0)
	n.wantTimes(EvictedTimes{})

	must(t, n.log.DropBefore(1))
	n.wantTimes(EvictedTimes{End: 1, Latest: n.clock.now().UnixMilli()})
	must(t, n.log.DropBefore(2))
	must(t, n.log.DropBefore(3))
	n.wantTimes(EvictedTimes{End: 3, Latest: future})
}

func TestEvictedTimesCoverWhatCompactionHasRemoved(t *testing.T) {
	n := newNode(t, mem.New())
	n.open()
	future := n.addSegment(time.Hour)
	kept := add(t, n.log, 0, 1)
	must(t, n.log.Roll())
	s := n.log.Snapshot()
	c, err := s.NewCleaned(0, 2, tiers.SegmentID{1})
	s.Release()
	must(t, err)
	must(t, c.Append(kept))
	_, err = c.Finish(nil)
	must(t, err)
	must(t, n.log.Swap(c))
	c.Close()

	must(t, n.losePower().DropBefore(2))
	n.wantTimes(EvictedTimes{End: 2, Latest: future})
}

func TestRestartReplacesTheEvictedTimes(t *testing.T) {
	for name, c := range map[string]struct {
		latest int64
		want   EvictedTimes
	}{
		"unknown": {want: EvictedTimes{From: 1, End: 1}},
		"known":   {latest: 7, want: EvictedTimes{End: 1, Latest: 7}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, mem.New())
			n.open()
			n.addSegment(0)
			must(t, n.log.DropBefore(1))
			must(t, n.log.Restart(Start{At: 1, Latest: c.latest}))
			n.wantTimes(c.want)
		})
	}
}

// Both histories have evicted offset 0, so only the order of the writes keeps the times of one from the other.
func TestInterruptedRestartLeavesNoEvictedTimes(t *testing.T) {
	disk := mem.New()
	n := newNode(t, disk)
	n.open()
	n.addSegment(0)
	n.addSegment(0)
	must(t, n.log.DropBefore(1))
	var crashes []*mem.FS
	disk.OnOp(func(fsys.Op) { crashes = append(crashes, disk.KillCopy(), disk.SyncedCopy()) })
	must(t, n.log.Restart(Start{At: 1}))
	disk.OnOp(nil)

	for i, left := range crashes {
		if l := newNode(t, left).open(); l.LogEnd() == 1 && l.EvictedTimes().From < 1 {
			t.Fatalf("crash %d: got %+v", i, l.EvictedTimes())
		}
	}
}
