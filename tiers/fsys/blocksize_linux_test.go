package fsys

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestBlocksAreCountedInFragments(t *testing.T) {
	for _, s := range []unix.Statfs_t{{Bsize: 1 << 20, Frsize: 4096}, {Bsize: 4096}} {
		if got := blockSize(&s); got != 4096 {
			t.Errorf("f_bsize %d and f_frsize %d give blocks of %d bytes", s.Bsize, s.Frsize, got)
		}
	}
}
