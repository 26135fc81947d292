package local

import (
	"errors"
	"fmt"
	"path"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// The log has two records in each of the epochs 1 to 3, and the bucket only those of the first.
func TestLogStartThatFallsGetsItsEpochsBack(t *testing.T) {
	for name, c := range map[string]struct {
		trims []tiers.Offset
		then  func(*Log) error
		want  string
	}{
		"within an epoch": {trims: []tiers.Offset{5}, want: "{1:0, 2:2, 3:4}"},
		"in steps":        {trims: []tiers.Offset{1, 2, 3, 5}, want: "{1:0, 2:2, 3:4}"},
		"to the end, before an election": {
			trims: []tiers.Offset{6}, then: func(l *Log) error { return l.Assign(4, 6) }, want: "{1:0, 2:2, 3:4, 4:6}",
		},
		"before a restart with other records": {
			trims: []tiers.Offset{6}, want: "{1:0}",
			then: func(l *Log) error {
				return l.Restart(Start{LogStart: 4, At: 5, Lineage: tiers.Lineage{{Epoch: 7, Start: 4}}})
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := mem.New()
			n, _ := watched(t, disk)
			l := n.open()
			for epoch := range tiers.LeaderEpoch(3) {
				add(t, l, epoch+1, 2)
				must(t, l.Roll())
			}
			for _, to := range c.trims {
				must(t, l.RaiseLogStart(to))
				must(t, l.DropBefore(to))
			}
			if c.then != nil {
				must(t, c.then(l))
			}
			n.close()

			var err error
			n.disk, err = OpenDisk(disk, root, n.out)
			must(t, err)
			o := n.options()
			o.KeepEpochs = true
			o.Known = func() (start, kept tiers.Offset) { return 0, 0 }
			o.Earlier = func(tiers.Offset) (tiers.Lineage, error) { return tiers.Lineage{{Epoch: 1}}, nil }
			l, _, err = Open(o)
			must(t, err)
			if got := l.Lineage().String(); got != c.want {
				t.Errorf("got the leader epochs %s, want %s", got, c.want)
			}
		})
	}
}

// trimmedLog has two records in each of the epochs 1 to 3, in a segment each, and starts at offset 4.
func trimmedLog(t *testing.T) (*mem.FS, *node, *Log) {
	t.Helper()
	disk := mem.New()
	n, _ := watched(t, disk)
	l := n.open()
	for epoch := range tiers.LeaderEpoch(3) {
		add(t, l, epoch+1, 2)
		must(t, l.Roll())
	}
	must(t, l.RaiseLogStart(4))
	return disk, n, l
}

// openAfterRollback opens the log of a closed node, for a control database whose log start is 0.
func (n *node) openAfterRollback(t *testing.T, disk *mem.FS) *Log {
	t.Helper()
	var err error
	n.disk, err = OpenDisk(disk, root, n.out)
	must(t, err)
	o := n.options()
	o.Known = func() (start, kept tiers.Offset) { return 0, tiers.NoOffset }
	l, _, err := Open(o)
	must(t, err)
	return l
}

func TestLogRemembersThatItHasForgottenEpochsUntilTheyAreConfirmed(t *testing.T) {
	for forgets, want := range map[bool]tiers.Offset{false: 0, true: 4} {
		disk, n, l := trimmedLog(t)
		n.close()
		if forgets {
			must(t, disk.Remove(path.Join(l.dir, integrityFile)))
		}
		for _, confirms := range []bool{false, true, false} {
			l = n.openAfterRollback(t, disk)
			if got := l.ForgottenBelow(); l.LogStart() != 0 || got != want {
				t.Errorf("the log starts at %d, and has forgotten the epochs below %d, want %d", l.LogStart(), got, want)
			}
			if confirms {
				l.ConfirmEpochs()
				want = 0
			}
			must(t, errors.Join(l.Close(), n.disk.Close()))
		}
	}
}

func TestLoweredLogStartSurvivesACrash(t *testing.T) {
	disk, n, l := trimmedLog(t)
	whole := tiers.Lineage{{Epoch: 1}, {Epoch: 2, Start: 2}, {Epoch: 3, Start: 4}}
	if l.LowerLogStart(1, whole) == nil {
		t.Fatal("the log has exposed batches that nothing has compared")
	}
	must(t, l.DropBefore(4))
	if l.LowerLogStart(1, whole[1:]) == nil {
		t.Fatal("the log starts before its epochs")
	}
	must(t, l.LowerLogStart(1, whole))
	l = n.openAfterRollback(t, disk.KillCopy())
	if got := fmt.Sprint(l.LogStart(), l.LocalLogStart(), l.LogEnd(), l.Lineage()); got != "1 4 6 {1:1, 2:2, 3:4}" {
		t.Errorf("got the offsets and epochs %s", got)
	}
}

func TestEmptyLogWithoutItsCheckpointKeepsItsLastEpoch(t *testing.T) {
	disk, n, l := trimmedLog(t)
	must(t, l.RaiseLogStart(6))
	must(t, l.DropBefore(6))
	n.close()
	must(t, disk.Remove(path.Join(l.dir, epochFile)))
	var err error
	n.disk, err = OpenDisk(disk, root, n.out)
	must(t, err)
	o := n.options()
	o.EarlierThan = func(tiers.Offset, tiers.LeaderEpoch) (tiers.Lineage, bool, error) { return nil, false, nil }
	l, _, err = Open(o)
	must(t, err)
	if got := l.Lineage().String(); got != "{3:6}" {
		t.Errorf("got the leader epochs %s", got)
	}
}

func TestAmendedEpochsKeepTheirGuess(t *testing.T) {
	disk, n, l := trimmedLog(t)
	must(t, l.DropBefore(4))
	n.close()
	o := n.options()
	must(t, disk.Remove(path.Join(genDir(o.Dir, o.Gen), integrityFile)))
	o.Known = func() (start, kept tiers.Offset) { return 0, 0 }
	o.EarlierThan = func(tiers.Offset, tiers.LeaderEpoch) (tiers.Lineage, bool, error) {
		return tiers.Lineage{{Epoch: 1}}, true, nil
	}
	var err error
	o.Disk, err = OpenDisk(disk, root, n.out)
	must(t, err)
	l, _, err = Open(o)
	must(t, err)

	amended := tiers.Lineage{{Epoch: 1}, {Epoch: 3, Start: 3}}
	must(t, l.AmendEpochs(amended))
	if l.GuessedBelow() != 4 || l.Lineage().String() != amended.String() {
		t.Errorf("the leader epochs %s are guessed below offset %d", l.Lineage(), l.GuessedBelow())
	}
	must(t, l.SettleEpochs(amended))
	if l.GuessedBelow() != 0 {
		t.Errorf("the settled epochs are guessed below offset %d", l.GuessedBelow())
	}
}
