package local

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// openReplica opens the log as a cluster's leader does that accepts the loss of its tail.
func (n *node) openReplica() *Log {
	n.t.Helper()
	var err error
	n.disk, err = OpenDisk(n.fs, root, n.out)
	must(n.t, err)
	o := n.options()
	o.KeepEpochs, o.Short = true, func(_, _ tiers.Offset) (bool, error) { return true, nil }
	n.log, n.rec, err = Open(o)
	must(n.t, err)
	return n.log
}

func TestReplicaKeepsALastEpochWithoutRecords(t *testing.T) {
	n := newNode(t, mem.New())
	add(t, n.open(), 1, 3)
	must(t, n.log.Assign(2, 3))
	want := n.log.Lineage().String()
	for range 2 {
		n.close()
		if got := n.openReplica().Lineage().String(); got != want {
			t.Errorf("the lineage is %s, want %s", got, want)
		}
	}
	n.close()
}

// An attempt to restore the tail can fail halfway, and the next one must still recognize its records.
func TestEpochsOfALostTailLastUntilANewEpochBegins(t *testing.T) {
	n := newNode(t, mem.New())
	kept := add(t, n.open(), 1, 3)
	add(t, n.log, 1, 3)
	add(t, n.log, 2, 3)
	add(t, n.log, 3, 3)
	want := n.log.Lineage().String()
	n.close()
	must(t, fsys.WriteFileAtomic(n.fs, n.file(0, logSuffix), kept, 0o644))
	must(t, fsys.WriteFileAtomic(n.fs, n.file(0, indexSuffix), nil, 0o644))
	for _, restored := range []tiers.LeaderEpoch{1, 2} {
		add(t, n.openReplica(), restored, 3)
		if got := n.rec.Recorded.String(); got != want {
			t.Errorf("before the records of epoch %d, the recorded lineage is %s, want %s", restored, got, want)
		}
		n.close()
	}
	must(t, n.openReplica().Assign(4, 9))
	if got := n.rec.Recorded.String(); got != want {
		t.Errorf("the recorded lineage is %s, want %s", got, want)
	}
	want = n.log.Lineage().String()
	n.close()
	n.openReplica()
	if n.rec.Recorded.String() != want {
		t.Errorf("after a new epoch, the recorded lineage is %s, want %s", n.rec.Recorded, want)
	}
	n.close()
}
