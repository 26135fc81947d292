package local

import (
	"bytes"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

func TestInterruptedRestartKeepsTheProducerState(t *testing.T) {
	for _, at := range []tiers.Offset{2, 6, 100} {
		disk := mem.New()
		n := newNode(t, disk)
		l := n.open()
		for producer := range int64(3) {
			must(t, put(l, build(t, batch.Builder{ProducerID: 7 + producer, LeaderEpoch: 1}, l.LogEnd(), 2)))
			must(t, l.Roll())
		}
		want := l.prods.snapshot()
		var crashes []*mem.FS
		disk.OnOp(func(op fsys.Op) {
			crashes = append(crashes, disk.KillCopy(), disk.SyncedCopy(), disk.CrashCopy(uint64(op.Seq)))
		})
		must(t, l.BeginAt(at))
		disk.OnOp(nil)
		n.close()

		for i, left := range crashes {
			n := newNode(t, left)
			l := n.open()
			bounds := [2]tiers.Offset{l.LogStart(), l.LogEnd()}
			if bounds != [2]tiers.Offset{0, 6} && bounds != [2]tiers.Offset{at, at} {
				t.Fatalf("restart at %d, crash %d: the log spans %v", at, i, bounds)
			}
			if !bytes.Equal(l.prods.snapshot(), want) {
				t.Fatalf("restart at %d, crash %d: the producer state has changed", at, i)
			}
			add(t, l, 2, 1)
			must(t, l.Sync())
			again := newNode(t, left.SyncedCopy())
			if end := again.open().LogEnd(); end != bounds[1]+1 {
				t.Fatalf("restart at %d, crash %d: the restart was repeated, and the log ends at %d", at, i, end)
			}
			again.close()
			n.close()
		}
	}
}
