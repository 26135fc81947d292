package local

import (
	"math"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

const allowedAhead = time.Hour

func newDatedNode(t *testing.T, disk *mem.FS) *node {
	t.Helper()
	n := newNode(t, disk)
	n.conf.TimestampAfter = allowedAhead
	n.open()
	return n
}

// addSegment appends a closed segment with one record that is dated ahead of the clock.
func (n *node) addSegment(ahead time.Duration) {
	n.t.Helper()
	b, err := plain(0).Build(recs(n.log.LogEnd(), 1, 20, n.clock.now().Add(ahead).UnixMilli()))
	must(n.t, err)
	must(n.t, put(n.log, b))
	must(n.t, n.log.Roll())
	must(n.t, n.log.Sync())
}

// wantLatest requires a limit that is ahead of the clock, and that it stays when the log opens later.
func (n *node) wantLatest(ahead time.Duration) {
	n.t.Helper()
	want := n.clock.now().Add(ahead).UnixMilli()
	if got := n.log.LatestTimestamp(); got != want {
		n.t.Fatalf("got %d, want %d", got, want)
	}
	n.clock.t = n.clock.t.Add(time.Second)
	if got := n.losePower().LatestTimestamp(); got != want {
		n.t.Fatalf("after a power failure: got %d, want %d", got, want)
	}
	n.clock.t = n.clock.t.Add(-time.Second)
}

func TestLatestTimestampCoversEveryRecordAndEviction(t *testing.T) {
	n := newDatedNode(t, mem.New())
	n.addSegment(-time.Minute)
	n.wantLatest(-time.Minute)
	must(t, n.log.DropBefore(1))
	n.wantLatest(0)

	n.addSegment(time.Minute)
	n.addSegment(0)
	must(t, n.log.DropBefore(2))
	must(t, n.log.DropBefore(3))
	n.wantLatest(time.Minute)
}

func TestLatestTimestampCoversWhatCompactionHasRemoved(t *testing.T) {
	n := newDatedNode(t, mem.New())
	n.addSegment(time.Minute)
	kept := add(t, n.log, 0, 1)
	must(t, n.log.Roll())
	n.compactTo(kept)

	must(t, n.log.DropBefore(2))
	n.wantLatest(allowedAhead)
}

func TestLatestTimestampCoversWhatALogHasNeverHad(t *testing.T) {
	n := newDatedNode(t, mem.New())
	must(t, n.log.Restart(Start{At: 5}))
	n.wantLatest(allowedAhead)

	n.log.Configure(Config{})
	must(t, n.log.Restart(Start{At: 6}))
	if got := n.log.LatestTimestamp(); got != math.MaxInt64 {
		t.Errorf("without a limit for new records: got %d", got)
	}
}

// The restart ends at the offset up to which the log had evicted, but in another history.
func TestNoCrashLowersTheLatestTimestamp(t *testing.T) {
	for name, c := range map[string]struct {
		step func(*Log) error
		want time.Duration // once the second record is gone
	}{
		"eviction": {func(l *Log) error { return l.DropBefore(2) }, time.Minute},
		"restart":  {func(l *Log) error { return l.Restart(Start{At: 1}) }, allowedAhead},
	} {
		disk := mem.New()
		n := newDatedNode(t, disk)
		n.addSegment(0)
		n.addSegment(time.Minute)
		must(t, n.log.DropBefore(1))
		var crashes []*mem.FS
		disk.OnOp(func(fsys.Op) { crashes = append(crashes, disk.KillCopy(), disk.SyncedCopy()) })
		must(t, c.step(n.log))
		disk.OnOp(nil)

		for i, left := range crashes {
			l := newDatedNode(t, left).log
			if got := l.LatestTimestamp(); l.LocalLogStart() == l.LogEnd() && got < n.clock.now().Add(c.want).UnixMilli() {
				t.Errorf("%s, crash %d: got %d", name, i, got)
			}
		}
	}
}
