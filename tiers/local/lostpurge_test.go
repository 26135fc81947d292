package local

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// openPurged opens the log as a cluster's node does, and reports whether it has set one aside.
func (n *node) openPurged(gen tiers.HistoryGen, first tiers.LeaderEpoch) (setAside bool) {
	n.t.Helper()
	var err error
	n.disk, err = OpenDisk(n.fs, root, n.out)
	must(n.t, err)
	n.gen = gen
	o := n.options()
	o.FirstEpoch = first
	o.SetAside = func(move func(string) error) error {
		setAside = true
		return move(o.Dir + ".before")
	}
	n.log, n.rec, err = Open(o)
	must(n.t, err)
	return setAside
}

// The log's purge began epoch 3, and its records have epoch 5.
func TestLogThatEndsBeforeItsGenerationIsSetAside(t *testing.T) {
	for first, wantEnd := range map[tiers.LeaderEpoch]tiers.Offset{0: 4, 3: 4, 5: 4, 6: 0} {
		n := full(t, mem.New())
		n.openPurged(2, 3)
		add(t, n.log, 5, 4)
		n.close()
		got, ok, err := LastPurge(n.fs, n.options().Dir)
		if !ok || err != nil || got != (Purge{2, 3, 5, got.At}) {
			t.Fatalf("the last purge is %+v, %v, %v", got, ok, err)
		}
		if setAside := n.openPurged(2, first); n.log.LogEnd() != wantEnd || setAside != (wantEnd == 0) {
			t.Errorf("first epoch %d: the log ends at %d; set aside: %v", first, n.log.LogEnd(), setAside)
		}
		n.close()
	}
}
