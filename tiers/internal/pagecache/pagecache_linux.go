package pagecache

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// startWrite passes no flag that waits, because those consume the file's write errors.
func startWrite(fd int, off, n int64) error {
	return unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE)
}

func writeAndDrop(fd int, off, n int64) error {
	// Any error of the waiting call may be one that the sync would no longer report, so support is tested first.
	if startWrite(fd, off, n) != nil {
		return nil //nolint:nilerr // the sync writes the range
	}
	err := unix.SyncFileRange(fd, off, n, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	_ = drop(fd, off, n) // only advice
	if err != nil {
		return fmt.Errorf("sync_file_range: %w", err)
	}
	return nil
}

func drop(fd int, off, n int64) error { return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) }

// startEvicted asks mincore about the first page. A read with RWF_NOWAIT would not tell: it starts to
// load the page, and succeeds if the disk answers before the call returns.
func startEvicted(fd int) bool {
	page, err := unix.Mmap(fd, 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return false
	}
	defer unix.Munmap(page) //nolint:errcheck // fails only for a range that is not mapped
	var resident byte
	//nolint:gosec // x/sys has no wrapper; the kernel writes one byte for each page
	_, _, errno := unix.Syscall(
		unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), 1, uintptr(unsafe.Pointer(&resident)))
	return errno == 0 && resident&1 == 0
}
