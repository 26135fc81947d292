package local

import (
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys"
)

// inodeCounter is a file system with ample space and 1000 inodes.
type inodeCounter struct {
	fsys.FS
	free int64
}

func (inodeCounter) Free(string) (free, total int64, _ error) { return 1 << 39, 1 << 40, nil }

func (c inodeCounter) Inodes(string) (free, total int64) { return c.free, 1000 }

func TestZeroFreeInodesNeedsEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		before       int64
		failedWrites uint64
		want         Inodes
	}{
		"always zero":             {},
		"used up":                 {before: 5, want: Inodes{Total: 1000}},
		"used up since the start": {failedWrites: 1, want: Inodes{Total: 1000}},
	} {
		d := &Disk{fs: inodeCounter{free: c.before}}
		d.measure()
		d.fs, d.freeSpace.failedWrites = inodeCounter{}, c.failedWrites
		if got := d.measure().Inodes; got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
