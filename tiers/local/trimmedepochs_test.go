package local

import (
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
