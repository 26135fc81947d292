package eviction

import (
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestEvictionForInodesAndRewrites(t *testing.T) {
	l := Log{Leads: true, UploadedEnd: 50, CommittedEnd: 51, StableEnd: 51, SwitchFrom: 100}
	for end := range tiers.Offset(51) {
		l.Segments = append(l.Segments, Segment{End: end + 1, Bytes: 8})
	}
	for name, c := range map[string]struct {
		disk    Disk
		evicted tiers.Offset
		waits   bool
	}{
		"no limit":           {Disk{}, 0, false},
		"ample inodes":       {Disk{Inodes: 1000, SpareInodes: 700}, 0, false},
		"few inodes":         {Disk{Inodes: 400, SpareInodes: 120}, 21, false},
		"no inodes":          {Disk{Inodes: 300}, 32, true},
		"a rewrite is large": {Disk{Wanted: 635}, 20, false},
	} {
		c.disk.Total, c.disk.Spare = 1000, 600
		d := Plan(c.disk, []Log{l})
		if d.Steps[0] != (Step{EvictEnd: c.evicted}) || d.Inodes != c.waits || c.disk.Ample() != (c.evicted == 0) {
			t.Errorf("%s: steps %v, writes wait: %t, ample: %t", name, d.Steps, d.Inodes, c.disk.Ample())
		}
	}
}
