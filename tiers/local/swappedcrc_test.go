package local

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// compactTo replaces the offsets [0,2) with one batch.
func (n *node) compactTo(kept []byte) {
	n.t.Helper()
	s := n.log.Snapshot()
	c, err := s.NewCleaned(0, 2, tiers.SegmentID{1})
	s.Release()
	must(n.t, err)
	defer c.Close()
	must(n.t, c.Append(kept))
	_, err = c.Finish(nil)
	must(n.t, err)
	must(n.t, n.log.Swap(c))
}

// A stale checksum would make a new segment pass for the rewrite that had the same base offset.
func TestTruncationClearsSwappedChecksums(t *testing.T) {
	for name, truncate := range map[string]func(*Log) error{
		"truncate": func(l *Log) error { return l.TruncateTo(0) },
		"restart":  func(l *Log) error { return l.Restart(Start{}) },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, mem.New())
			kept := add(t, n.open(), 0, 2)
			must(t, n.log.Roll())
			n.compactTo(kept)
			if n.losePower().Segments()[0].SwappedCRC == 0 {
				t.Fatal("the swapped segment has no checksum after a restart")
			}

			must(t, truncate(n.log))
			add(t, n.log, 1, 2)
			must(t, n.log.Roll())
			must(t, n.log.Sync())
			if seg := n.losePower().Segments()[0]; seg.Next != 2 || seg.SwappedCRC != 0 {
				t.Fatalf("want the new segment [0,2) without a checksum, got %+v", seg)
			}
		})
	}
}
