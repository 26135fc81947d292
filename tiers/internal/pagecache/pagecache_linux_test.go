package pagecache

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestStreamLeavesOnlyItsEndInTheCache(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/stream")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	content, s := make([]byte, 2*window+12345), Stream{File: f}
	rand.Read(content)
	for part := range slices.Chunk(content, 300_000) {
		if n, err := s.Write(part); n != len(part) || err != nil {
			t.Fatal(n, err)
		}
	}
	var cached unix.Cachestat_t
	var system unix.Statfs_t
	unknown := errors.Join(
		unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Len: window}, &cached, 0), unix.Fstatfs(int(f.Fd()), &system))
	if unknown == nil && system.Type == unix.EXT4_SUPER_MAGIC && cached.Cache > window/2/uint64(os.Getpagesize()) {
		t.Errorf("%d pages of the first window are cached", cached.Cache)
	}
	if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, content) {
		t.Errorf("read %d bytes, which differ from the %d that were written: %v", len(got), len(content), err)
	}
}
