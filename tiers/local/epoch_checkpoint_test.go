package local

import (
	"path"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// Once every segment is evicted, no batch can contradict the readable part of a corrupt checkpoint.
func TestCorruptEpochsWithoutLocalBatches(t *testing.T) {
	n := newNode(t, mem.New())
	l := n.open()
	for e := range tiers.LeaderEpoch(3) {
		add(t, l, e, 3)
		must(t, l.Roll())
	}
	must(t, l.DropBefore(9))
	n.empty.Lineage = l.Lineage()
	b := encodeEpochs(l.Lineage())
	must(t, fsys.WriteFileAtomic(n.fs, path.Join(l.dir, epochFile), b[:len(b)-3], filePerm))
	if got := n.crash().Lineage().String(); got != "{0:0, 1:3, 2:6}" {
		t.Errorf("lineage %s", got)
	}
}
