package local

import (
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/strandline-io/strandline/tiers/fsys"
)

func TestAnUploadLeavesThePageCacheAsItFindsIt(t *testing.T) {
	dir := t.TempDir()
	n := newNode(t, below{fsys.OS{}, dir})
	l := n.open()
	defer n.close()
	for l.Active().Size < 1<<20 {
		add(t, l, 0, 5000)
	}
	must(t, l.Roll())
	segment, err := os.Open(dir + n.file(0, logSuffix))
	must(t, err)
	defer segment.Close()
	cached := func() uint64 {
		var pages unix.Cachestat_t
		if err := unix.Cachestat(uint(segment.Fd()), &unix.CachestatRange{}, &pages, 0); err != nil {
			t.Skip("the kernel does not report cached pages:", err)
		}
		return pages.Cache
	}
	upload := func() {
		f, err := l.current.FilesToIndex(Range{0, l.LogEnd()})
		must(t, err)
		_, err = io.Copy(io.Discard, io.NewSectionReader(f.Log, 0, f.Segment.Size))
		must(t, err)
	}
	before := cached()
	upload()
	if after := cached(); after < before/2 {
		t.Errorf("the upload left %d of %d cached pages", after, before)
	}
	must(t, unix.Fadvise(int(segment.Fd()), 0, 0, unix.FADV_DONTNEED))
	var system unix.Statfs_t
	if unix.Statfs(dir, &system) != nil || system.Type != unix.EXT4_SUPER_MAGIC || cached() > 0 {
		t.Skip("the file system keeps the pages, or may not report them")
	}
	upload()
	if after := cached(); after > before/2 {
		t.Errorf("the upload brought %d of %d pages back into the cache", after, before)
	}
}
