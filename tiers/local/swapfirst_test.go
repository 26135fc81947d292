package local

import (
	"bytes"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

func TestInterruptedSwapFirstKeepsTheLaterRecords(t *testing.T) {
	disk := mem.New()
	n := newNode(t, disk)
	l := n.open()
	must(t, put(l, build(t, batch.Builder{ProducerID: 7, LeaderEpoch: 1}, 0, 2)))
	producers := l.prods.snapshot()
	kept := add(t, l, 2, 2)
	must(t, l.Roll())
	want := append(bytes.Clone(kept), add(t, l, 2, 1)...)
	must(t, l.Sync())

	s := l.Snapshot()
	c, err := s.NewCleaned(2, 4, tiers.SegmentID{1})
	s.Release()
	must(t, err)
	must(t, c.Append(kept))
	_, err = c.Finish(nil)
	must(t, err)
	var crashes []*mem.FS
	disk.OnOp(func(op fsys.Op) {
		crashes = append(crashes, disk.KillCopy(), disk.SyncedCopy(), disk.CrashCopy(uint64(op.Seq)))
	})
	must(t, l.SwapFirst(c))
	disk.OnOp(nil)
	c.Close()
	if l.LocalLogStart() != 2 {
		t.Fatalf("the local log starts at %d", l.LocalLogStart())
	}
	n.close()

	for i, left := range append(crashes, disk) {
		n := newNode(t, left)
		l := n.open()
		s := l.Snapshot()
		if got := readAll(t, s, 2, l.LogEnd(), 1<<20); !bytes.Equal(got, want) || l.Lineage().String() != "{1:0, 2:2}" {
			t.Fatalf("crash %d: the log has the epochs %s, and %d of %d bytes", i, l.Lineage(), len(got), len(want))
		}
		s.Release()
		must(t, l.TruncateTo(2))
		if !bytes.Equal(l.prods.snapshot(), producers) {
			t.Fatalf("crash %d: the producer state has changed", i)
		}
		n.close()
	}
}
